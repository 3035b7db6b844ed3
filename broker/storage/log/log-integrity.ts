/** What is known to be wrong with one log's records. `log-repair.ts` changes the files. */

import type { LeaderEpoch, Offset } from '../../../proto/model/offset.ts';
import type { DamagedRange } from '../core/damaged-ranges.ts';
import type { LogDamage } from '../log-metadata.ts';
import type { LiveMetadata } from './live-metadata.ts';

/**
 * How a follower's records relate to the log of one epoch's leader (rule deleted-keys-stay-deleted).
 * - `copied`: they all came from that leader.
 * - `outdated`: the leader may have dropped a tombstone for one of them, so they must be replaced.
 */
export interface LogOrigin {
  readonly kind: 'copied' | 'outdated';
  readonly leaderEpoch: LeaderEpoch;
}

interface Log {
  readonly metadata: LiveMetadata;
  readonly logEndOffset: Offset;
}

export class LogIntegrity {
  /** The damage that could not be repaired, oldest first. Reads stop before it and resume after it. */
  damagedRanges: readonly DamagedRange[] = [];
  /** Not saved, and forgotten whenever the log may lose records. */
  origin: LogOrigin | undefined;
  readonly #log: Log;
  #awaitsBatches: boolean;

  constructor(log: Log) {
    this.#log = log;
    const { damage, checkpointEnd } = log.metadata;
    const holdsDamage = damage !== undefined && damage.at < checkpointEnd.offset;
    this.#awaitsBatches = damage?.isRepairable ?? holdsDamage;
  }

  /** Set while the log is known to have lost stored records, which makes the replica suspect. */
  get damage(): LogDamage | undefined {
    return this.#log.metadata.damage;
  }

  get isDamaged(): boolean {
    return this.damage !== undefined;
  }

  /** The offset of the damage, if the log still contains it. Otherwise Infinity. */
  get intactEnd(): number {
    const { damage } = this;
    return damage !== undefined && damage.at < this.#log.logEndOffset ? damage.at : Infinity;
  }

  /** True until the log's batches from the damage on are known to be intact, or to be of no use. */
  get awaitsBatches(): boolean {
    return this.#awaitsBatches;
  }

  /**
   * Whether the log awaits batches for which it has yet to ask every other replica. A lost end counts
   * only until the first attempt, since it is a loss of storage like any other.
   */
  get isRepairing(): boolean {
    const { damagedRanges: ranges } = this;
    const { logEndOffset } = this.#log;
    const isPending =
      ranges.every(({ to }) => to < logEndOffset) && ranges.some((range) => range.mayHaveCopy);
    return this.#awaitsBatches && (ranges.length === 0 || isPending);
  }

  get isOutdated(): boolean {
    return this.origin?.kind === 'outdated';
  }

  /** Durably records that the log is corrupt from offset `at` on. */
  markDamage(at: Offset, awaitsBatches = false): Promise<void> {
    const { metadata, logEndOffset } = this.#log;
    // A log that has lost its end is not whole once its batches are repaired.
    const isRepairable = awaitsBatches && (this.damage === undefined || this.damage.isRepairable);
    const damage = { at, logEndBefore: logEndOffset };
    metadata.damage = isRepairable ? { ...damage, isRepairable } : damage;
    this.#awaitsBatches = awaitsBatches;
    this.origin = undefined;
    return metadata.save();
  }

  /** Called once replication has restored the lost records. */
  clearDamage(): Promise<void> {
    this.#log.metadata.damage = undefined;
    this.#awaitsBatches = false;
    return this.#log.metadata.save();
  }

  /**
   * Call before appending a leader's batches. `hidesTombstone` says whether they may lack a tombstone
   * for a record that this log got elsewhere. If it has such records, it becomes outdated.
   */
  mayContinue(leaderEpoch: LeaderEpoch, hidesTombstone: boolean): boolean {
    const { metadata, logEndOffset } = this.#log;
    if (logEndOffset === metadata.logStartOffset) this.origin = { kind: 'copied', leaderEpoch };
    if (this.origin?.leaderEpoch === leaderEpoch) return this.origin.kind === 'copied';
    this.origin = hidesTombstone ? { kind: 'outdated', leaderEpoch } : undefined;
    return !hidesTombstone;
  }
}
