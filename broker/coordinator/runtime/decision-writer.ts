/**
 * Writes a coordinator's decisions to its log. All decisions of one event-loop tick share a batch
 * where they fit, and an atomic decision is never split, so a replay sees all of it or none.
 * Callbacks run in decision order.
 *
 * After a failure, nothing more is appended or reported as committed. The coordinator must be
 * reloaded, because some of the failed records may be in the log anyway.
 */

import { asMaybeWritten, HighwaterError } from '../../../proto/model/errors.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { copyUnpooled } from '../../../proto/model/primitives/buffer-retention.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { batchHeaderBytes } from '../../../proto/records/batch-layout.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { defaultLogLimits } from '../../storage/log-config.ts';
import type { AppendBlocker, CoordinatorLog } from './coordinator-log.ts';
import type { StateMachine, StoredRecord } from './state-machine.ts';

/** Called once. No error means that this decision and all earlier ones are committed. */
export type CommitCallback = (error: HighwaterError | undefined) => void;

export interface DecisionWriterOptions {
  readonly log: CoordinatorLog;
  readonly clock: Clock;
  /** The wall-clock time to store: see `ClusterTime.agreed`. */
  readonly agreedTime: () => number;
  /** The uncommitted size above which `isBusy` is true. */
  readonly busyBytes?: number | undefined;
}

/** Records that are appended atomically. */
interface Chunk {
  readonly records: readonly StoredRecord[];
  readonly bytes: number;
}

/** A decision as it will be stored, or the reason why it cannot be. */
export type EncodedDecision = readonly Chunk[] | HighwaterError;

interface Entry extends Chunk {
  /** Set for a decision that cannot be stored. */
  readonly refusal?: HighwaterError;
  readonly done: CommitCallback;
}

/** Upper bound on a record's size beyond its key and value. */
const recordOverhead = 64;
/**
 * The uncommitted size above which requests fail with OVERLOADED. It leaves space for one more
 * batch within the log's limit on unflushed bytes, because a rejected append would close the
 * coordinator.
 */
const maxPendingBytes = defaultLogLimits.maxUnstoredBytesPerLog - limits.maxCoordinatorBatchBytes;
/** Roughly one rebalance of a group with 3,000 partitions. */
const defaultBusyBytes = 256 * 1024;
/** Limits the callbacks queued behind a batch that is stalled below min ISR, possibly for days. */
const maxStalledCallbacks = 10_000;
/** Independent records are written in chunks of this many. A chunk must fit in one batch. */
const maxChunkRecords = 500;

export class DecisionWriter<Change> {
  readonly #machine: StateMachine<unknown, Change>;
  readonly #log: CoordinatorLog;
  readonly #clock: Clock;
  readonly #agreedTime: () => number;
  readonly #busyBytes: number;
  readonly #onFailure: (cause: HighwaterError) => void;
  #queued: Entry[] = [];
  /** The callbacks of each appended but uncommitted batch, oldest first. */
  readonly #inFlight: CommitCallback[][] = [];
  #pendingBytes = 0;
  #failure: HighwaterError | undefined;

  constructor(
    machine: StateMachine<unknown, Change>,
    options: DecisionWriterOptions,
    onFailure: (cause: HighwaterError) => void,
  ) {
    this.#machine = machine;
    this.#log = options.log;
    this.#clock = options.clock;
    this.#agreedTime = options.agreedTime;
    this.#busyBytes = options.busyBytes ?? defaultBusyBytes;
    this.#onFailure = onFailure;
  }

  /** Whether the backlog is large enough that optional work should be deferred and combined. */
  get isBusy(): boolean {
    return this.#pendingBytes > this.#busyBytes;
  }

  /** Whether a batch is about to be appended. Its commit proves leadership as a no-op would. */
  get hasQueuedRecords(): boolean {
    return this.#queued.length > 0;
  }

