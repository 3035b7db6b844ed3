/**
 * The unfinished records of a share partition, as packed rows in blocks of consecutive offsets.
 *
 * An object per record would cost several times the memory, and a million of them would slow down
 * every garbage collection. Finished records take no space, so one that waits for a week does not
 * retain its neighbours. A block is also the unit in which the state is stored.
 */
import type { Offset } from '../../../proto/model/offset.ts';

/** Part of the stored format. Small, because one acknowledgement rewrites its whole block. */
export const blockOffsets = 256;

export const Status = {
  finished: 0,
  /** Waits for the previous record of its key. */
  blocked: 1,
  /** Waits for its due time. */
  delayed: 2,
  ready: 3,
  /** Ready, but may be what kills workers, and so is delivered in a `SuspectGroup`. */
  suspect: 4,
  /** Chosen for a response that is being prepared. */
  reserved: 5,
  acquired: 6,
  /** Accepted by an unfinished transaction. */
  staged: 7,
  /** Waits for its dead letter to be written. */
  dying: 8,
  /** Due, but only in a bucket that cannot be read, or behind an open transaction. */
  stranded: 9,
} as const;
export type Status = (typeof Status)[keyof typeof Status];

const statuses = Object.values(Status);
/** The byte position of each field in a row. */
const field = {
  index: 0,
  status: 1,
  attempts: 2,
  abandonments: 3,
  continuesBatch: 4,
  holder: 5,
  timeMs: 9,
  keyHash: 17,
  successor: 25,
  suspectLimit: 33,
} as const;
const rowBytes = 34;
const blockOverheadBytes = 512;

/** Totals over all blocks, which the blocks keep up to date. */
class Totals {
  bytes = 0;
  readonly counts = statuses.map(() => 0);
  /** For each status, the blocks that have such a record, longest-standing first. */
  readonly blocks = statuses.map(() => new Set<Block>());
}

class Block {
  readonly number: number;
  readonly #totals: Totals;
  readonly #counts = statuses.map(() => 0);
  #length = 0;
  #unfinished = 0;
  view = new DataView(new ArrayBuffer(0));
  /** No delayed record of this block is due earlier. */
  earliestDueMs = Number.POSITIVE_INFINITY;

  constructor(number: number, totals: Totals) {
    this.number = number;
    this.#totals = totals;
  }

  get isEmpty(): boolean {
    return this.#unfinished === 0;
  }

