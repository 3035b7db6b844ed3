/**
 * Hands out what was read, in order of each partition, and never anything of a partition that this
 * member may no longer hold. One consumer of it at a time.
 */
import type { HighwaterError } from '../../proto/model/errors.ts';
import type { LeaderEpoch, Offset } from '../../proto/model/offset.ts';
import { isCompressionLoaded, loadCompression } from '../../proto/records/compression/codecs.ts';
import { compressionNames } from '../../proto/records/compression-id.ts';
import type { RecordCursor } from '../../proto/records/record-cursor.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { PartitionCursor } from '../reader/partition-cursor.ts';
import type { PartitionReads } from '../reader/partition-reads.ts';
import type { ReadChunk } from '../reader/read-chunk.ts';
import { nextRecord, ReadBatch, type ReadRecord } from '../reader/read-record.ts';
import { Turns } from '../reader/turns.ts';
import type { OffsetTracker } from './core/offset-tracker.ts';
import type { OwnedPartition } from './owned-partition.ts';
import type { PartitionHolder } from './partition-holder.ts';

/** One record or batch that was handed out: to be finished or abandoned. */
export interface Delivery<Item> {
  readonly item: Item;
  readonly owned: OwnedPartition;
  readonly tracker: OffsetTracker;
  /** Of its last record: what is finished or abandoned. */
  readonly offset: Offset;
  /** Of its first record: where to go on if it is not handled. */
  readonly first: Offset;
}

export interface RecordSourceOptions {
  readonly reads: PartitionReads;
  readonly holder: PartitionHolder;
  readonly clock: Clock;
  /** Gives up what is held if the session may be over. */
  readonly checkSession: (nowMs: number) => void;
  /** Nothing more comes of what this cursor reads, and all that came is handed out. */
  readonly onGivenUp: (cursor: PartitionCursor, error: HighwaterError) => void;
}

interface ChunkAtHand {
  readonly chunk: ReadChunk;
  /** Who held its partition when it was taken. */
  readonly owned: OwnedPartition | undefined;
  at: number;
}

/** Thrown once; whoever asks for records after that has tried again what failed. */
interface Failure {
  readonly error: unknown;
  readonly retry: (() => void) | undefined;
}

export class RecordSource {
  readonly turns: Turns;
  readonly #options: RecordSourceOptions;
  #chunk: ChunkAtHand | undefined;
  #batch:
    | { readonly batch: ReadBatch; readonly cursor: RecordCursor; readonly epoch: LeaderEpoch }
    | undefined;
  #awaitsArrival = false;
  #wake: ((arrival?: Promise<boolean>) => void) | undefined;
  readonly #failures: Failure[] = [];
  /** Of the failure that was thrown last. */
  #retry: Failure['retry'];
  #isInterrupted = false;
  #end: { readonly error: HighwaterError | undefined } | undefined;

  constructor(options: RecordSourceOptions) {
    this.#options = options;
    this.turns = new Turns(options.clock);
  }

  /** The failure of one partition, which is tried again after it was thrown, or of the user's listener. */
  fail(error: unknown, retry?: () => void): void {
    this.#failures.push({ error, retry });
    this.#wake?.();
  }

  /** Whoever waits for the next one is told that there is none; the one after that waits again. */
  interrupt(): void {
    this.#isInterrupted = true;
    this.#wake?.();
  }

  /** An interruption that nobody has met is over. */
  goOn(): void {
    this.#isInterrupted = false;
  }

  /** Nothing more is handed out. */
  finish(error?: HighwaterError): void {
    this.#end ??= { error };
    this.#wake?.();
  }

  /** True from the moment on in which its consumer begins to close, or is refused by its group. */
  get isFinished(): boolean {
    return this.#end !== undefined;
  }

