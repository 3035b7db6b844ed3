/** The batches that a `LogWriter` holds in memory until they are both written and stored. */

import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import {
  copyTogether,
  RetentionMonitor,
} from '../../../proto/model/primitives/buffer-retention.ts';
import { Queue } from '../../../proto/model/primitives/queue.ts';
import { type ActiveSegmentInfo, type RollSettings, shouldRoll } from '../core/log-policies.ts';
import type { JournalShare } from '../flush/flush-scheduler.ts';
import type { JournalEntry } from '../flush/journal-format.ts';
import type { LogBatch, WriteGroup } from '../segment/segment.ts';

/** With more batches, the bookkeeping for one write would delay the next. */
const maxBatchesPerWrite = 1024;

/** Accepted batches waiting to be written. The oldest ones may already be in the journal. */
export class PendingBatches {
  readonly #batches = new Queue<LogBatch>();
  #bytes = 0;
  /** The number of leading batches that are in the journal. */
  #journaled = 0;
  #journaledBytes = 0;
  #inFlight: WriteGroup | undefined;
  /** The size of the in-flight write if it is a write-behind, otherwise 0. */
  #writeBehindBytes = 0;
  /** Batches below this offset were offered to the journal, which fixes their file positions. */
  #fixedTo = 0;
  /** The number of leading journaled batches that have been copied out of their requests. */
  #copied = 0;

  get isEmpty(): boolean {
    return this.#batches.length === 0;
  }

  get count(): number {
    return this.#batches.length;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Whether the in-flight write consists of batches that are already in the journal. */
  get isWritingBehind(): boolean {
    return this.#writeBehindBytes > 0;
  }

  /** The size of the active segment once all pending batches are written. */
  projectedSegmentBytes(active: { readonly bytes: number }): number {
    return active.bytes + this.#writeBehindBytes + this.#bytes;
  }

  /** Whether the next batch must go to the active segment, where a journal redo would put it. */
  get isPositionFixed(): boolean {
    const next = this.#batches.at(0);
    return next !== undefined && next.baseOffset < this.#fixedTo;
  }

  /** Whether the next batch belongs in a new segment. */
  shouldRoll(
    active: ActiveSegmentInfo,
    settings: RollSettings,
    nowMs: number,
    sealedCount?: number,
  ): boolean {
    const next = this.#batches.at(0);
    if (next === undefined) return false;
    const { bytes, maxTimestamp: timestamp } = next;
    return shouldRoll(settings, active, { bytes: bytes.length, timestamp, nowMs }, sealedCount);
  }

  get unjournaledBytes(): number {
    return this.#bytes - this.#journaledBytes;
  }

  /** The batches not yet journaled, with their future file position. There must be at least one. */
  journalShare(
    key: TopicIdPartition,
    active: { readonly baseOffset: Offset; readonly bytes: number },
  ): JournalShare {
    const unjournaled = this.#batches.slice(this.#journaled);
    const entry = {
      key,
      segmentBase: active.baseOffset,
      position: active.bytes + this.#writeBehindBytes + this.#journaledBytes,
      buffers: unjournaled.map((batch) => batch.bytes),
      bytes: this.unjournaledBytes,
    };
    const upTo = offset(unjournaled.at(-1)?.endOffset ?? 0);
    this.#fixedTo = upTo;
    return { entries: [entry], upTo };
  }

  /** Records that the journal has stored everything below `end`. */
  markJournaled(end: Offset): void {
    for (;;) {
      const batch = this.#batches.at(this.#journaled);
      if (batch === undefined || batch.endOffset > end) return;
      this.#journaled++;
      this.#journaledBytes += batch.bytes.length;
    }
  }

  push(batch: LogBatch): void {
    this.#batches.push(batch);
    this.#bytes += batch.bytes.length;
  }

  /** The journaled batches that are still views of the messages that carried them. */
  views(): Buffer[] {
    return this.#uncopied().map(({ bytes }) => bytes);
  }

  copyViews(): void {
    const batches = this.#uncopied();
    const copies = copyTogether(batches.map(({ bytes }) => bytes));
    for (const [index, batch] of batches.entries()) batch.bytes = copies[index] as Buffer;
    this.#copied = this.#journaled;
  }

  #uncopied(): LogBatch[] {
    return this.#batches.slice(this.#copied).slice(0, this.#journaled - this.#copied);
  }

  completeWrite(): void {
    this.#inFlight = undefined;
    this.#writeBehindBytes = 0;
  }

