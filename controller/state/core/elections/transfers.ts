/**
 * Partition leadership transfers (rule elections-compare-logs). A committed record names the successor. The leader
 * stops appending and reports when the successor has stored everything, and only then does the
 * election start. No acknowledged or pending write is truncated.
 *
 * Leadership is transferred off brokers that are stopping, drained, degraded or being removed, and
 * back to preferred leaders. Concurrency is limited, because each transfer briefly pauses a partition.
 */
import { isStaying, mayReceiveLeadership } from '../../../../proto/metadata/eligibility.ts';
import {
  type BrokerImage,
  type HostedPartition,
  type MetadataImage,
  partitionsOn,
} from '../../../../proto/metadata/image.ts';
import type { MetadataRecord, PartitionState } from '../../../../proto/metadata/records.ts';
import type { NodeId } from '../../../../proto/model/ids.ts';
import { type Decided, decided, type EventDraft } from '../decision.ts';
import { formatPartition, nextState, partitionChangedRecord } from '../partition-state.ts';
import { advanceReassignment } from '../reassignment.ts';
import {
  type AvoidedBrokers,
  chooseHealthySuccessor,
  chooseShutdownSuccessor,
  chooseSuccessor,
  isImpaired,
} from './successor.ts';
import {
  brokerPairKey,
  type FailedTransfer,
  isInFlight,
  isInYieldBackoff,
  type Transfer,
  type TransferTracker,
} from './transfer-tracker.ts';

/**
 * Cancels transfers that have timed out. An affected reassignment resumes only at the next leader
 * rebalance, since an immediate retry could pick the same successor and block writes forever.
 */
export function decideTransferTimeouts(
  transfers: TransferTracker,
  image: MetadataImage,
  nowMs: number,
): Decided<undefined> {
  const records: MetadataRecord[] = [];
  const events: EventDraft[] = [];
  for (const transfer of transfers.inFlight.values()) {
    const { topicId, partition: number, sinceMs } = transfer;
    if (nowMs < sinceMs + transfers.timeoutMs) continue;
    const topic = image.topics.get(topicId);
    const partition = topic?.partitions.get(number);
    // An earlier decision in this batch may have replaced the transfer with a new one.
    if (topic === undefined || partition === undefined || !isInFlight(transfer, partition))
      continue;
    if (partition.leader === undefined) {
      // The election may wait forever for dead brokers, so free the slot for drains and shutdowns.
      transfer.isOverdue = true;
      continue;
    }
    const details = { successor: transfer.successor, afterMs: nowMs - sinceMs };
    const { state, event } = clearSuccessor(
      { topic, partition },
      'the leadership transfer timed out',
      details,
    );
    records.push(partitionChangedRecord(topicId, state));
    events.push(event);
  }
  return decided(undefined, records, events);
}

/** Whether the broker is stopping, drained, being removed or degraded. */
export function shedsLeadership({ state, intent, degradation }: BrokerImage): boolean {
  return state === 'stopping' || intent !== 'serve' || degradation !== undefined;
}

/**
 * Transfers leadership off the brokers that should not lead. Broker pairs whose last transfer
 * failed go last and share half of the slots, or their retries would soon occupy all of them.
 */
export function decideDrains(
  transfers: TransferTracker,
  image: MetadataImage,
  nowMs: number,
): Decided<undefined> {
  const plan = new TransferPlan(transfers);
  const deferred: Deferred = new Map();
  for (const broker of image.brokers.values()) {
    if (!shedsLeadership(broker) || (image.hosting.get(broker.nodeId)?.leaders ?? 0) === 0)
      continue;
    const reason = drainReason(image, broker.nodeId);
    const choose = isStaying(image, broker.nodeId) ? chooseHealthySuccessor : chooseSuccessor;
    for (const hosted of partitionsOn(image, broker.nodeId)) {
      if (hosted.partition.leader !== broker.nodeId) continue;
      const planned = choose(image, hosted.partition, transfers, plan.added);
      const successor =
        broker.state === 'stopping'
          ? chooseShutdownSuccessor(image, hosted.partition, planned, transfers.failedTargets)
          : planned;
      if (successor === undefined || deferIfFailed(transfers, deferred, hosted, successor))
        continue;
      if (!plan.add(hosted, successor, reason)) return plan.decided();
    }
  }
  const share = Math.ceil(transfers.limit / 2 / deferred.size);
  for (const [failure, waiting] of deferred) {
    if (nowMs < failure.retryAtMs && !isStopping(image, failure.leader)) continue;
    for (const hosted of roundRobin(failure, waiting).slice(0, share))
      plan.add(hosted, failure.successor, drainReason(image, failure.leader));
  }
  return plan.decided();
}

function isStopping({ brokers }: MetadataImage, leader: NodeId | undefined): boolean {
  return leader !== undefined && brokers.get(leader)?.state === 'stopping';
}

function drainReason(image: MetadataImage, leader: NodeId | undefined): string {
  if (leader !== undefined && isStaying(image, leader)) return 'the leader is degraded';
  return isStopping(image, leader) ? 'the leader is shutting down' : 'the leader is being drained';
}

/** Deferred partitions, grouped by the last failed transfer between the same two brokers. */
type Deferred = Map<FailedTransfer, HostedPartition[]>;

/** Defers the transfer and returns true if the last one between these brokers failed. */
function deferIfFailed(
  transfers: TransferTracker,
  deferred: Deferred,
  hosted: HostedPartition,
  successor: NodeId,
): boolean {
  const failure = transfers.failures.get(
    brokerPairKey({ leader: hosted.partition.leader, successor }),
  );
  if (failure === undefined) return false;
  const others = deferred.get(failure);
  if (others === undefined) deferred.set(failure, [hosted]);
  else others.push(hosted);
  return true;
}

