/**
 * Accepted batches of one log that wait for the next write, in order. The first of them may be in the
 * journal already, and so be stored before they are written.
 */

import { copyTogether } from '../../proto/model/buffer-retention.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { Queue } from '../../proto/model/queue.ts';
import { type ActiveSegmentInfo, type RollSettings, shouldRoll } from './core/roll-policy.ts';
import type { JournalEntry } from './journal-format.ts';
import type { LogBatch } from './log-batch.ts';
import type { LogKey } from './log-key.ts';
import type { WriteGroup } from './segment.ts';

/** Batches of one write: with more the bookkeeping of a write would hold up the next. */
const batchesPerWriteMax = 1024;

export class PendingBatches {
  readonly #batches = new Queue<LogBatch>();
  #bytes = 0;
  /** So many of them, from the oldest on, are in the journal. */
  #journalled = 0;
  #journalledBytes = 0;
  /** The write in flight. */
  #taken: WriteGroup | undefined;
  /** Its bytes, if the journal has them: what comes next has its place behind them. */
  #bytesBehind = 0;
  /** What lies below has its place in a segment: the journal has it, or is being written. */
  #placedTo = 0;
  /** So many of those in the journal, from the oldest on, have memory of their own. */
  #copied = 0;

  get isEmpty(): boolean {
    return this.#batches.length === 0;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** The write in flight is of batches that the journal has: it holds up nobody. */
  get isWritingBehind(): boolean {
    return this.#bytesBehind > 0;
  }

  /** What the active segment will have once all of this is written. */
  projectedSegmentBytes(active: { readonly bytes: number }): number {
    return active.bytes + this.#bytesBehind + this.#bytes;
  }

  /** The next batch has its place in the active segment, where a start after a crash would put it. */
  get isPositionFixed(): boolean {
    const next = this.#batches.at(0);
    return next !== undefined && next.baseOffset < this.#placedTo;
  }

  /** The next batch belongs into a segment behind the active one. */
  shouldRoll(active: ActiveSegmentInfo, settings: RollSettings, nowMs: number): boolean {
    const next = this.#batches.at(0);
    if (next === undefined) return false;
    const { bytes, maxTimestamp: timestamp } = next;
    return shouldRoll(settings, active, { bytes: bytes.length, timestamp, nowMs });
  }

  /** Bytes that are not in the journal. */
  get unjournaledBytes(): number {
    return this.#bytes - this.#journalledBytes;
  }

  /** What the journal does not have yet, and where it will lie once it is written; there is something. */
  journalShare(
    key: LogKey,
    active: { readonly baseOffset: Offset; readonly bytes: number },
  ): { readonly entries: JournalEntry[]; readonly upTo: Offset } {
    const fresh = this.#batches.slice(this.#journalled);
    const entry = {
      key,
      segmentBase: active.baseOffset,
      position: active.bytes + this.#bytesBehind + this.#journalledBytes,
      buffers: fresh.map((batch) => batch.bytes),
      bytes: this.unjournaledBytes,
    };
    const upTo = offset(fresh.at(-1)?.endOffset ?? 0);
    this.#placedTo = upTo;
    return { entries: [entry], upTo };
  }

  /** The journal has everything below an offset. */
  markJournaled(end: Offset): void {
    for (;;) {
      const batch = this.#batches.at(this.#journalled);
      if (batch === undefined || batch.endOffset > end) return;
      this.#journalled++;
      this.#journalledBytes += batch.bytes.length;
    }
  }

  push(batch: LogBatch): void {
    this.#batches.push(batch);
    this.#bytes += batch.bytes.length;
  }

  views(): Buffer[] {
    return this.#uncopied().map(({ bytes }) => bytes);
  }

  copyViews(): void {
    const batches = this.#uncopied();
    const copies = copyTogether(batches.map(({ bytes }) => bytes));
    for (const [at, batch] of batches.entries()) batch.bytes = copies[at] as Buffer;
    this.#copied = this.#journalled;
  }

  #uncopied(): LogBatch[] {
    return this.#batches.slice(this.#copied).slice(0, this.#journalled - this.#copied);
  }

  /** What was taken is in its file. */
  completeWrite(): void {
    this.#taken = undefined;
    this.#bytesBehind = 0;
  }

  /** What was taken and could not be written comes first again; the journal has all that ends at or below `storedTo`. */
  putBack(storedTo: Offset): void {
    const group = this.#taken;
    if (group === undefined) return;
    this.completeWrite();
    const behind = this.#batches.slice();
    this.#batches.clear();
    for (const batch of [...group.batches, ...behind]) this.#batches.push(batch);
    this.#bytes += group.bytes;
    this.#journalled = 0;
    this.#journalledBytes = 0;
    this.#copied = 0;
    this.markJournaled(storedTo);
  }

  clear(): void {
    this.completeWrite();
    this.#batches.clear();
    this.#bytes = 0;
    this.#journalled = 0;
    this.#journalledBytes = 0;
    this.#placedTo = 0;
    this.#copied = 0;
  }

  /**
   * As many of the waiting batches as fit one write of `bytesMax`; at least one. What the journal has
   * and what it has not never go together: only the latter is still to be stored.
   */
  take(bytesMax: number): WriteGroup {
    const isBehind = this.#journalled > 0;
    const count = isBehind ? this.#journalled : this.#batches.length;
    const most = Math.min(count, batchesPerWriteMax);
    const buffers: Buffer[] = [];
    const batches: LogBatch[] = [];
    let bytes = 0;
    while (buffers.length < most) {
      const batch = this.#batches.at(0);
      if (batch === undefined) break;
      if (buffers.length > 0 && bytes + batch.bytes.length > bytesMax) break;
      buffers.push(batch.bytes);
      batches.push(batch);
      bytes += batch.bytes.length;
      this.#batches.shift();
      if (this.#journalled === 0) continue;
      this.#journalled--;
      this.#journalledBytes -= batch.bytes.length;
    }
    this.#bytes -= bytes;
    this.#copied = Math.max(0, this.#copied - batches.length);
    this.#bytesBehind = isBehind ? bytes : 0;
    this.#taken = { buffers, batches, bytes };
    return this.#taken;
  }
}
