/**
 * Where the reading of each leader epoch began in one partition. A position cannot say that, and may name a later
 * epoch than that of its record: by it alone nobody notices a leader that has never heard of the epoch and has older
 * records in its place, nor knows where to go on then (rule B6.8).
 */

/** The record at `from` was written in `epoch`, and is the first one that was read of it. */
export interface Stretch {
  readonly epoch: number;
  readonly from: number;
}

export class ReadEpochs {
  /** In the order of their offsets. */
  readonly #stretches: Stretch[];

  /** With what earlier members have read, if their commit says so. */
  constructor(earlier?: Stretch) {
    this.#stretches = earlier === undefined ? [] : [earlier];
  }

  /** Records of `epoch` are handed out from here on; what was read there before may be replaced by them. */
  read(epoch: number, from: number): void {
    const stretches = this.#stretches;
    while ((stretches.at(-1)?.from ?? -1) >= from) stretches.pop();
    if (stretches.at(-1)?.epoch !== epoch) stretches.push({ epoch, from });
  }

  /** The last one that begins below `offset`: a later one says nothing of the records before it. */
  below(offset: number): Stretch | undefined {
    return this.#stretches.findLast(({ from }) => from < offset);
  }
}