  /** Throws OVERLOADED while the backlog is too large to accept another request. */
  checkCapacity(): void {
    if (this.#pendingBytes <= maxPendingBytes && this.#stalledCount < maxStalledCallbacks) return;
    const text = 'the coordinator has too many uncommitted changes; retry later';
    throw new HighwaterError('OVERLOADED', text);
  }

  /** Whether both this writer and the log can accept a change now. */
  get isWritable(): boolean {
    return this.#pendingBytes <= maxPendingBytes && this.#log.blockedBy === undefined;
  }

  /** Throws if the log would reject an append. */
  checkWritable(): void {
    const { blockedBy } = this.#log;
    if (blockedBy !== undefined) throw blockedError(blockedBy);
  }

  /**
   * Throws while earlier decisions are stalled below min ISR, which would block a read
   * indefinitely.
   */
  checkNotStalled(): void {
    if (this.#stalledCount > 0) throw blockedError('NOT_ENOUGH_REPLICAS');
  }

  /**
   * Calls back once this broker is known to be the coordinator: immediately under the lease,
   * otherwise after committing a no-op. A successor can be elected before the lease ends
   * (rule failure-detection), so a response that safety depends on needs a committed write instead.
   */
  confirmLeadership(done: CommitCallback): void {
    if (this.#log.isLeaseHeld) done(this.#failure);
    else this.append([], done);
  }

  /** Encodes a decision for `append`, and has no other effect. */
  encode(records: readonly Change[]): EncodedDecision {
    try {
      return records.length === 0 ? [] : this.#split(records).map((part) => this.#toChunk(part));
    } catch (caught) {
      return HighwaterError.from(caught);
    }
  }

  /** Appends one decision. With no records, waits for earlier decisions and confirms leadership. */
  append(decided: EncodedDecision, done: CommitCallback): void {
    if (this.#failure !== undefined) {
      done(this.#failure);
      return;
    }
    if (decided instanceof HighwaterError) {
      this.#enqueue({ records: [], bytes: 0, refusal: decided, done });
      return;
    }
    const needsProof = decided.length === 0 && !this.#log.isLeaseHeld;
    const blockedBy = needsProof ? this.#log.blockedBy : undefined;
    if (blockedBy !== undefined) {
      done(blockedError(blockedBy));
      return;
    }
    const chunks = needsProof ? [this.#toChunk([this.#machine.noOp])] : decided;
    const last = this.#inFlight.at(-1);
    if (chunks.length === 0 && this.#queued.length === 0) {
      if (last === undefined) done(undefined);
      else last.push(done);
      return;
    }
    for (const chunk of chunks.slice(0, -1)) this.#enqueue({ ...chunk, done: () => undefined });
    this.#enqueue({ records: [], bytes: 0, ...chunks.at(-1), done });
  }

  /** Appends a record that is already encoded. */
  appendStored(record: StoredRecord): void {
    this.append([{ records: [record], bytes: recordSize(record) }], () => undefined);
  }

  /** Fails all uncommitted decisions. The next leader may still commit those already appended. */
  close(error: HighwaterError): void {
    if (this.#failure !== undefined) return;
    this.#failure = error;
    const [appended, queued] = [this.#inFlight.splice(0).flat(), this.#queued.splice(0)];
    const maybeWritten = asMaybeWritten(error);
    for (const done of appended) done(maybeWritten);
    for (const { done } of queued) done(error);
  }

  /** The number of callbacks waiting for the last batch while the ISR is too small to commit it. */
  get #stalledCount(): number {
    const waiting = this.#inFlight.at(-1)?.length ?? 0;
    return waiting > 0 && this.#log.blockedBy === 'NOT_ENOUGH_REPLICAS' ? waiting : 0;
  }

  #split(records: readonly Change[]): readonly (readonly Change[])[] {
    if (
      records.length <= maxChunkRecords ||
      !records.every((record) => this.#machine.isIndependent(record))
    )
      return [records];
    const chunks: (readonly Change[])[] = [];
    for (let at = 0; at < records.length; at += maxChunkRecords)
      chunks.push(records.slice(at, at + maxChunkRecords));
    return chunks;
  }

  #toChunk(changes: readonly Change[]): Chunk {
    const records = changes.map((record) => this.#machine.encode(record));
    const bytes = batchHeaderBytes + records.reduce((sum, record) => sum + recordSize(record), 0);
    if (bytes <= limits.maxCoordinatorBatchBytes) return { records, bytes };
    throw new HighwaterError(
      'RECORD_TOO_LARGE',
      `the change cannot be stored: it has ${bytes} bytes; expected at most ${limits.maxCoordinatorBatchBytes}`,
    );
  }

  /** Queued bytes count towards the backlog, because one tick can bring any number of decisions. */
  #enqueue(entry: Entry): void {
    if (this.#queued.length === 0) this.#clock.soon(() => this.#flush());
    this.#pendingBytes += entry.bytes;
    this.#queued.push(entry);
  }

  #flush(): void {
    const entries = this.#queued;
    this.#queued = [];
    let builder = new BatchBuilder({ maxBytes: limits.maxCoordinatorBatchBytes });
    let callbacks: CommitCallback[] = [];
    for (const [at, { records, bytes, refusal, done }] of entries.entries()) {
      this.#pendingBytes -= bytes;
      if (builder.recordCount > 0 && builder.byteLength + bytes > limits.maxCoordinatorBatchBytes) {
        this.#send(builder, callbacks);
        builder = new BatchBuilder({ maxBytes: limits.maxCoordinatorBatchBytes });
        callbacks = [];
      }
      callbacks.push(done);
      if (refusal !== undefined) {
        // Later decisions build on this one, so they fail too.
        const failed = [...callbacks, ...entries.slice(at + 1).map((entry) => entry.done)];
        if (this.#trackBatch(failed)) this.#fail(refusal);
        return;
      }
      for (const { key, value } of records) {
        const fits = builder.append(this.#agreedTime(), key, value);
        invariant(fits, 'the size of a chunk is an upper bound');
      }
    }
    this.#send(builder, callbacks);
  }

  /**
   * Fails the callbacks and returns false if an earlier batch of this flush failed synchronously.
   */
  #trackBatch(callbacks: CommitCallback[]): boolean {
    if (this.#failure === undefined) this.#inFlight.push(callbacks);
    else for (const done of callbacks) done(this.#failure);
    return this.#failure === undefined;
  }

  #send(builder: BatchBuilder, callbacks: CommitCallback[]): void {
    if (!this.#trackBatch(callbacks)) return;
    // Copy, because the tail cache does not account for the builder's spare capacity.
    const batch = copyUnpooled(builder.seal());
    this.#pendingBytes += batch.length;
    this.#log.append(batch, (failure) => {
      this.#pendingBytes -= batch.length;
      if (failure !== undefined) this.#fail(new HighwaterError(failure, 'an append failed'));
      else if (this.#failure === undefined) this.#onBatchCommitted();
    });
  }

  /** Batches are acknowledged in the order in which they were appended. */
  #onBatchCommitted(): void {
    for (const done of this.#inFlight.shift() ?? []) done(undefined);
  }

  #fail(cause: HighwaterError): void {
    const { code } = cause;
    if (this.#failure !== undefined) return;
    this.close(
      new HighwaterError(
        'NOT_COORDINATOR',
        `the coordinator failed to write to its log (${code}); the change may still be applied`,
        {
          outcome: 'maybe-written',
          details: { cause: code },
        },
      ),
    );
    this.#onFailure(cause);
  }
}

const blockedMessages: Readonly<Record<AppendBlocker, string>> = {
  NOT_ENOUGH_REPLICAS: 'the coordinator log has too few in-sync replicas',
  DISK_FULL: 'the disk that holds the coordinator log is full',
  OVERLOADED: 'the coordinator log is waiting for the disk to catch up; retry later',
};

function blockedError(blockedBy: AppendBlocker): HighwaterError {
  return new HighwaterError(blockedBy, blockedMessages[blockedBy]);
}

function recordSize({ key, value }: StoredRecord): number {
  return key.length + (value?.length ?? 0) + recordOverhead;
}
