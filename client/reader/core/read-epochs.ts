/**
 * Remembers the offset at which reading entered each leader epoch of a partition.
 *
 * A position is not enough to detect a new leader that never saw an epoch and has older records in
 * its place, because a position's epoch may be later than that of its record. Nor would it say
 * where to resume (rule positions-have-epochs).
 */

/** `from` is the offset of the first record that was read in `epoch`. */
export interface EpochStart {
  readonly epoch: number;
  readonly from: number;
}

export class ReadEpochs {
  /** In offset order. */
  readonly #starts: EpochStart[];

  /** `earlier` comes from the commit of a previous owner. */
  constructor(earlier?: EpochStart) {
    this.#starts = earlier === undefined ? [] : [earlier];
  }

  /** Records a read of `epoch` at `from`, replacing any entries at or after that offset. */
  read(epoch: number, from: number): void {
    const starts = this.#starts;
    while ((starts.at(-1)?.from ?? -1) >= from) starts.pop();
    if (starts.at(-1)?.epoch !== epoch) starts.push({ epoch, from });
  }

  /** Returns the entry that covers the record before `offset`. */
  below(offset: number): EpochStart | undefined {
    return this.#starts.findLast(({ from }) => from < offset);
  }
}
