/**
 * Tracks the records that unclean elections may lose: exactly those that the elected replica
 * lacked. Other checkers consult it before reporting a missing record. In runs without unclean
 * elections it receives no updates and excuses nothing. Records are identified by epoch and offset,
 * because an unclean election reuses offsets.
 */

import { lastEpoch } from '../../../broker/replication/core/divergence.ts';
import type { Leader, ReplicaState } from '../../../broker/replication/core/state.ts';
import { type EpochHistory, epochAt } from '../../../broker/storage/core/epoch-history.ts';
import type { ReplicaChange, ReplicaChecker, SeenReplica } from './replica-watch.ts';

interface LedEpoch {
  /** Epoch of the last record in the leader's log when it was elected. */
  readonly follows: number | undefined;
  /** First lost offset of this leader's log, including records that it wrote later. */
  lostFrom: number;
}

interface Lineage {
  readonly epochs: Map<number, LedEpoch>;
  /** The latest leader's epoch history, including deleted ranges and ending in its own epoch. */
  history: EpochHistory;
  /** The highest of these epochs that any replica has verified. */
  verified: number;
}

/**
 * `from` is where the new leader's log diverges from the old one's; `start` is its start offset.
 */
type OnLoss = (partitionKey: string, from: number, start: number) => void;

export class LossTracker implements ReplicaChecker {
  readonly #lineages = new Map<string, Lineage>();
  readonly #listeners: OnLoss[] = [];

  onLoss(listener: OnLoss): void {
    this.#listeners.push(listener);
  }

  /** Returns the first lost offset of the log as of `epoch`, or Infinity if nothing was lost. */
  lostFrom(partitionKey: string, epoch: number): number {
    return this.#lineages.get(partitionKey)?.epochs.get(epoch)?.lostFrom ?? Infinity;
  }

  /** Clamps an offset of the replica to the surviving history. */
  survivingOffset({ partitionKey, driver }: SeenReplica, end: number): number {
    const epoch = reachedEpoch(driver.state);
    // An emptied log has no epoch, and its start offset may come from a lost history.
    if (epoch === 0 && this.#lineages.has(partitionKey) && isFromBeforeLoss(driver.state)) return 0;
    return Math.min(end, this.lostFrom(partitionKey, epoch));
  }

  /** Whether an unclean election is committed but the extent of its loss is not known yet. */
  isImpending(partitionKey: string, uncleanEpoch = -1): boolean {
    return (this.#lineages.get(partitionKey)?.verified ?? Infinity) < uncleanEpoch;
  }

  /** Whether a record of `epoch` cannot directly follow one of `before` in any log. */
  areDivergent(partitionKey: string, before: number, epoch: number): boolean {
    const led = this.#lineages.get(partitionKey)?.epochs.get(epoch);
    return epoch !== before && led !== undefined && led.follows !== before;
  }

  changed({ replica, before }: ReplicaChange): void {
    const { partitionKey, role, driver } = replica;
    const lineage = this.#lineages.getOrInsertComputed(partitionKey, () => ({
      epochs: new Map(),
      history: [],
      verified: -1,
    }));
    if (role.kind === 'leader' && before?.role !== role)
      this.#onElected(partitionKey, lineage, driver.state, role);
    // A leadership that starts and ends within one event is never seen, and acknowledged nothing.
    const { verifiedEpoch } = driver.state;
    if (lineage.epochs.has(verifiedEpoch))
      lineage.verified = Math.max(lineage.verified, verifiedEpoch);
  }

  #onElected(
    partitionKey: string,
    lineage: Lineage,
    { log, metadata }: ReplicaState,
    role: Leader,
  ): void {
    const { epoch, epochStart } = role;
    // After a restart a history may name an epoch without records.
    const own = log.epochs.filter((entry) => entry.startOffset < epochStart);
    const history = [...own, { epoch, startOffset: epochStart }];
    const from = divergenceOffset(lineage.history, history);
    const isLate = epoch < (lineage.history.at(-1)?.epoch ?? 0);
    // A leader that learns of its election late may belong to a history that is already lost.
    const isLost = isLate && lineage.epochs.values().some((entry) => entry.lostFrom < Infinity);
    // The last record of a tiered partition may be only in the bucket.
    const last = own.at(-1) ?? lineage.history.findLast((entry) => entry.startOffset < epochStart);
    lineage.epochs.set(epoch, { follows: last?.epoch, lostFrom: isLost ? from : Infinity });
    if (isLate) return;
    lineage.history = [
      ...lineage.history.filter((entry) => entry.startOffset < log.logStartOffset),
      ...history,
    ];
    // If the elected replica fails before persisting its epoch, the loss happens at the next
    // election.
    if (!this.isImpending(partitionKey, metadata?.uncleanEpoch)) return;
    for (const [earlier, led] of lineage.epochs)
      if (earlier < epoch) led.lostFrom = Math.min(led.lostFrom, from);
    for (const listener of this.#listeners) listener(partitionKey, from, log.logStartOffset);
  }
}

/**
 * Whether the replica has yet to reconcile after an unclean election, and may truncate committed
 * records.
 */
export function isFromBeforeLoss({ metadata, verifiedEpoch }: ReplicaState): boolean {
  return verifiedEpoch < (metadata?.uncleanEpoch ?? -1);
}

/** Returns the latest epoch whose history the log is known to follow. */
export function reachedEpoch({ role, log, verifiedEpoch }: ReplicaState): number {
  return role.kind === 'leader' ? role.epoch : Math.max(verifiedEpoch, lastEpoch(log) ?? -1);
}

/** Returns the first offset that the two histories assign to different epochs. */
function divergenceOffset(former: EpochHistory, next: EpochHistory): number {
  const start = next[0]?.startOffset ?? 0;
  const changes = [...former, ...next].map(({ startOffset }) => startOffset);
  return Math.min(
    ...changes.filter((at) => at >= start && epochAt(former, at) !== epochAt(next, at)),
  );
}
