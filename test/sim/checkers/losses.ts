/**
 * What unclean elections have cost: all that the elected replica lacked, and nothing else. The other checkers ask here
 * before they miss a record. In runs that may lose nothing it is told of no replica, and so forgives nothing.
 *
 * A record is named by its epoch and its offset: after such an election offsets are given a second time.
 */

import { lastEpoch } from '../../../broker/replication/core/divergence.ts';
import type { Leader, PartitionState } from '../../../broker/replication/core/state.ts';
import { type EpochHistory, epochAt } from '../../../broker/storage/core/epoch-history.ts';
import type { ReplicaChange, ReplicaChecker, SeenReplica } from '../cluster/replica-watch.ts';

interface LedEpoch {
  /** Of the last record that its leader began with. */
  readonly follows: number | undefined;
  /** From here on what its leader had, or wrote later, was lost. */
  lostFrom: number;
}

interface Past {
  readonly epochs: Map<number, LedEpoch>;
  /** Of the latest leader, with what was deleted; its own epoch comes last. */
  history: EpochHistory;
  /** The highest of these epochs that any replica has verified. */
  verified: number;
}

/** `from`: where the log of the new leader leaves that of the one before; `start`: where it begins. */
type OnLoss = (place: string, from: number, start: number) => void;

export class Losses implements ReplicaChecker {
  readonly #pasts = new Map<string, Past>();
  readonly #listeners: OnLoss[] = [];

  onLoss(listener: OnLoss): void {
    this.#listeners.push(listener);
  }

  /** `place` is `topicId/partition`. Infinity: nothing of that epoch, or before it, was lost since. */
  lostFrom(place: string, epoch: number): number {
    return this.#pasts.get(place)?.epochs.get(epoch)?.lostFrom ?? Infinity;
  }

  /** As much of an end of the replica as is of the history that goes on. */
  kept({ place, driver }: SeenReplica, end: number): number {
    const epoch = reachedEpoch(driver.state);
    // An emptied log has forgotten its epoch, and may still begin where a lost history had it.
    if (epoch === 0 && this.#pasts.has(place) && isFromBeforeLoss(driver.state)) return 0;
    return Math.min(end, this.lostFrom(place, epoch));
  }

  /** An unclean election is committed, and what it costs is not settled yet. */
  isImpending(place: string, uncleanEpoch = -1): boolean {
    return (this.#pasts.get(place)?.verified ?? Infinity) < uncleanEpoch;
  }

  /** Whether no log has a record of `epoch` right behind one of `before`. */
  isApart(place: string, before: number, epoch: number): boolean {
    const led = this.#pasts.get(place)?.epochs.get(epoch);
    return epoch !== before && led !== undefined && led.follows !== before;
  }

  changed({ replica, before }: ReplicaChange): void {
    const { place, role, driver } = replica;
    let past = this.#pasts.get(place);
    if (past === undefined)
      this.#pasts.set(place, (past = { epochs: new Map(), history: [], verified: -1 }));
    if (role.kind === 'leader' && before?.role !== role)
      this.#begin(place, past, driver.state, role);
    // A lead that begins and ends in one event is not seen, and has promised nothing.
    const { verifiedEpoch } = driver.state;
    if (past.epochs.has(verifiedEpoch)) past.verified = Math.max(past.verified, verifiedEpoch);
  }

  #begin(place: string, past: Past, { log, metadata }: PartitionState, role: Leader): void {
    const { epoch, epochStart } = role;
    // After a restart a history may name an epoch without records.
    const own = log.history.filter((one) => one.startOffset < epochStart);
    const history = [...own, { epoch, startOffset: epochStart }];
    const from = partsAt(past.history, history);
    const isLate = epoch < (past.history.at(-1)?.epoch ?? 0);
    // Who learns late that it was elected is of a history that may be lost already.
    const isLost = isLate && [...past.epochs.values()].some((one) => one.lostFrom < Infinity);
    past.epochs.set(epoch, { follows: own.at(-1)?.epoch, lostFrom: isLost ? from : Infinity });
    if (isLate) return;
    past.history = [...past.history.filter((one) => one.startOffset < log.start), ...history];
    // The elected may fail before its epoch is on its disk: then the next election is the one that loses.
    if (!this.isImpending(place, metadata?.uncleanEpoch)) return;
    for (const [earlier, led] of past.epochs)
      if (earlier < epoch) led.lostFrom = Math.min(led.lostFrom, from);
    for (const listener of this.#listeners) listener(place, from, log.start);
  }
}

/** It has not agreed with any leader since an unclean election, and may have to cut what was committed. */
export function isFromBeforeLoss({ metadata, verifiedEpoch }: PartitionState): boolean {
  return verifiedEpoch < (metadata?.uncleanEpoch ?? -1);
}

/** The latest epoch of whose history the log is known to be. */
export function reachedEpoch({ role, log, verifiedEpoch }: PartitionState): number {
  return role.kind === 'leader' ? role.epoch : Math.max(verifiedEpoch, lastEpoch(log) ?? -1);
}

/** The first offset that `next` has, or will write, in another epoch than `former`. */
function partsAt(former: EpochHistory, next: EpochHistory): number {
  const start = next[0]?.startOffset ?? 0;
  const changes = [...former, ...next].map(({ startOffset }) => startOffset);
  return Math.min(
    ...changes.filter((at) => at >= start && epochAt(former, at) !== epochAt(next, at)),
  );
}
