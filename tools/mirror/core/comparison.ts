/**
 * Compares the records of a partition on both sides, in offset order.
 *
 * Each side compacts on its own schedule. So in a compacted topic, a record that only one side has is
 * no difference if a later record has its key, or if it is a tombstone that may have expired.
 */

import type { RecordHeader } from '../../../proto/records/record-cursor.ts';

export interface ComparedRecord {
  readonly offset: number;
  readonly timestamp: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers: readonly RecordHeader[];
}

export interface Difference {
  readonly offset: number;
  /** `missing` is only on the source, and `extra` only on the mirror. */
  readonly kind: 'changed' | 'missing' | 'extra';
}

/** The rules of a compacted topic. */
export interface Compaction {
  /** A tombstone from before this time may be gone. */
  readonly tombstoneCutoffMs: number;
}

export class Comparison {
  /** The number of records that are equal on both sides. */
  matched = 0;
  readonly #compaction: Compaction | undefined;
  /** By key, the records on one side that no later record has replaced yet. */
  readonly #unexplained = new Map<string, Difference>();
  #certain: Difference | undefined;

  constructor(compaction: Compaction | undefined) {
    this.#compaction = compaction;
  }

  /** True once further records cannot remove every difference. */
  get isDecided(): boolean {
    return this.#certain !== undefined;
  }

  /** The differences so far, unless later records explain them. */
  get differences(): Difference[] {
    return this.#certain === undefined ? [...this.#unexplained.values()] : [this.#certain];
  }

  get hasUnexplained(): boolean {
    return this.#unexplained.size > 0;
  }

  /** Takes what the two sides have at one offset. */
  add(source: ComparedRecord | undefined, mirror: ComparedRecord | undefined): void {
    const record = source ?? mirror;
    if (record === undefined) return;
    const { offset, key, value, timestamp } = record;
    this.supersede(record);
    if (source !== undefined && mirror !== undefined) {
      if (isSameRecord(source, mirror)) this.matched++;
      else this.#certain ??= { offset, kind: 'changed' };
      return;
    }
    const difference = { offset, kind: source === undefined ? 'extra' : 'missing' } as const;
    if (this.#compaction === undefined) this.#certain ??= difference;
    else if (key !== null && (value !== null || timestamp > this.#compaction.tombstoneCutoffMs))
      this.#unexplained.set(key.toString('latin1'), difference);
  }

  /** Takes a record that is later than all before it, such as one that has not been copied yet. */
  supersede({ key }: ComparedRecord): void {
    if (key !== null && this.hasUnexplained) this.#unexplained.delete(key.toString('latin1'));
  }
}

export function describeDifference({ offset, kind }: Difference): string {
  if (kind === 'changed') return `the two sides have different records at offset ${offset}`;
  return `only the ${kind === 'missing' ? 'source' : 'mirror'} has a record at offset ${offset}`;
}

function isSameRecord(a: ComparedRecord, b: ComparedRecord): boolean {
  return (
    a.timestamp === b.timestamp &&
    isSameBytes(a.key, b.key) &&
    isSameBytes(a.value, b.value) &&
    a.headers.length === b.headers.length &&
    a.headers.every(
      ({ key, value }, index) =>
        key === b.headers[index]?.key && isSameBytes(value, b.headers[index].value),
    )
  );
}

function isSameBytes(a: Buffer | null, b: Buffer | null): boolean {
  return a === null || b === null ? a === b : a.equals(b);
}
