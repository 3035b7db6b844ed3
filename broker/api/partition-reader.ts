/**
 * One partition of one reader: where it is, what it may see, and what it gets next. Used by the unary
 * fetch once and by a fetch stream until the reader goes away.
 */
import type { Failure } from '../../proto/generated/highwater/v1/common.ts';
import type {
  PartitionBatches,
  PartitionRead,
  ReadLevel,
} from '../../proto/generated/highwater/v1/fetch.ts';
import { retainedBytes } from '../../proto/model/buffer-retention.ts';
import { type ErrorCode, HighwaterError } from '../../proto/model/errors.ts';
import type { LeaderEpoch, Offset } from '../../proto/model/offset.ts';
import type { Position, ReadVerdict } from '../replication/core/reading.ts';
import type { Partition } from '../replication/partition.ts';
import type { LogRead } from '../storage/log/log-reader.ts';
import { failureFrom, failureOf } from './failure.ts';
import { type HostedPartitions, type HostedTopic, namingLeader } from './hosted.ts';
import type { AskedProof, Prover } from './leadership-proof.ts';

/** What an answer says of one partition beside its batches, also of most that have failed. */
export const partBytesMax = 256;

/** What one attempt to read brought. */
export type ReadStep =
  | {
      readonly kind: 'batches';
      readonly part: PartitionBatches;
      /** Not empty. Who can tell when nothing refers to it any more gives it back. */
      readonly read: LogRead;
      /** Its memory is nobody else's. */
      readonly isFromDisk: boolean;
    }
  /** Nothing yet; `isBehind`: the replica has not reached what the reader has seen. */
  | { readonly kind: 'wait'; readonly isBehind: boolean }
  /** A proof comes from the controllers: ask again once it resolves. */
  | ({ readonly kind: 'proving' } & AskedProof)
  /** The same for bytes from the disk, which are held until then; `done` tells their memory. A longer batch passes `bytesWanted`. */
  | { readonly kind: 'reading'; readonly done: Promise<number>; readonly bytesWanted: number }
  /** The next batch has more bytes than there is room for; it is kept for the next step. */
  | { readonly kind: 'too-large'; readonly bytes: number }
  | { readonly kind: 'failed'; readonly part: PartitionBatches };

/** How much is wanted, and how much there is room for. */
export interface ReadRoom {
  /** Passed by a batch that is longer. */
  readonly bytesMax: number;
  /** Passed by nothing: a topic may hold longer batches than it takes at present. */
  readonly room: number;
}

/** How fresh a read must be, and who proves it. */
export interface ReadFreshness {
  readonly level: ReadLevel;
  readonly proof: Prover;
}

export class PartitionReader {
  readonly topic: HostedTopic;
  readonly replica: Partition;
  /** What the reader wants of this partition at a time. */
  readonly bytesMax: number;
  readonly #read: PartitionRead;
  readonly #level: ReadLevel;
  #next: Offset;
  /** Epoch of the record before `#next`, where it is known. */
  #epoch: LeaderEpoch | undefined;
  /** The end that was asked for lies inside the next batch. */
  #isAtBound = false;
  #fetched: { readonly read: LogRead } | { readonly error: unknown } | undefined;
  /** How often the log had been cut when that was asked for. */
  #cuts = 0;
  /** For linearizable reads: given once, when reading begins, so that the end is not an old one. */
  readonly #proof: Prover;
  #isProved = false;
  readonly #partitions: HostedPartitions;

  constructor(
    found: { readonly topic: HostedTopic; readonly replica: Partition },
    read: PartitionRead,
    { level, proof }: ReadFreshness,
    partitions: HostedPartitions,
  ) {
    this.#partitions = partitions;
    this.#proof = proof;
    this.topic = found.topic;
    this.replica = found.replica;
    this.bytesMax = read.maxBytes === 0 ? Number.POSITIVE_INFINITY : read.maxBytes;
    this.#read = read;
    this.#level = level;
    this.#next = read.offset;
    // No leader has epoch 0: a position says so where its epoch is not known, and may be given back as it came.
    this.#epoch = read.offsetEpoch === 0 ? undefined : read.offsetEpoch;
  }

