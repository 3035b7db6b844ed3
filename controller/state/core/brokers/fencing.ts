/**
 * Fences a broker: removes it from every ISR and starts an election wherever it was the leader.
 * Even the last leader leaves the ISR (rule leave-isr-before-fencing). Below min ISR it moves to the ELR
 * (rule elr-below-min-isr).
 *
 * Nodes apply a change synchronously. One that touched 10,000 partitions would stall them long
 * enough to lose the quorum leader and broker leases. A large broker is therefore fenced in
 * batches. From the first batch on it is `stopping`, so it cannot rejoin an ISR (rule reject-ineligible-members).
 */
import {
  type BrokerImage,
  type HostedPartition,
  type MetadataImage,
  partitionIdOf,
  partitionsOn,
} from '../../../../proto/metadata/image.ts';
import { type MetadataRecord, record } from '../../../../proto/metadata/records.ts';
import type { NodeId, TopicIdPartition } from '../../../../proto/model/ids.ts';
import type { EventDraft } from '../decision.ts';
import {
  countsInElections,
  electionStartedRecord,
  nextState,
  partitionChangedRecord,
  withElection,
  withIsr,
  without,
  withSuspect,
} from '../partition-state.ts';

/** The number of partitions affected. */
export interface FencingCounts {
  readonly leaderships: number;
  readonly inSync: number;
  readonly suspects: number;
}

export interface ReleaseBatch {
  /** The maximum number of partitions to change. */
  readonly size: number;
  /** The counts of the earlier batches, which the result includes. */
  readonly earlier?: FencingCounts | undefined;
}

/**
 * How far a replica's log can be trusted (rule replica-eligibility). An `unconfirmed` log looks intact but went
 * through an unclean shutdown. A `suspect` log is known or likely to have lost records.
 */
export type LogTrust = 'intact' | 'unconfirmed' | 'suspect';

/**
 * Builds the records that remove a broker from the ISR of these partitions and record how far its
 * logs can be trusted. Without `trustOf`, the logs are intact and only the process is gone.
 */
export function releasePartitions(
  partitions: readonly HostedPartition[],
  node: NodeId,
  trustOf?: (hosted: HostedPartition) => LogTrust,
  batch?: ReleaseBatch,
): { readonly records: MetadataRecord[]; readonly counts: FencingCounts } {
  const records: MetadataRecord[] = [];
  const counts = { leaderships: 0, inSync: 0, suspects: 0, ...batch?.earlier };
  for (const hosted of partitions) {
    if (records.length === batch?.size) break;
    const { topic, partition } = hosted;
    const trust = trustOf?.(hosted) ?? 'intact';
    const becomesSuspect = trust === 'suspect' && !partition.suspects.includes(node);
    const becomesUnconfirmed =
      trust === 'unconfirmed' &&
      countsInElections(partition, node) &&
      !partition.unconfirmed.includes(node);
    const isLeader = partition.leader === node;
    const wasInSync = partition.isr.includes(node);
    if (!becomesSuspect && !becomesUnconfirmed && !wasInSync) continue;
    const sets = {
      ...(becomesSuspect
        ? withSuspect(partition, node)
        : withIsr(partition, without(partition.isr, [node]))),
      unconfirmed: becomesUnconfirmed ? [...partition.unconfirmed, node] : partition.unconfirmed,
    };
    if (isLeader) counts.leaderships++;
    if (wasInSync) counts.inSync++;
    if (becomesSuspect) counts.suspects++;
    const { topicId } = topic;
    records.push(
      isLeader
        ? electionStartedRecord(
            topicId,
            nextState(topic, partition, { ...sets, ...withElection(partition, 'leader-lost') }),
          )
        : partitionChangedRecord(topicId, nextState(topic, partition, sets)),
    );
  }
  return { records, counts };
}

/** In-memory progress of the fences that take several changes. */
export interface FencesState {
  /** The maximum number of partitions per change. */
  readonly batchSize: number;
  /**
   * Each broker's remaining ISR memberships as of the last full scan. This is only a cache: the
   * final batch always scans again.
   */
  readonly remaining: Map<NodeId, readonly TopicIdPartition[]>;
}

export function createFences(batchSize: number): FencesState {
  return { batchSize, remaining: new Map() };
}

/** One batch of a fence. */
interface FencingStep {
  readonly records: readonly MetadataRecord[];
  /**
   * Only the first and last batches have an event. Each counts the partitions remaining before it.
   */
  readonly events: readonly EventDraft[];
  /** If false, call `fence` again after these records are applied. */
  readonly isFenced: boolean;
}

interface FenceOptions {
  readonly fences: FencesState;
  readonly reason: string;
  readonly details?: EventDraft['details'];
}

/**
 * Returns the next batch of a fence. The broker is marked as fenced last, so that no committed ISR
 * contains a fenced broker (rule replica-sets-agree).
 */
export function fence(
  image: MetadataImage,
  { nodeId, brokerEpoch, state }: BrokerImage,
  { fences, reason, details }: FenceOptions,
): FencingStep {
  const { batchSize } = fences;
  const cached = state === 'stopping' ? takeCachedBatch(fences, image, nodeId) : [];
  const remaining = cached.length > 0 ? cached : filterInIsr(partitionsOn(image, nodeId), nodeId);
  const { records } = releasePartitions(remaining.slice(0, batchSize), nodeId);
  if (cached.length > 0) return { records, events: [], isFenced: false };
  fences.remaining.set(nodeId, remaining.slice(batchSize).map(partitionIdOf));
  const isFenced = remaining.length <= batchSize;
  if (!isFenced && state === 'stopping') return { records, events: [], isFenced };
  records.push(record(isFenced ? 'brokerFenced' : 'brokerStopping', { nodeId, brokerEpoch }));
  const leaderships = image.hosting.get(nodeId)?.leaders ?? 0;
  const event: EventDraft = {
    kind: isFenced ? 'broker-fenced' : 'broker-stopping',
    subject: `broker ${nodeId}`,
    reason,
    details: { brokerEpoch, leaderships, inSync: remaining.length, ...details },
  };
  return { records, events: [event], isFenced };
}

/** Takes the next batch from the cache. Returns none if it could be the final batch. */
function takeCachedBatch(
  { remaining, batchSize }: FencesState,
  image: MetadataImage,
  node: NodeId,
): HostedPartition[] {
  const refs = remaining.get(node) ?? [];
  if (refs.length <= batchSize) return [];
  remaining.set(node, refs.slice(batchSize));
  const hosted = refs.slice(0, batchSize).flatMap((ref) => {
    const topic = image.topics.get(ref.topicId);
    const partition = topic?.partitions.get(ref.partition);
    return topic === undefined || partition === undefined ? [] : [{ topic, partition }];
  });
  return filterInIsr(hosted, node);
}

/** Puts the partitions that the broker leads first, so that their elections overlap the other batches. */
function filterInIsr(hosted: readonly HostedPartition[], node: NodeId): HostedPartition[] {
  const inIsr = hosted.filter(({ partition }) => partition.isr.includes(node));
  const leads = ({ partition }: HostedPartition): boolean => partition.leader === node;
  return [...inIsr.filter(leads), ...inIsr.filter((each) => !leads(each))];
}