  append(index: number): Row {
    if (this.#length * rowBytes === this.view.byteLength)
      this.#resize(this.#unfinished + blockOffsets - index);
    const at = rowBytes * this.#length++;
    this.view.setUint8(at + field.index, index);
    return new Row(this, at);
  }

  find(index: number): Row | undefined {
    let low = 0;
    let high = Math.min(index, this.#length - 1);
    // The first probe hits unless the block has gaps.
    for (let probe = high; low <= high; probe = (low + high) >> 1) {
      const found = this.view.getUint8(probe * rowBytes + field.index);
      if (found === index)
        return this.#statusAt(probe) === Status.finished
          ? undefined
          : new Row(this, probe * rowBytes);
      if (found < index) low = probe + 1;
      else high = probe - 1;
    }
    return undefined;
  }

  predecessorOf(offset: number): Row | undefined {
    for (let position = 0; position < this.#length; position++)
      if (
        this.view.getFloat64(position * rowBytes + field.successor) === offset &&
        this.#statusAt(position) !== Status.finished
      )
        return new Row(this, position * rowBytes);
    return undefined;
  }

  /** The rows with one status, or all unfinished ones. */
  rows(status?: Status): Row[] {
    const rows: Row[] = [];
    for (let position = 0; position < this.#length; position++) {
      const found = this.#statusAt(position);
      if (status === undefined ? found !== Status.finished : found === status)
        rows.push(new Row(this, position * rowBytes));
    }
    return rows;
  }

  count(status: Status, change: 1 | -1): void {
    if (status === Status.finished) return;
    const { counts, blocks } = this.#totals;
    const before = this.#counts[status] ?? 0;
    this.#counts[status] = before + change;
    this.#unfinished += change;
    counts[status] = (counts[status] ?? 0) + change;
    if (before === 0) blocks[status]?.add(this);
    else if (before + change === 0) blocks[status]?.delete(this);
  }

  shrink(): void {
    if (2 * this.#unfinished * rowBytes <= this.view.byteLength) this.#resize(this.#unfinished);
  }

  #statusAt(position: number): number {
    return this.view.getUint8(position * rowBytes + field.status);
  }

  #resize(capacity: number): void {
    const source = new Uint8Array(this.view.buffer);
    let kept = 0;
    for (let position = 0; kept < this.#unfinished; position++)
      if (this.#statusAt(position) !== Status.finished)
        source.copyWithin(rowBytes * kept++, position * rowBytes, (position + 1) * rowBytes);
    const target = new Uint8Array(capacity * rowBytes);
    target.set(source.subarray(0, kept * rowBytes));
    this.#totals.bytes += target.length - source.length;
    this.#length = kept;
    this.view = new DataView(target.buffer);
  }
}

/** A view of one record's state. It is valid until the table's next `append` or `shrink`. */
export class Row {
  readonly #block: Block;
  readonly #at: number;

  constructor(block: Block, at: number) {
    this.#block = block;
    this.#at = at;
  }

  get offset(): Offset {
    return (this.#block.number * blockOffsets +
      this.#block.view.getUint8(this.#at + field.index)) as Offset;
  }

  get status(): Status {
    return this.#block.view.getUint8(this.#at + field.status) as Status;
  }

  /** Set `timeMs` before making a record `delayed`. */
  set status(status: Status) {
    const block = this.#block;
    block.count(this.status, -1);
    block.count(status, 1);
    block.view.setUint8(this.#at + field.status, status);
    if (status === Status.delayed) block.earliestDueMs = Math.min(block.earliestDueMs, this.timeMs);
  }

  /** Deliveries so far, including the current one. */
  get attempts(): number {
    return this.#block.view.getUint8(this.#at + field.attempts);
  }

  set attempts(value: number) {
    this.#block.view.setUint8(this.#at + field.attempts, value);
  }

  /** How often a worker vanished while it held the record. */
  get abandonments(): number {
    return this.#block.view.getUint8(this.#at + field.abandonments);
  }

  set abandonments(value: number) {
    this.#block.view.setUint8(this.#at + field.abandonments, value);
  }

  /** The size of the largest `SuspectGroup` that the record may join, or 0 if none has narrowed it. */
  get suspectLimit(): number {
    return this.#block.view.getUint8(this.#at + field.suspectLimit);
  }

  set suspectLimit(value: number) {
    this.#block.view.setUint8(this.#at + field.suspectLimit, value);
  }

  /** The ID of the worker or transaction that holds the record, or 0. */
  get holder(): number {
    return this.#block.view.getUint32(this.#at + field.holder);
  }

  set holder(value: number) {
    this.#block.view.setUint32(this.#at + field.holder, value);
  }

  /** While acquired, the monotonic end of the lock. While waiting, the wall-clock due time. */
  get timeMs(): number {
    return this.#block.view.getFloat64(this.#at + field.timeMs);
  }

  set timeMs(value: number) {
    this.#block.view.setFloat64(this.#at + field.timeMs, value);
  }

  /** 0 if the record needs no order. */
  get keyHash(): number {
    return this.#block.view.getFloat64(this.#at + field.keyHash);
  }

  set keyHash(value: number) {
    this.#block.view.setFloat64(this.#at + field.keyHash, value);
  }

  /** The offset of the next record with the same key, or 0. */
  get successor(): number {
    return this.#block.view.getFloat64(this.#at + field.successor);
  }

  set successor(value: number) {
    this.#block.view.setFloat64(this.#at + field.successor, value);
  }

  /** Whether the record is known to be in the same batch as the one before it. */
  get continuesBatch(): boolean {
    return this.#block.view.getUint8(this.#at + field.continuesBatch) === 1;
  }

  set continuesBatch(value: boolean) {
    this.#block.view.setUint8(this.#at + field.continuesBatch, value ? 1 : 0);
  }
}

export function blockOf(offset: number): number {
  return Math.floor(offset / blockOffsets);
}

export class RecordTable {
  /** In ascending order, because records are only appended. */
  readonly #blocks = new Map<number, Block>();
  readonly #totals = new Totals();

  get memoryBytes(): number {
    return this.#totals.bytes + this.#blocks.size * blockOverheadBytes;
  }

  count(status: Status): number {
    return this.#totals.counts[status] ?? 0;
  }

  /** Adds a row of zeros above all others. The caller must give it a status. */
  append(offset: number): Row {
    const number = blockOf(offset);
    let block = this.#blocks.get(number);
    if (block === undefined) {
      block = new Block(number, this.#totals);
      this.#blocks.set(number, block);
    }
    return block.append(offset % blockOffsets);
  }

  find(offset: number): Row | undefined {
    return this.#blocks.get(blockOf(offset))?.find(offset % blockOffsets);
  }

  /** The records below `end`, in offset order. */
  *below(end: number): Generator<Row> {
    for (const block of this.#blocks.values()) {
      if (block.number * blockOffsets >= end) return;
      yield* block.rows().filter((row) => row.offset < end);
    }
  }

  /** The records with a status, beginning with the block that has had one for longest. */
  *having(status: Status): Generator<Row> {
    for (const block of this.#totals.blocks[status] ?? []) yield* block.rows(status);
  }

  /** Up to `limit` records with any of these statuses, in offset order. */
  page(wanted: readonly Status[], from: number, limit: number): Row[] {
    const rows: Row[] = [];
    for (const block of this.#blocks.values()) {
      if (rows.length >= limit) break;
      if (block.number < blockOf(from)) continue;
      if (wanted.some((status) => this.#totals.blocks[status]?.has(block)))
        rows.push(
          ...block.rows().filter((row) => row.offset >= from && wanted.includes(row.status)),
        );
    }
    return rows.slice(0, limit);
  }

  /** Searches backwards for the record whose successor is at `offset`. It is too rare to need an index. */
  predecessorOf(offset: number): Row | undefined {
    for (const block of [...this.#blocks.values()].reverse()) {
      const row = block.number <= blockOf(offset) ? block.predecessorOf(offset) : undefined;
      if (row !== undefined) return row;
    }
    return undefined;
  }

  inBlock(number: number): Row[] {
    return this.#blocks.get(number)?.rows() ?? [];
  }

  /** Visits the delayed records that are due, and returns a time before which no other one is. */
  visitDue(wallMs: number, visit: (row: Row) => void): number {
    let nextMs = Number.POSITIVE_INFINITY;
    for (const block of this.#totals.blocks[Status.delayed] ?? []) {
      if (block.earliestDueMs <= wallMs) {
        block.earliestDueMs = Number.POSITIVE_INFINITY;
        for (const row of block.rows(Status.delayed))
          if (row.timeMs <= wallMs) visit(row);
          else block.earliestDueMs = Math.min(block.earliestDueMs, row.timeMs);
      }
      nextMs = Math.min(nextMs, block.earliestDueMs);
    }
    return nextMs;
  }

  /** Frees the space of a block's finished records, if they take at least half of it. */
  shrink(number: number): void {
    const block = this.#blocks.get(number);
    block?.shrink();
    if (block?.isEmpty) this.#blocks.delete(number);
  }
}