  /** True once the bounded read is complete. */
  get isDone(): boolean {
    return this.#read.endOffset !== undefined && this.#next >= this.#read.endOffset;
  }

  /** One attempt, for at least one batch. */
  step(room: ReadRoom): ReadStep {
    if (this.#cuts !== this.replica.truncationCount) this.#dropCut();
    const refusal = this.#refusal();
    if (refusal !== undefined) return refusal;
    if (this.#level === 'linearizable' && !this.#isProved) return this.#prove();
    const position: Position | undefined =
      this.#epoch === undefined ? undefined : { offset: this.#next, epoch: this.#epoch };
    const verdict = this.replica.decideRead({
      offset: this.#next,
      position,
      token: this.#token(),
      end: this.#end(),
    });
    switch (verdict.kind) {
      case 'serve':
        return this.#serve(verdict, room);
      case 'wait':
        return verdict;
      case 'rejected':
        return verdict.code === 'SHUTTING_DOWN' ? this.#stopped() : this.failed(verdict.code);
      case 'position-lost':
        return this.failed('POSITION_LOST', { divergedAt: this.#earliest(verdict.divergedAt) });
    }
  }

  /** An empty part: where the reader stands, and whether that is the end. */
  emptyPart(isCaughtUp: boolean): PartitionBatches {
    return this.#part(0, this.#next, isCaughtUp);
  }

  /** A part that tells why nothing more comes. */
  failed(code: ErrorCode, facts: Readonly<Record<string, string | number>> = {}): ReadStep {
    const { log, highWatermark: watermark } = this.replica;
    const all = {
      ...facts,
      offset: this.#next,
      logStartOffset: log.startOffset,
      highWatermark: watermark,
    };
    return {
      kind: 'failed',
      part: { ...this.emptyPart(false), failure: failureOf(code, { facts: all }) },
    };
  }

  /** A replica stops with its node, but also where its topic is deleted or it is moved away. */
  #stopped(): ReadStep {
    const { topicId, name: topic } = this.topic;
    const now = this.#partitions.find({ topicId, topic, partition: this.replica.partition });
    if (now.kind === 'hosted') return this.failed('SHUTTING_DOWN');
    return { kind: 'failed', part: { ...this.emptyPart(false), failure: now.failure } };
  }

  /** What was read before a cut may be no part of the log any more, though its offsets are taken again. */
  #dropCut(): void {
    if (this.#fetched !== undefined && 'read' in this.#fetched) this.#fetched.read.release();
    this.#fetched = undefined;
    this.#cuts = this.replica.truncationCount;
  }

  /** The token may name a record below that place which is lost too: older records lie there, and were not read. */
  #earliest(divergedAt: Offset): Offset {
    const request = { offset: this.#next, position: undefined, token: this.#token() };
    const verdict = this.replica.decideRead(request);
    const isEarlier = verdict.kind === 'position-lost' && verdict.divergedAt < divergedAt;
    return isEarlier ? verdict.divergedAt : divergedAt;
  }

  #token(): Position | undefined {
    const { token } = this.#read;
    if (token === undefined || this.#level === 'any') return undefined;
    return { offset: token.offset, epoch: token.leaderEpoch };
  }

  #end(): Position | undefined {
    const { endOffset, endEpoch } = this.#read;
    if (endOffset === undefined || endEpoch === undefined) return undefined;
    return { offset: endOffset, epoch: endEpoch };
  }

  #refusal(): ReadStep | undefined {
    const needsLeader = this.#level === 'leader' || this.#level === 'linearizable';
    if (needsLeader && !this.replica.isLeader)
      return this.failed('NOT_LEADER', this.#partitions.leaderFacts(this.#read));
    if (this.#fetched === undefined || !('error' in this.#fetched)) return undefined;
    return {
      kind: 'failed',
      part: { ...this.emptyPart(false), failure: failureFrom(this.#fetched.error) },
    };
  }

  #prove(): ReadStep {
    const { done, withdraw } = this.#proof.ask(this.replica);
    return { kind: 'proving', done: this.#awaitProof(done), withdraw };
  }

  async #awaitProof(proof: Promise<void>): Promise<void> {
    try {
      await proof;
      this.#isProved = true;
    } catch (error) {
      this.#fetched = { error: namingLeader(error, this.#partitions, this.#read) };
    }
  }

  #serve(verdict: Extract<ReadVerdict, { kind: 'serve' }>, { bytesMax, room }: ReadRoom): ReadStep {
    const fetched = this.#fetched;
    this.#fetched = undefined;
    const below = this.#isAtBound ? verdict.upTo : this.#below(verdict.upTo);
    const wanted = Math.min(bytesMax, this.bytesMax);
    const read =
      (fetched !== undefined && 'read' in fetched ? fetched.read : undefined) ??
      this.replica.log.borrow(verdict.from, { maxBytes: wanted, below });
    if (read instanceof Promise)
      return { kind: 'reading', done: this.#awaitDisk(read), bytesWanted: wanted };
    if (read.bytes === 0) {
      if (below >= verdict.upTo) return { kind: 'wait', isBehind: false };
      // The bound lies inside a batch, which may be empty and long: that one is the last.
      this.#isAtBound = true;
      return this.#serve(verdict, { bytesMax: 1, room });
    }
    if (read.bytes > room) {
      this.#fetched = { read };
      return { kind: 'too-large', bytes: read.bytes };
    }
    const { bytes, endOffset: end } = read;
    this.#next = end;
    this.#epoch = this.replica.epochAt((end - 1) as Offset) ?? this.#epoch;
    const isCaughtUp = end >= verdict.upTo || this.isDone;
    const part = this.#part(bytes, end, isCaughtUp);
    return { kind: 'batches', part, read, isFromDisk: fetched !== undefined };
  }

  #below(upTo: Offset): Offset {
    const end = this.#read.endOffset;
    return end !== undefined && end < upTo ? end : upTo;
  }

  async #awaitDisk(reading: Promise<LogRead>): Promise<number> {
    const read = await reading.catch((error: unknown) => HighwaterError.from(error));
    this.#fetched = read instanceof HighwaterError ? { error: read } : { read };
    return read instanceof HighwaterError ? 0 : retainedBytes(read.buffers);
  }

  #part(batchBytes: number, next: Offset, caughtUp: boolean): PartitionBatches {
    return {
      topicId: this.topic.topicId,
      partition: this.replica.partition,
      batchBytes,
      highWatermark: this.replica.highWatermark,
      logStartOffset: this.replica.log.startOffset,
      nextOffset: next,
      nextEpoch: this.#epoch ?? this.#committedEpochBefore(next),
      caughtUp: caughtUp && (this.isDone || this.replica.isHighWatermarkCurrent),
      tag: this.#read.tag,
    };
  }

  /** Readers give it back as their position, and a wrong one would be taken for a history that is lost. */
  #committedEpochBefore(at: Offset): LeaderEpoch | undefined {
    const { highWatermark: watermark } = this.replica;
    return at <= watermark ? this.replica.epochAt((at - 1) as Offset) : undefined;
  }
}

/** The reader of a partition, or the part that tells why there is none here. */
export function openReader(
  partitions: HostedPartitions,
  read: PartitionRead,
  freshness: ReadFreshness,
): PartitionReader | PartitionBatches {
  const found = partitions.find(read);
  if (found.kind === 'hosted') return new PartitionReader(found, read, freshness, partitions);
  return unreadPart(read, found.failure);
}

/** Tells why a partition is not read at all. */
export function unreadPart(read: PartitionRead, failure: Failure): PartitionBatches {
  const { topicId, partition, offset: at } = read;
  return {
    topicId,
    partition,
    batchBytes: 0,
    highWatermark: 0 as Offset,
    logStartOffset: 0 as Offset,
    nextOffset: at,
    nextEpoch: read.offsetEpoch,
    caughtUp: false,
    failure,
    tag: read.tag,
  };
}
