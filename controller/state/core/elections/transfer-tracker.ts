/**
 * Tracks the leadership transfers in flight and backs off after failed ones. Everything except the
 * set of full disks is derived from committed records, so standby controllers track it too.
 */
import type { ImageDelta } from '../../../../proto/metadata/delta.ts';
import { targetReplicas } from '../../../../proto/metadata/eligibility.ts';
import type { PartitionState } from '../../../../proto/metadata/records.ts';
import type { NodeId, PartitionNumber, TopicId } from '../../../../proto/model/ids.ts';

export interface TransferTracker {
  /** The maximum number of concurrent transfers. */
  readonly limit: number;
  /** A transfer is cancelled if the leader has not completed it within this time. */
  readonly timeoutMs: number;
  readonly inFlight: Map<string, Transfer>;
  /**
   * Brokers that failed their last transfer or yielded leadership. Followers may be unable to reach
   * them, so other brokers are preferred as leaders.
   */
  readonly failedTargets: Set<NodeId>;
  /** Brokers that reported a full disk. They can stay in an idle ISR, but would reject writes. */
  readonly full: Set<NodeId>;
  /**
   * The last failed transfer per (leader, successor) pair. The problem may affect only that pair.
   */
  readonly failures: Map<string, FailedTransfer>;
  readonly yields: YieldHistory;
}

export interface Transfer {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  readonly leader: NodeId | undefined;
  readonly successor: NodeId;
  /** The leader epoch in which the transfer was requested. Its election uses the next epoch. */
  readonly requestedInEpoch: number;
  readonly sinceMs: number;
  /** The election outlasted the timeout. The transfer frees its slot but is still tracked. */
  isOverdue: boolean;
}

export interface FailedTransfer extends Transfer {
  /** When the current series of failures began. */
  readonly firstMs: number;
  /**
   * When a drain may retry. Each attempt pauses a partition, so the delay grows with the series.
   */
  readonly retryAtMs: number;
}

const maxTransferBackoffMs = 30_000;

export function createTransferTracker(options: {
  readonly limit: number;
  readonly timeoutMs: number;
}): TransferTracker {
  return {
    ...options,
    inFlight: new Map(),
    failedTargets: new Set(),
    full: new Set(),
    failures: new Map(),
    yields: new Map(),
  };
}

export function setDiskFull({ full }: TransferTracker, node: NodeId, isFull: boolean): void {
  if (isFull) full.add(node);
  else full.delete(node);
}

/** Updates the tracker from committed changes, which alone start and end transfers. */
export function trackTransfers(transfers: TransferTracker, delta: ImageDelta, nowMs: number): void {
  for (const topicId of delta.deletedTopics) {
    for (const [key, transfer] of transfers.inFlight)
      if (transfer.topicId === topicId) transfers.inFlight.delete(key);
  }
  for (const { topic, partitions } of delta.topics) {
    for (const { before, after } of partitions) {
      if (after.successor === undefined && transfers.inFlight.size === 0) continue;
      const yielder = yieldingLeader(before, after);
      if (yielder !== undefined) {
        recordYield(transfers.yields, yielder, nowMs);
        transfers.failedTargets.add(yielder);
      }
      const key = `${topic.topicId}/${after.partition}`;
      const transfer = transfers.inFlight.get(key);
      if (transfer !== undefined) recordOutcome(transfers, transfer, after, nowMs);
      const { partition, leader, successor } = after;
      if (successor === undefined) transfers.inFlight.delete(key);
      else if (transfer === undefined || !isInFlight(transfer, after)) {
        const { topicId } = topic;
        transfers.inFlight.set(key, {
          topicId,
          partition,
          leader,
          successor,
          requestedInEpoch: requestEpoch(after),
          sinceMs: nowMs,
          isOverdue: false,
        });
      }
    }
  }
  // Forget the history of a fenced broker, which may come back with a different address.
  for (const { nodeId, state } of delta.brokers) {
    if (state !== 'fenced') continue;
    transfers.failedTargets.delete(nodeId);
    transfers.full.delete(nodeId);
    transfers.yields.delete(nodeId);
    for (const [pair, { leader, successor }] of transfers.failures)
      if (leader === nodeId || successor === nodeId) transfers.failures.delete(pair);
  }
}

/**
 * Also compares epochs, since one change can end a transfer and start another to the same broker.
 */
export function isInFlight(
  { successor, requestedInEpoch }: Transfer,
  state: PartitionState,
): boolean {
  return state.successor === successor && requestEpoch(state) === requestedInEpoch;
}

