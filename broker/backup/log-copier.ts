/**
 * Copies one compacted partition to the bucket, for one leader epoch.
 *
 * Compaction rewrites old records, so such a log cannot be tiered. A copy begins with the whole log,
 * and then only grows, through restarts and changes of leader. Its index changes once the new parts
 * are stored, so every version is complete. A fresh copy never replaces an older one: recovery points
 * name copies, and those that none names are removed later.
 */
import type { LogCopy, LogPart } from '../../proto/generated/highwater/backup/v1/copies.ts';
import type {
  StoredRange,
  StoreLogRequest,
} from '../../proto/generated/highwater/peer/v1/backup.ts';
import { type MetadataImage, partitionOf } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { totalLength } from '../../proto/model/primitives/buffer-retention.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { Semaphore } from '../../proto/runtime/concurrency.ts';
import type { Random } from '../../proto/runtime/random.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { hideTransactions } from '../api/fetch/transaction-filter.ts';
import type { Leadership, Partition } from '../replication/partition.ts';
import { onDamage } from './archived-log.ts';
import type { BackupBucket, StoredCopy, Versioned } from './backup-bucket.ts';
import { type CopiedLog, judgeCopy } from './core/copy-policy.ts';
import { sequenceOf } from './core/recovery-point.ts';

export interface CopierContext {
  readonly bucket: BackupBucket;
  readonly clock: Clock;
  readonly random: Random;
  readonly retentionMs: number;
  readonly slots: CopySlots;
  image(): MetadataImage;
}

/** Limits the memory of a broker's copies. Small ones wait for no large one, and a point for no renewal. */
export class CopySlots {
  readonly small = new Semaphore(32);
  readonly large = new Semaphore(2);
  readonly renewals = new Semaphore(2);
}

interface OpenCopy extends Versioned<LogCopy> {
  readonly stored: StoredCopy;
}

const partBytes = 8 * 1024 * 1024;
const readBytes = 1024 * 1024;
const readMicros = 2_000;

export class LogCopier {
  readonly #context: CopierContext;
  readonly #replica: Partition;
  readonly #leadership: Leadership;
  readonly #truncationCount: number;
  #isFinal = false;
  #current: OpenCopy | undefined;
  /** A fresh copy that was made in the background, or its promise. */
  #renewal: OpenCopy | Promise<void> | undefined;

  constructor(context: CopierContext, replica: Partition, leadership: Leadership) {
    this.#context = context;
    this.#replica = replica;
    this.#leadership = leadership;
    this.#truncationCount = replica.reader.truncations;
  }

