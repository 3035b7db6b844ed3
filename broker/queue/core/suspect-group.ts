/**
 * The suspects that one worker holds together, from all of a queue's partitions on one broker.
 *
 * Each suspect has a limit on the size of its group. If the worker vanishes, the limit becomes half
 * of the group's size. A record that kills workers therefore ends up alone after a logarithmic number
 * of crashes, while the others finish in parallel.
 */

/** A suspect's place in a group. */
export interface Seat {
  readonly group: SuspectGroup;
  readonly limit: number;
}

/** A limit is stored in one byte. */
const maxLimit = 255;

export class SuspectGroup {
  readonly #seats = new Set<Seat>();
  #peakSize = 0;

  /** Whether it has held several suspects at once, so that a crash cannot be blamed on one. */
  get wasShared(): boolean {
    return this.#peakSize > 1;
  }

  /** Whether one more suspect would keep the group within its own limit and those of the others. */
  admits(limit: number): boolean {
    const { size } = this.#seats;
    return size < limit && [...this.#seats].every((seat) => size < seat.limit);
  }

  join(limit: number): Seat {
    const seat = { group: this, limit };
    this.#peakSize = Math.max(this.#peakSize, this.#seats.add(seat).size);
    return seat;
  }

  /** Adds a suspect that an earlier leader delivered, in unknown company. No other may join it. */
  inherit(): Seat {
    this.#peakSize = Math.max(this.#peakSize, 2);
    return this.join(1);
  }

  leave(seat: Seat): void {
    this.#seats.delete(seat);
  }

  /** The next limit of the group's suspects, if its worker vanishes. */
  get narrowedLimit(): number {
    return halfOf(this.#peakSize);
  }
}

/** The limit that halves a group of this size. */
export function halfOf(size: number): number {
  return Math.max(1, Math.min(Math.floor(size / 2), maxLimit));
}
