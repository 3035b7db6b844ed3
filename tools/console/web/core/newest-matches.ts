/**
 * Merges the matches of partitions that are each searched backwards. A partition needs no more reading once
 * enough matches are newer than the oldest record that was examined in it.
 */
import type { RecordsResponse, RecordView } from '../../messages.ts';

interface Match {
  readonly record: RecordView;
  /** Its timestamp, or the lowest of any later one in its partition. Log order wins where producers' clocks disagree. */
  readonly sortMs: number;
}

export class NewestMatches {
  readonly #found: Match[] = [];
  #limit = 0;
  /** By partition, the time of the oldest record that was examined. */
  readonly #reachedMs = new Map<number, number>();

  /** Newest first. */
  get records(): readonly RecordView[] {
    return this.#found.slice(0, this.#limit).map(({ record }) => record);
  }

  get hasMore(): boolean {
    return this.#found.length > this.#limit;
  }

  /** Makes room for this many matches beyond those that are shown. */
  extend(count: number): void {
    this.#limit = this.records.length + count;
  }

  add(
    partition: number,
    { records, oldestMs }: Pick<RecordsResponse, 'records' | 'oldestMs'>,
  ): void {
    let sortMs = this.#reachedMs.get(partition) ?? Infinity;
    for (const record of records) {
      sortMs = Math.min(sortMs, record.timestamp);
      this.#found.push({ record, sortMs });
    }
    // The sort is stable, so equal times keep the order of their partition.
    this.#found.sort((a, b) => b.sortMs - a.sortMs);
    this.#reachedMs.set(partition, Math.min(sortMs, oldestMs ?? Infinity));
  }

  needs(partition: number): boolean {
    const last = this.#found[this.#limit - 1];
    return last === undefined || (this.#reachedMs.get(partition) ?? Infinity) > last.sortMs;
  }
}