/** Starts after the partition that failed last, in case only that partition has a problem. */
function roundRobin(failure: Transfer, waiting: readonly HostedPartition[]): HostedPartition[] {
  const last = waiting.findIndex(
    ({ topic, partition }) =>
      topic.topicId === failure.topicId && partition.partition === failure.partition,
  );
  return [...waiting.slice(last + 1), ...waiting.slice(0, last + 1)];
}

/**
 * Transfers leadership back to preferred replicas that are in sync, active and healthy. Also
 * resumes stalled reassignments, for example after the successor died or an operator elected a
 * replica that was being added. The response is false if it ran out of transfer slots.
 */
export function decideLeaderRebalance(
  transfers: TransferTracker,
  image: MetadataImage,
  nowMs: number,
): Decided<boolean> {
  const plan = new TransferPlan(transfers);
  const deferred: Deferred = new Map();
  for (const topic of image.topics.values()) {
    for (const partition of topic.partitions.values()) {
      const isReassigning = partition.adding.length + partition.removing.length > 0;
      if (isReassigning && plan.resumeReassignment(image, { topic, partition })) continue;
      const [preferred] = partition.replicas;
      if (preferred === undefined || preferred === partition.leader) continue;
      if (!partition.isr.includes(preferred)) continue;
      if (!mayReceiveLeadership(image, partition, preferred)) continue;
      if (
        isImpaired(image, transfers, preferred) ||
        isInYieldBackoff(transfers.yields, preferred, nowMs)
      )
        continue;
      if (deferIfFailed(transfers, deferred, { topic, partition }, preferred)) continue;
      if (!plan.add({ topic, partition }, preferred, rebalanceReason))
        return { ...plan.decided(), response: false };
    }
  }
  for (const [failure, waiting] of deferred) {
    // Probe each failed pair with a single partition.
    const [next] = roundRobin(failure, waiting);
    if (next !== undefined) plan.add(next, failure.successor, rebalanceReason);
  }
  return { ...plan.decided(), response: true };
}

const rebalanceReason = 'restoring the preferred leader';

/** Builds the record that starts a transfer. */
export function startTransfer(
  hosted: HostedPartition,
  successor: NodeId,
  reason: string,
): { readonly record: MetadataRecord; readonly event: EventDraft } {
  const { topic, partition } = hosted;
  const details = { leader: partition.leader ?? 'none', successor };
  return {
    record: partitionChangedRecord(topic.topicId, nextState(topic, partition, { successor })),
    event: {
      kind: 'leadership-transfer-started',
      subject: formatPartition(hosted),
      reason,
      details,
    },
  };
}

/**
 * Cancels a pending transfer to `successor`, if any. A reassignment then picks another successor.
 */
export function cancelTransfer(
  image: MetadataImage,
  hosted: HostedPartition,
  { successor, reason }: { readonly successor: NodeId; readonly reason: string },
  avoided: AvoidedBrokers,
): ReturnType<typeof advanceReassignment> {
  const { topic, partition } = hosted;
  if (partition.leader === undefined || partition.successor !== successor)
    return { records: [], events: [] };
  const { state, event } = clearSuccessor(hosted, reason, { successor });
  const steps = advanceReassignment(image, { topic, partition: state }, avoided);
  return {
    records: [partitionChangedRecord(topic.topicId, state), ...steps.records],
    events: [event, ...steps.events],
  };
}

function clearSuccessor(
  hosted: HostedPartition,
  reason: string,
  details: EventDraft['details'],
): { readonly state: PartitionState; readonly event: EventDraft } {
  return {
    state: nextState(hosted.topic, hosted.partition, { successor: undefined }),
    event: {
      kind: 'leadership-transfer-cancelled',
      subject: formatPartition(hosted),
      reason,
      details,
    },
  };
}

/** Collects transfers for one change, up to the number of free slots. */
class TransferPlan {
  /** Leaderships that this plan gives to each broker. */
  readonly added = new Map<NodeId, number>();
  readonly #records: MetadataRecord[] = [];
  readonly #events: EventDraft[] = [];
  readonly #avoided: AvoidedBrokers;
  #freeSlots: number;

  constructor(transfers: TransferTracker) {
    this.#avoided = transfers;
    this.#freeSlots = transfers.limit;
    for (const { isOverdue } of transfers.inFlight.values()) if (!isOverdue) this.#freeSlots--;
  }

  /** Adds a transfer if the partition can start one. Returns false if no slot is free. */
  add(hosted: HostedPartition, successor: NodeId | undefined, reason: string): boolean {
    if (this.#freeSlots <= 0) return false;
    const { leader, successor: pending } = hosted.partition;
    if (leader === undefined || pending !== undefined || successor === undefined) return true;
    const { record, event } = startTransfer(hosted, successor, reason);
    this.#records.push(record);
    this.#events.push(event);
    this.added.set(successor, (this.added.get(successor) ?? 0) + 1);
    this.#freeSlots--;
    return true;
  }

  /** Returns false if the reassignment cannot advance. */
  resumeReassignment(image: MetadataImage, hosted: HostedPartition): boolean {
    const { records, events } = advanceReassignment(image, hosted, this.#avoided);
    this.#records.push(...records);
    this.#events.push(...events);
    return records.length > 0;
  }

  decided(): Decided<undefined> {
    return decided(undefined, this.#records, this.#events);
  }
}