  /** The next record if it is there without waiting; undefined too where `nextRecord` has more to say. */
  recordAtOnce(): Delivery<ReadRecord> | undefined {
    if (this.#batch === undefined || this.#isInterrupted) return undefined;
    if (this.#end !== undefined || this.#failures.length > 0) return undefined;
    const nowMs = this.#options.clock.now();
    if (this.turns.owed(nowMs) !== undefined) return undefined;
    this.#options.checkSession(nowMs);
    return this.#recordAtHand(nowMs);
  }

  /** The next record; undefined at the end. */
  async nextRecord(): Promise<Delivery<ReadRecord> | undefined> {
    for (;;) {
      const nowMs = this.#options.clock.now();
      this.#options.checkSession(nowMs);
      this.#throwFailure();
      if (this.#isOver()) return undefined;
      const turn = this.turns.owed(nowMs);
      if (turn !== undefined) {
        await turn;
        continue;
      }
      const delivery = this.#recordAtHand(nowMs);
      if (delivery !== undefined) return delivery;
      const batch = await this.#nextBatch();
      if (batch === undefined) continue;
      this.#batch = { batch, cursor: batch.cursor(), epoch: batch.leaderEpoch };
    }
  }

  /** The next whole batch; undefined at the end. */
  async nextBatch(): Promise<Delivery<ReadBatch> | undefined> {
    this.#batch = undefined;
    for (let turn = this.turns.owed(); turn !== undefined; turn = this.turns.owed()) await turn;
    for (;;) {
      this.#throwFailure();
      if (this.#isOver()) return undefined;
      const batch = await this.#nextBatch();
      // The process may have stood still while it waited.
      const nowMs = this.#options.clock.now();
      this.#options.checkSession(nowMs);
      const owned = this.#owned();
      if (batch === undefined || owned === undefined || this.#end !== undefined) continue;
      const first = owned.next.offset;
      const epoch = batch.leaderEpoch;
      owned.next = { offset: batch.endOffset, epoch };
      const offset = batch.header.lastOffset;
      owned.tracker.begin(offset, epoch, nowMs);
      return { item: batch, owned, tracker: owned.tracker, offset, first };
    }
  }

  #recordAtHand(nowMs: number): Delivery<ReadRecord> | undefined {
    const current = this.#batch;
    const owned = current === undefined ? undefined : this.#owned();
    if (current === undefined || owned === undefined) {
      this.#batch = undefined;
      return undefined;
    }
    const { batch, cursor, epoch } = current;
    const item = nextRecord(batch.place, cursor);
    if (item === undefined) {
      this.#batch = undefined;
      if (this.#chunk !== undefined) this.#chunk.at++;
      return undefined;
    }
    const { offset } = cursor;
    owned.next = { offset: (offset + 1) as Offset, epoch };
    owned.tracker.begin(offset, epoch, nowMs);
    return { item, owned, tracker: owned.tracker, offset, first: offset };
  }

  /** Who holds what the chunk at hand brought; undefined if that has changed since it came. */
  #owned(): OwnedPartition | undefined {
    const owned = this.#chunk?.owned;
    if (owned === undefined || owned.isClosed) return undefined;
    return owned.cursor === this.#chunk?.chunk.cursor ? owned : undefined;
  }

  async #nextBatch(): Promise<ReadBatch | undefined> {
    for (;;) {
      const batch = this.#batchAtHand();
      if (batch !== undefined) {
        if (!isCompressionLoaded(batch.header.compression))
          await loadCompression(compressionNames[batch.header.compression]);
        return batch;
      }
      if (!(await this.#arrived())) return undefined;
      const chunk = this.#options.reads.queue.take();
      if (chunk === undefined) continue;
      if (chunk.failure !== undefined) {
        this.#options.onGivenUp(chunk.cursor, chunk.failure);
        continue;
      }
      this.#chunk = { chunk, owned: this.#options.holder.readBy(chunk.cursor), at: 0 };
    }
  }

  /** The first batch with something left: one that cannot be opened, or that a loop left, stays it. */
  #batchAtHand(): ReadBatch | undefined {
    const current = this.#chunk;
    if (current === undefined) return undefined;
    const { chunk } = current;
    for (;;) {
      const owned = this.#owned();
      const header = chunk.headers[current.at];
      if (owned === undefined || header === undefined) break;
      const from = owned.next.offset;
      const batch = new ReadBatch(
        { ...chunk.place, from, course: owned.course },
        chunk.bytes,
        header,
      );
      if (!batch.isControl && header.lastOffset >= from) {
        owned.epochs.read(header.leaderEpoch, Math.max(header.baseOffset, from));
        return batch;
      }
      current.at++;
    }
    this.#chunk = undefined;
    this.#options.reads.queue.consumed(chunk);
    this.#options.reads.replenish();
    return undefined;
  }

  /** True when there is a chunk; false at the end. */
  async #arrived(): Promise<boolean> {
    for (;;) {
      this.#throwFailure();
      if (this.#end !== undefined || this.#isInterrupted) return false;
      if (!this.#awaitsArrival) this.#awaitArrival();
      const outcome = await new Promise<boolean | undefined>((resolve) => {
        this.#wake = resolve;
      });
      this.#wake = undefined;
      if (outcome !== undefined) return outcome;
    }
  }

  /** Once for all waits: each that was given up would stay with the promise until a record comes. */
  #awaitArrival(): void {
    this.#awaitsArrival = true;
    const arrival = this.#options.reads.queue.arrived();
    const tell = (): void => {
      this.#awaitsArrival = false;
      this.#wake?.(arrival);
    };
    arrival.then(tell, tell);
  }

  /** True at the end, and once after an interruption. */
  #isOver(): boolean {
    const isOver = this.#end !== undefined || this.#isInterrupted;
    this.#isInterrupted = false;
    return isOver;
  }

  #throwFailure(): void {
    if (this.#end?.error !== undefined) throw this.#end.error;
    this.#retry?.();
    const failure = this.#failures.shift();
    this.#retry = failure?.retry;
    if (failure !== undefined) throw failure.error;
  }
}