  /** Brings a copy up to the last stable offset. Make one call at a time. */
  async copy(request: StoreLogRequest): Promise<StoredRange> {
    const known = await this.#choose(request);
    // An earlier leader may have compacted records before this replica fetched them.
    const cleanedTo = known === this.#current ? this.#replica.log.rewriter.cleanedTo : Infinity;
    // After a failure, the index may have been written or not.
    this.#current = undefined;
    const isNamed = known?.stored.name === request.previous;
    const currentAtMs = Math.max(known?.value.copiedAtMs ?? 0, isNamed ? request.previousAtMs : 0);
    const times = { nowMs: this.#context.clock.wall(), currentAtMs };
    const verdict = known && judgeCopy(known.value, { ...this.#describeLog(), cleanedTo }, times);
    const base =
      known === undefined || verdict === 'replace' ? this.#begin(request.sequence) : known;
    const { small, large } = this.#context.slots;
    const bytes = await this.#replica.log.bytesBetween(this.#nextOffset(base), this.#stableEnd());
    const copy = await (bytes <= readBytes ? small : large).run(() => this.#extend(base));
    this.#current = copy;
    if (verdict === 'renew' && sequenceOf(copy.stored.name) < request.sequence)
      this.#renewal ??= this.#renew(request.sequence);
    const { startOffset, endOffset } = copy.value;
    return { copy: copy.stored.name, startOffset, endOffset };
  }

  /** At shutdown: appends the last committed records, although the replica may have stopped leading. */
  async copyTail(): Promise<void> {
    const current = this.#current;
    if (current === undefined || this.#replica.reader.truncations !== this.#truncationCount) return;
    this.#isFinal = true;
    await this.#context.slots.small.run(() => this.#extend(current));
  }

  /** Returns the newest copy that cannot have become garbage. */
  async #choose({
    previous,
    sequence,
    isThorough,
    partialPoints,
  }: StoreLogRequest): Promise<OpenCopy | undefined> {
    if (this.#renewal !== undefined && !(this.#renewal instanceof Promise)) {
      const renewed = this.#renewal;
      this.#renewal = undefined;
      if (sequenceOf(renewed.stored.name) > sequenceOf(this.#current?.stored.name ?? '0'))
        this.#current = renewed;
    }
    const own = this.#current?.stored.name ?? '0';
    const isNewer =
      previous === ''
        ? sequenceOf(own) >= sequence - partialPoints
        : sequenceOf(own) > sequenceOf(previous);
    if (isNewer || (own === previous && !isThorough)) return this.#current;
    return previous === '' ? undefined : this.#context.slots.small.run(() => this.#open(previous));
  }

  /** Resolves to undefined if the copy is damaged, so that a fresh one takes its place. */
  async #open(name: string): Promise<OpenCopy | undefined> {
    const stored = this.#context.bucket.copy(name);
    const index = await stored.readIndex().catch(onDamage(() => undefined));
    const keys = await stored.keys();
    const isWhole = index?.value.parts.every((part) => keys.has(stored.keyOf(part)));
    return index !== undefined && isWhole === true ? { ...index, stored } : undefined;
  }

  #begin(sequence: number): OpenCopy {
    const { bucket, clock, random } = this.#context;
    const { leaderEpoch, uncleanEpoch, startOffset: start, bytes: logBytes } = this.#describeLog();
    const [nowMs, startOffset] = [Math.floor(clock.wall()), offset(start)];
    const times = { beganAtMs: nowMs, copiedAtMs: nowMs };
    const range = { startOffset, endOffset: startOffset, epochs: [], parts: [] };
    return {
      stored: bucket.newCopy(sequence, random.uuid().slice(0, 8), this.#replica),
      value: { ...times, ...range, leaderEpoch, uncleanEpoch, logBytes },
      version: null,
    };
  }

  /** A failure is left to the next point, which asks again. */
  async #renew(sequence: number): Promise<void> {
    this.#renewal = await this.#context.slots.renewals
      .run(async () => this.#extend(this.#begin(sequence)))
      .catch(() => undefined);
  }

  async #extend(copy: OpenCopy): Promise<OpenCopy> {
    const { stored, value, version } = copy;
    const copiedAtMs = Math.floor(this.#context.clock.wall());
    const from = this.#nextOffset(copy);
    const parts: LogPart[] = [];
    for await (const batches of this.#readParts(from)) parts.push(await stored.writePart(batches));
    const endOffset = parts.at(-1)?.endOffset ?? from;
    if (version !== null && endOffset === value.endOffset) return copy;
    const index: LogCopy = {
      ...value,
      copiedAtMs,
      endOffset,
      leaderEpoch: this.#leadership.epoch,
      logBytes: version === null ? value.logBytes : undefined,
      epochs: this.#replica.log.epochs,
      parts: [...value.parts, ...parts],
    };
    return { stored, ...(await stored.writeIndex(index, version)) };
  }

  #nextOffset({ value }: OpenCopy): Offset {
    return offset(Math.max(value.endOffset, this.#replica.reader.logStartOffset));
  }

  /**
   * Follows the end of the log instead of stopping at a fixed offset. Compaction could otherwise remove
   * a key's record in favour of one beyond that offset, and the copy would have neither.
   */
  async *#readParts(from: Offset): AsyncIterable<Buffer> {
    const lane = schedulerOf(this.#context.clock).background;
    const pending: Buffer[] = [];
    let isAtEnd = from >= this.#stableEnd();
    for (let next = from; !isAtEnd;) {
      if (lane.mustYield(readMicros)) await lane.yield();
      const upTo = this.#stableEnd();
      const read = await this.#replica.reader.read({
        from: next,
        maxBytes: readBytes,
        upTo,
        isCommitted: true,
      });
      pending.push(Buffer.concat(hideTransactions(read).buffers));
      read.release();
      if (read.bytes === 0)
        throw new HighwaterError('OFFSET_NOT_AVAILABLE', `offset ${next} is not readable yet`);
      next = read.endOffset;
      isAtEnd = next >= upTo;
      if (isAtEnd || totalLength(pending) >= partBytes) yield Buffer.concat(pending.splice(0));
    }
  }

  #describeLog(): Omit<CopiedLog, 'cleanedTo'> {
    const { topicId, partition, reader, log } = this.#replica;
    const image = this.#context.image();
    return {
      leaderEpoch: this.#leadership.epoch,
      uncleanEpoch: partitionOf(image, topicId, partition)?.uncleanEpoch ?? 0,
      startOffset: reader.logStartOffset,
      stableEnd: this.#stableEnd(),
      bytes: log.files.bytes,
      deleteRetentionMs: image.topics.get(topicId)?.settings.deleteRetentionMs ?? 0,
      backupRetentionMs: this.#context.retentionMs,
    };
  }

  /** Throws while the end is unknown. */
  #stableEnd(): Offset {
    const { leadership, reader, log } = this.#replica;
    const isLeading = leadership === this.#leadership && reader.isHighWatermarkCurrent;
    if ((isLeading || this.#isFinal) && log.transactions.lastStableOffset !== undefined)
      return reader.lastStableOffset;
    throw new HighwaterError('NOT_LEADER', 'the partition is changing its leader');
  }
}
