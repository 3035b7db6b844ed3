/**
 * Keeps the bucket's copy of one compacted partition current, for one leader epoch.
 *
 * Compaction rewrites old records, so such a log cannot be tiered. The first copy of an epoch is
 * whole. Later ones append the new records, until enough is obsolete to start over. The index changes
 * only once all parts are stored, so the bucket always holds a complete copy.
 */
import type { LogCopy, LogPart } from '../../proto/generated/highwater/backup/v1/copies.ts';
import { totalLength } from '../../proto/model/buffer-retention.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type LeaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import type { TopicSettings } from '../../proto/model/topic-settings.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { hideTransactions } from '../api/fetch/transaction-filter.ts';
import type { Partition } from '../replication/partition.ts';
import type { StoredLog } from './cluster-backup.ts';

const partBytes = 8 * 1024 * 1024;
const readBytes = 1024 * 1024;
const maxAppends = 1_000;
const noCopy = {
  copiedAtMs: 0,
  sequence: 0,
  startOffset: offset(0),
  endOffset: offset(0),
  parts: [],
};

export class LogCopier {
  readonly #replica: Partition;
  readonly #epoch: LeaderEpoch;
  readonly #stored: StoredLog;
  readonly #clock: Clock;
  #last: LogCopy | undefined;
  /** When `#last` was last known to match the log. */
  #currentAtMs = -Infinity;
  #appends = 0;

  constructor(replica: Partition, epoch: LeaderEpoch, stored: StoredLog, clock: Clock) {
    this.#replica = replica;
    this.#epoch = epoch;
    this.#stored = stored;
    this.#clock = clock;
  }

  /** Updates the copy if the log has changed and the topic's upload interval has passed. */
  async copyIfDue(settings: TopicSettings): Promise<void> {
    const startedMs = this.#clock.now();
    if (startedMs - this.#currentAtMs < settings.uploadIntervalMs) return;
    if (
      this.#last?.endOffset !== this.#stableEnd() ||
      this.#last.startOffset !== this.#replica.logStartOffset
    )
      await this.#copy(settings);
    this.#currentAtMs = startedMs;
  }

  async #copy(settings: TopicSettings): Promise<void> {
    const { index } = this.#stored;
    // The claim stops earlier leaders and timed-out writes, whose parts can then be removed.
    const claimed = await index.update(this.#epoch, (previous) => ({
      ...(previous ?? noCopy),
      sequence: (previous?.sequence ?? 0) + 1,
    }));
    await this.#stored.removeUnlisted(claimed);
    const canAppend = this.#canAppend(claimed, settings);
    const startOffset = this.#replica.logStartOffset;
    const parts: LogPart[] = canAppend ? [...claimed.parts] : [];
    for await (const batches of this.#readParts(canAppend ? claimed.endOffset : startOffset))
      parts.push(await this.#stored.writePart(claimed, batches));
    const endOffset = parts.at(-1)?.endOffset ?? startOffset;
    const copiedAtMs = Math.floor(this.#clock.wall());
    this.#last = await index.update(this.#epoch, () => ({
      ...claimed,
      startOffset,
      endOffset,
      parts,
      copiedAtMs,
    }));
    this.#appends = canAppend ? this.#appends + 1 : 0;
  }

  #canAppend(
    { copiedAtMs, startOffset, parts }: LogCopy,
    { deleteRetentionMs }: TopicSettings,
  ): boolean {
    return (
      copiedAtMs === this.#last?.copiedAtMs &&
      startOffset === this.#replica.logStartOffset &&
      // If a tombstone came and went meanwhile, the copy would keep the deleted key forever.
      this.#clock.now() - this.#currentAtMs < deleteRetentionMs / 2 &&
      this.#appends < maxAppends &&
      parts.reduce((sum, { bytes }) => sum + bytes, 0) <= 2 * this.#replica.log.bytes
    );
  }

  /**
   * Follows the end of the log instead of stopping at a fixed offset. Compaction could otherwise remove
   * a key's record in favour of one beyond that offset, and the copy would have neither.
   */
  async *#readParts(from: Offset): AsyncIterable<Buffer> {
    const pending: Buffer[] = [];
    let isAtEnd = from >= this.#stableEnd();
    for (let next = from; !isAtEnd; ) {
      const below = this.#stableEnd();
      const read = await this.#replica.log.borrow(next, {
        maxBytes: readBytes,
        below,
        isCommitted: true,
      });
      pending.push(Buffer.concat(hideTransactions(read).buffers));
      read.release();
      if (read.bytes === 0)
        throw new HighwaterError('OFFSET_NOT_AVAILABLE', `offset ${next} is not readable yet`);
      next = read.endOffset;
      isAtEnd = next >= below;
      if (isAtEnd || totalLength(pending) >= partBytes) yield Buffer.concat(pending.splice(0));
    }
  }

  /** Throws while the end is unknown, so that a complete copy is never replaced by a shorter one. */
  #stableEnd(): Offset {
    const { leadership, isHighWatermarkCurrent, log, lastStableOffset } = this.#replica;
    if (
      leadership?.epoch === this.#epoch &&
      isHighWatermarkCurrent &&
      log.lastStableOffset !== undefined
    )
      return lastStableOffset;
    throw new HighwaterError('NOT_LEADER', 'the partition is changing its leader');
  }
}
