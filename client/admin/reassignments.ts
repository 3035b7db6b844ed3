/** Moves of replicas that run, and those that are wanted: both read from the metadata as of the call. */
import { metadataService } from '../../proto/generated/highwater/v1/metadata.ts';
import { stayingReplicas } from '../../proto/metadata/eligibility.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ClientContext } from '../client-context.ts';
import {
  applyUpdate,
  type ClusterView,
  emptyView,
  type TopicView,
} from '../metadata/cluster-view.ts';
import type { CallLimits } from './admin-calls.ts';
import type { PartitionRef } from './cluster-admin.ts';
import type { DescribedCluster } from './core/layout.ts';
import { planSpread, type SpreadPlan } from './core/spread-plan.ts';
import { fullDisks } from './full-disks.ts';
import { hindranceOf, isMoving, waitsFor, waitsForRoom } from './held-up.ts';

/** A move that runs. */
export interface ReassignmentInfo extends PartitionRef {
  /** Who will hold the partition, in preference order. */
  readonly replicas: readonly number[];
  /** Fenced nodes without which it does not go on. */
  readonly waitsFor: readonly number[];
  /** Nodes without which it does not go on, and whose disks take nothing. */
  readonly waitsForRoom: readonly number[];
  /** What else holds it up, in words: no leader, a full disk, a drained node that would have to lead. */
  readonly hindrance?: string | undefined;
  /** New replicas have still to catch up. After that some are only dropped, and nothing can be cancelled. */
  readonly isGrowing: boolean;
}

type Parts = Pick<ClientContext, 'calls' | 'metadata'>;

export async function runningReassignments(
  parts: Parts,
  limits?: CallLimits,
): Promise<readonly ReassignmentInfo[]> {
  const view = await viewWithMoves(parts, limits);
  const full = await fullDisks(parts.calls, view, limits);
  return topicsOf(view).flatMap((topic) =>
    topic.partitions.filter(isMoving).map((partition) => ({
      topic: topic.name,
      partition: partition.partition,
      replicas: stayingReplicas(partition),
      waitsFor: waitsFor(view, topic, partition),
      waitsForRoom: waitsForRoom(topic, partition, full),
      hindrance: hindranceOf(view, topic, partition, full),
      isGrowing: partition.adding.length > 0,
    })),
  );
}

/** It copies nothing, and does not end by itself as things are. */
export function isHeldUp(move: ReassignmentInfo): boolean {
  return move.waitsFor.length > 0 || move.hindrance !== undefined;
}

export async function plannedSpread(parts: Parts, limits?: CallLimits): Promise<SpreadPlan> {
  const view = await viewWithMoves(parts, limits);
  const plan = planSpread(describedBy(view, isLed));
  const areAllLed = topicsOf(view).every(({ partitions }) => partitions.every(isLed));
  if (plan.moves.length > 0 || areAllLed) return { ...plan, leaderless: [] };
  const wanted = planSpread(describedBy(view, () => true)).moves;
  const leaderless = wanted.filter(({ topic, partition }) => {
    const found = view.topicsByName.get(topic)?.partitions[partition];
    return found !== undefined && !isLed(found);
  });
  return { ...plan, leaderless };
}

function describedBy(view: ClusterView, hasSource: typeof isLed): DescribedCluster {
  return {
    brokers: [...view.brokers.values()]
      .toSorted((a, b) => a.nodeId - b.nodeId)
      .map(({ nodeId, rack, fenced, draining }) => ({
        node: nodeId,
        rack,
        isServing: !fenced && !draining,
      })),
    topics: topicsOf(view).map(({ name, partitions }) =>
      partitions.map((partition) => ({
        topic: name,
        partition: partition.partition,
        replicas: stayingReplicas(partition),
        canMove: hasSource(partition) && !isMoving(partition),
      })),
    ),
  };
}

/** Every change of leader passes through a moment without one; with all replicas in sync it waits for no dead one. */
function isLed({ leader, isr, replicas }: TopicView['partitions'][number]): boolean {
  return leader !== undefined || isr.length === replicas.length;
}

/**
 * What moves would look as if it stood still where a broker does not tell: each move would seem to be done, and
 * its old and new replicas to be wanted all. A view that began with such a broker is read anew from the present one.
 */
async function viewWithMoves(
  { calls, metadata }: Parts,
  limits?: CallLimits,
): Promise<ClusterView> {
  await calls.catchUp(limits);
  if (metadata.view.reportsReassignments) return metadata.view;
  const question = { topics: [], minRevision: metadata.view.revision, linearizable: true };
  const update = await calls.call(metadataService.getMetadata, question, limits);
  if (update.tellsMoves) return applyUpdate(emptyView, update);
  throw new HighwaterError(
    'UNSUPPORTED_VERSION',
    'the broker that was asked is of an earlier version, which does not tell what moves: upgrade it first, or ask another',
  );
}

/** The same for whoever can do without the moves. */
export async function viewAtLeast(parts: Parts, limits?: CallLimits): Promise<ClusterView> {
  try {
    return await viewWithMoves(parts, limits);
  } catch (caught) {
    if (HighwaterError.from(caught).code === 'UNSUPPORTED_VERSION') return parts.metadata.view;
    throw caught;
  }
}

function topicsOf({ topicsById }: ClusterView): TopicView[] {
  return [...topicsById.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1));
}
