/**
 * The dead letters of one partition that were retried or cancelled. It is stored as a committed offset,
 * below which all are settled. The commit's metadata lists those above it, as in `12,15-17`.
 */

/** Leaves room for one more range in a commit's 4,096 characters of metadata. */
const maxMetadataLength = 4_000;

export class SettledLetters {
  #position: number;
  /** Ascending and inclusive. No range touches another, or the position. */
  #ranges: [first: number, last: number][] = [];

  /** Metadata that another tool wrote is ignored. */
  constructor(position: number, metadata: string) {
    this.#position = position;
    for (const item of metadata.split(',')) {
      const [, first, last = first] = /^(\d{1,16})(?:-(\d{1,16}))?$/.exec(item) ?? [];
      if (first !== undefined) this.#ranges.push([Number(first), Number(last)]);
    }
    this.#merge();
  }

  /** The first offset that is not settled. */
  get position(): number {
    return this.#position;
  }

  get metadata(): string {
    return this.#ranges
      .map(([first, last]) => (first === last ? first : `${first}-${last}`))
      .join();
  }

  has(offset: number): boolean {
    return (
      offset < this.#position ||
      this.#ranges.some(([first, last]) => first <= offset && offset <= last)
    );
  }

  /** Settles one offset. Returns false, and changes nothing, if there is no room to store it. */
  add(offset: number): boolean {
    if (offset !== this.#position && this.metadata.length > maxMetadataLength) return false;
    this.#ranges.push([offset, offset]);
    this.#merge();
    return true;
  }

  addBelow(end: number): void {
    this.#position = Math.max(this.#position, end);
    this.#merge();
  }

  #merge(): void {
    const sorted = this.#ranges.sort(([a], [b]) => a - b);
    this.#ranges = [];
    for (const [first, last] of sorted) {
      const previous = this.#ranges.at(-1);
      if (first <= this.#position) this.#position = Math.max(this.#position, last + 1);
      else if (previous !== undefined && first <= previous[1] + 1)
        previous[1] = Math.max(previous[1], last);
      else this.#ranges.push([first, last]);
    }
  }
}
