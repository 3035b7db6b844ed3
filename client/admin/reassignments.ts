/**
 * Plans reassignments, and reports the progress of reassignments, drains (moving leadership off a
 * broker) and removals (moving its replicas too). Everything is derived from up-to-date
 * metadata.
 */

import {
  adminService,
  type LogDescription,
  type TopicLogs,
} from '../../proto/generated/highwater/v1/admin.ts';
import type { Partition } from '../../proto/generated/highwater/v1/metadata.ts';
import {
  isReassigning,
  mayRemainLeader,
  targetReplicas,
} from '../../proto/metadata/eligibility.ts';
import type { NodeId, TopicPartition } from '../../proto/model/ids.ts';
import type { AdminCalls, RequestOptions } from '../context/admin-calls.ts';
import type { ClientContext } from '../context/client-context.ts';
import { addressOf, type ClusterView, type TopicView } from '../metadata/cluster-view.ts';
import { validateNodeId, withDurations } from '../validation.ts';
import {
  awaitedReplicas,
  type BlockedLeadership,
  type BlockedReplica,
  describeBlocker,
  fencedBlockers,
  findBlockedLeaderships,
  findBlockedReplicas,
  fullDiskBlockers,
  type Obstacles,
} from './blockers.ts';
import type { DescribedCluster } from './core/layout.ts';
import { planSpread, type SpreadPlan } from './core/spread-plan.ts';
import { fetchLogReports } from './statistics.ts';

/** The progress of {@link Admin.drainBroker}. */
export interface DrainProgress {
  /** Partitions that the broker leads, plus leaderless ones for which it may be re-elected. */
  readonly leadersLeft: number;
  /** The remaining partitions that no other in-sync replica can currently take over. */
  readonly blockedLeaderships: readonly BlockedLeadership[];
}

/** The progress of {@link Admin.removeBroker}. */
export interface RemovalProgress {
  /** Number of replicas still assigned to the broker. */
  readonly replicasLeft: number;
  /** The remaining replicas that cannot currently be reassigned. */
  readonly blockedReplicas: readonly BlockedReplica[];
}

/** The result of {@link Admin.decommissionProgress}. */
export interface DecommissionProgress extends DrainProgress, RemovalProgress {
  /** False if no drain or removal was requested, or if it was cancelled. */
  readonly isRequested: boolean;
}

/** A reassignment in progress. */
export interface ReassignmentInfo extends TopicPartition {
  /** The target replicas, preferred leader first. */
  readonly replicas: readonly number[];
  /** Fenced nodes that block the reassignment. */
  readonly waitingFor: readonly number[];
  /** Nodes that block the reassignment because their disk is full. */
  readonly fullDiskNodes: readonly number[];
  /**
   * Describes any blocker other than a fenced node: no leader, a full disk, a drained successor or
   * damaged records.
   */
  readonly blockedReason?: string | undefined;
  /** Whether new replicas are still catching up. Until they have, it can be cancelled. */
  readonly isAddingReplicas: boolean;
  /**
   * Defined until a remaining replica has verified its log: the share that it has read, from 0 to 1.
   * Until then, no replica is deleted and the reassignment can be cancelled.
   */
  readonly verifiedShare?: number | undefined;
}

/** A replica that is not in its partition's ISR. */
export interface LaggingReplica extends TopicPartition {
  /** The node that the replica copies from. Without one, it cannot catch up. */
  readonly leader: number | undefined;
}

/** Options for {@link Admin.planSpread}. */
export interface SpreadOptions extends RequestOptions {
  /**
   * Balances only the numbers of replicas and preferred leaders.
   *
   * @defaultValue false
   */
  readonly ignoreSizes?: boolean;
}

const diskQueryTimeoutMs = 1_000;
/** Balancing by size fills a broker's disk up to this share. */
const maxDiskShare = 0.85;

type AdminContext = Pick<ClientContext, 'calls' | 'metadata'>;

export async function listReassignments(
  context: AdminContext,
  options?: RequestOptions,
): Promise<readonly ReassignmentInfo[]> {
  const view = await fetchView(context, options);
  const obstacles = await fetchObstacles(context, view, options);
  return sortedTopics(view).flatMap((topic) =>
    topic.partitions.filter(isReassigning).map((partition) => {
      const { sizeBytes = 0, verification } = obstacles.verifying.get(partition) ?? {};
      const share = Math.min(1, (verification?.checkedBytes ?? 0) / Math.max(1, sizeBytes));
      return {
        topic: topic.name,
        partition: partition.partition,
        replicas: targetReplicas(partition),
        waitingFor: fencedBlockers(view, topic, partition),
        fullDiskNodes: fullDiskBlockers(topic, partition, obstacles.fullNodes),
        blockedReason: describeBlocker(view, topic, partition, obstacles),
        isAddingReplicas: partition.adding.length > 0,
        ...(partition.needsVerification && { verifiedShare: share }),
      };
    }),
  );
}