  /** Requeues the batches of a failed write. Those below `storedTo` are in the journal. */
  putBack(storedTo: Offset): void {
    const group = this.#inFlight;
    if (group === undefined) return;
    this.completeWrite();
    const queued = this.#batches.slice();
    this.#batches.clear();
    for (const batch of [...group.batches, ...queued]) this.#batches.push(batch);
    this.#bytes += group.bytes;
    this.#journaled = 0;
    this.#journaledBytes = 0;
    this.#copied = 0;
    this.markJournaled(storedTo);
  }

  clear(): void {
    this.completeWrite();
    this.#batches.clear();
    this.#bytes = 0;
    this.#journaled = 0;
    this.#journaledBytes = 0;
    this.#fixedTo = 0;
    this.#copied = 0;
  }

  /**
   * Dequeues up to `maxBytes` for the next write, and at least one batch. Journaled and unjournaled
   * batches are never mixed, because only the latter still need a flush.
   */
  take(maxBytes: number): WriteGroup {
    const isWriteBehind = this.#journaled > 0;
    const count = isWriteBehind ? this.#journaled : this.#batches.length;
    const maxCount = Math.min(count, maxBatchesPerWrite);
    const buffers: Buffer[] = [];
    const batches: LogBatch[] = [];
    let bytes = 0;
    while (buffers.length < maxCount) {
      const batch = this.#batches.at(0);
      if (batch === undefined) break;
      if (buffers.length > 0 && bytes + batch.bytes.length > maxBytes) break;
      buffers.push(batch.bytes);
      batches.push(batch);
      bytes += batch.bytes.length;
      this.#batches.shift();
      if (this.#journaled === 0) continue;
      this.#journaled--;
      this.#journaledBytes -= batch.bytes.length;
    }
    this.#bytes -= bytes;
    this.#copied = Math.max(0, this.#copied - batches.length);
    this.#writeBehindBytes = isWriteBehind ? bytes : 0;
    this.#inFlight = { buffers, batches, bytes };
    return this.#inFlight;
  }
}

interface UnstoredGroup {
  readonly segmentBase: Offset;
  readonly position: number;
  /** Exclusive. */
  readonly endOffset: Offset;
  readonly group: WriteGroup;
}

/** Completed writes that are not yet stored, oldest first, kept in case they get journaled. */
export class UnstoredGroups {
  readonly #groups = new Queue<UnstoredGroup>();
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  push(unstored: UnstoredGroup): void {
    this.#groups.push(unstored);
    this.#bytes += unstored.group.bytes;
  }

  /** Drops the writes that end at or below `upTo` and returns their total size. */
  release(upTo: number): { readonly bytes: number; readonly batches: number } {
    const released = { bytes: 0, batches: 0 };
    for (;;) {
      const oldest = this.#groups.at(0);
      if (oldest === undefined || oldest.endOffset > upTo) return released;
      released.bytes += oldest.group.bytes;
      released.batches += oldest.group.batches.length;
      this.#bytes -= oldest.group.bytes;
      this.#groups.shift();
    }
  }

  /** Returns one entry per contiguous range of a segment. */
  journalEntries(key: TopicIdPartition): JournalEntry[] {
    const entries: JournalEntry[] = [];
    for (const { segmentBase, position, group } of this.#groups) {
      const last = entries.at(-1);
      if (last?.segmentBase === segmentBase && last.position + last.bytes === position) {
        entries[entries.length - 1] = {
          ...last,
          buffers: [...last.buffers, ...group.buffers],
          bytes: last.bytes + group.bytes,
        };
      } else {
        entries.push({ key, segmentBase, position, buffers: group.buffers, bytes: group.bytes });
      }
    }
    return entries;
  }
}

/**
 * Applies the buffer-retention policy to the pending batches of all logs. A batch is a view of the
 * message that carried it. In a low-traffic log it can wait for write-behind long after the rest of
 * that message is done with, and would keep all of it alive.
 */
export class PendingBatchMemory {
  readonly #monitor: RetentionMonitor;
  readonly #queues = new Set<PendingBatches>();

  constructor(slackBytes: number) {
    this.#monitor = new RetentionMonitor(slackBytes);
  }

  /** Needed only while the journal is in use. Otherwise batches are written promptly. */
  track(owner: PendingBatches, batch: Buffer): void {
    this.#queues.add(owner);
    if (!this.#monitor.track(batch)) return;
    for (const queue of this.#queues) if (queue.isEmpty) this.#queues.delete(queue);
    const queues = [...this.#queues];
    if (!this.#monitor.shouldCopy(queues.flatMap((queue) => queue.views()))) return;
    for (const queue of queues) queue.copyViews();
  }
}