function requestEpoch({ leader, leaderEpoch }: PartitionState): number {
  return leaderEpoch - (leader === undefined ? 1 : 0);
}

function recordOutcome(
  transfers: TransferTracker,
  transfer: Transfer,
  after: PartitionState,
  nowMs: number,
): void {
  const { failedTargets, failures, timeoutMs } = transfers;
  const { successor } = transfer;
  if (successor === after.successor) return;
  if (after.leader === successor) {
    failedTargets.delete(successor);
    failures.delete(brokerPairKey(transfer));
  } else if (hasSuccessorFailed(transfer, after, nowMs - transfer.sinceMs >= timeoutMs / 2)) {
    failedTargets.add(successor);
    failures.set(
      brokerPairKey(transfer),
      extendBackoff(failures.get(brokerPairKey(transfer)), transfer, nowMs),
    );
  }
}

/**
 * Whether an ended transfer counts against its successor. It does not if the transfer was
 * redirected or the successor's replica was dropped. A cancellation and a timeout write the same
 * record, and not every controller sees the full duration, so only a cancellation in the second
 * half of the timeout (`hadTime`) counts.
 */
function hasSuccessorFailed(transfer: Transfer, after: PartitionState, hadTime: boolean): boolean {
  if (after.leader !== transfer.leader || after.successor !== undefined) return false;
  // A snapshot that skips to a later election does not show who won this one.
  if (after.leaderEpoch > transfer.requestedInEpoch + 1) return false;
  if (!after.isr.includes(transfer.successor))
    return targetReplicas(after).includes(transfer.successor);
  return hadTime || after.leaderEpoch !== transfer.requestedInEpoch;
}

function extendBackoff(
  last: FailedTransfer | undefined,
  transfer: Transfer,
  nowMs: number,
): FailedTransfer {
  // Start a new series if the last failure was long ago.
  if (last === undefined || transfer.sinceMs > last.retryAtMs + maxTransferBackoffMs)
    return { ...transfer, firstMs: nowMs, retryAtMs: nowMs };
  // Leader rebalancing ignores the backoff. Its failures must not extend it, or a drain would
  // starve.
  if (transfer.sinceMs < last.retryAtMs) return { ...last, ...transfer };
  const { firstMs } = last;
  return {
    ...transfer,
    firstMs,
    retryAtMs: nowMs + Math.min(nowMs - firstMs, maxTransferBackoffMs),
  };
}

export function brokerPairKey({
  leader,
  successor,
}: Pick<Transfer, 'leader' | 'successor'>): string {
  return `${leader}/${successor}`;
}

/** Returns when the next backoff expires, or infinity if there is none. */
export function nextBackoffEndMs({ failures }: TransferTracker, nowMs: number): number {
  const ends = [...failures.values()].map(({ retryAtMs }) => retryAtMs);
  return Math.min(...ends.filter((endMs) => nowMs < endMs));
}

/** Per broker: when its current series of yields began, and when it may lead again. */
type YieldHistory = Map<NodeId, { readonly firstMs: number; readonly retryAtMs: number }>;

const maxYieldBackoffMs = 600_000;

/** Detects a yield: only that election starts with a new successor and an empty ISR. */
function yieldingLeader(
  before: PartitionState | undefined,
  after: PartitionState,
): NodeId | undefined {
  const isOffered = after.successor !== undefined && after.successor !== before?.successor;
  return isOffered && after.isr.length === 0 ? before?.leader : undefined;
}

/**
 * Delays returning leadership to a broker that yielded it (rule isolated-leader-yields). Being in sync does not
 * prove that followers can reach it, and each failed attempt blocks writes until they count as
 * lagging. The delay equals the time since the series began, so it starts at zero and grows while
 * the problem lasts.
 */
function recordYield(yields: YieldHistory, node: NodeId, nowMs: number): void {
  const last = yields.get(node);
  const isSameSeries = last !== undefined && nowMs < last.retryAtMs + maxYieldBackoffMs;
  const firstMs = isSameSeries ? last.firstMs : nowMs;
  yields.set(node, { firstMs, retryAtMs: nowMs + Math.min(nowMs - firstMs, maxYieldBackoffMs) });
}

export function isInYieldBackoff(yields: YieldHistory, node: NodeId, nowMs: number): boolean {
  return nowMs < (yields.get(node)?.retryAtMs ?? nowMs);
}