export async function fetchObstacles(
  context: AdminContext,
  view: ClusterView,
  options?: RequestOptions,
): Promise<Obstacles> {
  const verifying = new Map<Partition, LogDescription>();
  for (const { name, topicId, partitions } of view.topicsById.values()) {
    if (!partitions.some(({ needsVerification }) => needsVerification)) continue;
    const limits = diskQueryLimits(context.calls, options);
    const reports = await fetchLogReports(context, { ...limits, topic: name });
    for (const log of [...(reports.get(topicId)?.values() ?? [])].flatMap(({ logs }) => logs)) {
      const partition = partitions[log.partition];
      if (partition !== undefined && log.verification !== undefined) verifying.set(partition, log);
    }
  }
  return { fullNodes: await findFullDisks(context.calls, view, options), verifying };
}

export async function listLaggingReplicas(
  context: AdminContext,
  node: number,
  options?: RequestOptions,
): Promise<readonly LaggingReplica[]> {
  const nodeId = validateNodeId(node);
  return sortedTopics(await fetchView(context, options)).flatMap(({ name, partitions }) =>
    partitions
      .filter((state) => targetReplicas(state).includes(nodeId) && !state.isr.includes(nodeId))
      .map(({ partition, leader }) => ({ topic: name, partition, leader })),
  );
}

/** Whether the reassignment cannot progress until something in the cluster changes. */
export function isBlocked(reassignment: ReassignmentInfo): boolean {
  return reassignment.waitingFor.length > 0 || reassignment.blockedReason !== undefined;
}

/**
 * Plans reassignments that balance replicas across brokers. If none is possible now, `leaderless`
 * lists those that would be planned if their partitions had a leader to copy from.
 */
export async function fetchSpreadPlan(
  context: AdminContext,
  options?: SpreadOptions,
): Promise<SpreadPlan> {
  const view = await fetchView(context, options);
  const [{ brokers }, reports, maxBytes] = await Promise.all([
    context.calls.call(adminService.describeCluster, {}, options),
    fetchLogReports(context, options),
    fetchMaxBytes(context.calls, view, options),
  ]);
  // A degraded broker would leave the ISR again, after a healthy copy had been dropped for it.
  const degraded = brokers
    .filter((broker) => broker.degraded !== undefined)
    .map(({ nodeId }) => nodeId);
  const plan = planSpread(
    toPlannerInput(view, degraded, hasOrExpectsLeader, reports, maxBytes),
    options?.ignoreSizes,
  );
  const allHaveLeaders = sortedTopics(view).every(({ partitions }) =>
    partitions.every(hasOrExpectsLeader),
  );
  if (plan.moves.length > 0 || allHaveLeaders) return { ...plan, leaderless: [] };
  const idealMoves = planSpread(toPlannerInput(view, degraded, () => true)).moves;
  const leaderless = idealMoves.filter(({ topic, partition }) => {
    const found = view.topicsByName.get(topic)?.partitions[partition];
    return found !== undefined && !hasOrExpectsLeader(found);
  });
  return { ...plan, leaderless };
}

/** Asks how many bytes each broker can hold. Leaves out those that do not say. */
async function fetchMaxBytes(
  calls: AdminCalls,
  { brokers }: ClusterView,
  options?: RequestOptions,
): Promise<ReadonlyMap<NodeId, number>> {
  const maxBytes = new Map<NodeId, number>();
  const queries = [...brokers.values()]
    .filter(({ fenced }) => !fenced)
    .map(async (broker) => {
      const { logBytes, diskFreeBytes, isDiskFull } = await calls.call(
        adminService.describeBroker,
        {},
        diskQueryLimits(calls, options),
        () => addressOf(broker),
      );
      maxBytes.set(broker.nodeId, isDiskFull ? 0 : maxDiskShare * (logBytes + diskFreeBytes));
    });
  await Promise.allSettled(queries);
  return maxBytes;
}

function toPlannerInput(
  view: ClusterView,
  degraded: readonly NodeId[],
  hasSource: typeof hasOrExpectsLeader,
  reports?: Awaited<ReturnType<typeof fetchLogReports>>,
  maxBytes?: ReadonlyMap<NodeId, number>,
): DescribedCluster {
  return {
    brokers: [...view.brokers.values()]
      .toSorted((a, b) => a.nodeId - b.nodeId)
      .map(({ nodeId, rack, machine, fenced, draining }) => ({
        nodeId,
        rack,
        machine,
        maxBytes: maxBytes?.get(nodeId),
        isServing: !fenced && !draining && !degraded.includes(nodeId),
      })),
    topics: sortedTopics(view).map(({ topicId, name, partitions }) => {
      const sizes = largestSizes(reports?.get(topicId)?.values() ?? []);
      return partitions.map((partition) => ({
        topic: name,
        partition: partition.partition,
        replicas: targetReplicas(partition),
        canMove: hasSource(partition) && !isReassigning(partition),
        bytes: sizes.get(partition.partition),
      }));
    }),
  };
}

/** The size of each partition's largest replica. Unlike the leader's, it outlasts an election. */
function largestSizes(reports: Iterable<TopicLogs>): ReadonlyMap<number, number> {
  const sizes = new Map<number, number>();
  for (const { logs } of reports)
    for (const { partition, sizeBytes } of logs)
      sizes.set(partition, Math.max(sizeBytes, sizes.get(partition) ?? 0));
  return sizes;
}

/**
 * A leaderless partition with a full ISR is only between leaders, not waiting for a dead broker.
 */
function hasOrExpectsLeader({ leader, isr, replicas }: TopicView['partitions'][number]): boolean {
  return leader !== undefined || isr.length === replicas.length;
}

/** Returns metadata that includes every change committed before the call. */
export async function fetchView(
  { calls, metadata }: AdminContext,
  options?: RequestOptions,
): Promise<ClusterView> {
  await calls.catchUp(options);
  return metadata.view;
}

function sortedTopics({ topicsById }: ClusterView): TopicView[] {
  return [...topicsById.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

/** Reports the leaderships and replicas left on a broker that is being drained or removed. */
export async function getDecommissionProgress(
  context: Pick<ClientContext, 'calls' | 'metadata'>,
  node: number,
  options?: RequestOptions,
): Promise<DecommissionProgress> {
  const nodeId = validateNodeId(node);
  const view = await fetchView(context, options);
  const partitions = [...view.topicsById.values()].flatMap((topic) => topic.partitions);
  const isFenced = view.brokers.get(nodeId)?.fenced !== false;
  return {
    // An unregistered broker has completed its removal.
    isRequested: view.brokers.get(nodeId)?.draining !== false,
    leadersLeft: partitions.filter((partition) => mayRemainLeader(partition, nodeId, isFenced))
      .length,
    blockedLeaderships: findBlockedLeaderships(view, nodeId),
    replicasLeft: partitions.filter(({ replicas }) => replicas.includes(nodeId)).length,
    blockedReplicas: findBlockedReplicas(
      view,
      nodeId,
      await fetchObstacles(context, view, options),
    ),
  };
}

/**
 * Finds brokers whose full disk blocks a reassignment. The metadata lacks this, so each broker is
 * queried. The result is only diagnostic, so a broker that responds slowly counts as not full.
 */
async function findFullDisks(
  calls: AdminCalls,
  { topicsById, brokers }: ClusterView,
  options: RequestOptions = {},
): Promise<readonly NodeId[]> {
  const nodes = [...topicsById.values()].flatMap((topic) =>
    topic.partitions
      .filter(isReassigning)
      .flatMap((partition) => awaitedReplicas(topic, partition)),
  );
  const targets = [...brokers.values()].filter(
    ({ nodeId, fenced }) => !fenced && nodes.includes(nodeId),
  );
  const responses = await Promise.all(
    targets.map((broker) =>
      calls
        .call(adminService.describeCluster, {}, diskQueryLimits(calls, options), () =>
          addressOf(broker),
        )
        .catch(() => undefined),
    ),
  );
  return targets.filter((_, i) => responses[i]?.isDiskFull === true).map(({ nodeId }) => nodeId);
}

function diskQueryLimits(calls: AdminCalls, options: RequestOptions = {}): RequestOptions {
  const maxMs = calls.withDistance(diskQueryTimeoutMs);
  return { ...options, timeoutMs: Math.min(withDurations(options).timeoutMs ?? maxMs, maxMs) };
}
