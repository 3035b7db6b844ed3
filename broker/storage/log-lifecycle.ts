/**
 * One log between idle and busy. An idle log is its record alone: no handle, no index, no timer. The
 * first append or read loads what it needs; the directory's checkpoints let go of it again.
 *
 * The active mark says that the files may hold more than the record. It is durable before anything
 * above the record counts as stored, so that a start need not look at logs that do not have it. Long
 * operations (checkpoint, truncation, deletion) run one at a time.
 */
import type { Offset } from '../../proto/model/offset.ts';
import { ProducerState } from './core/producer-state.ts';
import type { LogIdentity } from './load-segments.ts';
import { LoadedSegments } from './loaded-segments.ts';
import { type CheckpointWish, checkpointLog } from './log-checkpoint.ts';
import type { LogConfig } from './log-config.ts';
import type { LogContext } from './log-context.ts';
import { cutLog, restartAt } from './log-cut.ts';
import type { WaitingDeletion } from './log-deletion.ts';
import { failLog } from './log-failure.ts';
import type { LogKey } from './log-key.ts';
import { type LogRead, LogReader, type ReadRequest } from './log-reader.ts';
import type { RetentionHint } from './log-retention.ts';
import type { LogState } from './log-state.ts';
import { LogChanges } from './log-store.ts';
import { LogWriter } from './log-writer.ts';
import type { LogListener } from './partition-log.ts';
import { producerSettings, replayProducers } from './producer-replay.ts';
import type { SegmentSet } from './segment-set.ts';
import { LogTail } from './tail-cache.ts';
import { WriterHost } from './writer-host.ts';

export class LogLifecycle {
  readonly key: LogKey;
  readonly folder: string;
  readonly context: LogContext;
  readonly state: LogState;
  readonly writer: LogWriter;
  readonly tail: LogTail;
  config: LogConfig;
  listener: LogListener | undefined;
  isClosed = false;
  /** True once the log is being deleted or set aside. */
  isAbandoned = false;
  /** True while the end of the log is being cut: nothing is appended. */
  isCutting = false;
  /** How often the end was cut: the same offsets may hold other records since. */
  cuts = 0;
  /** The operation that was asked for last, if it is a deletion that has not begun. */
  waitingDeletion: WaitingDeletion | undefined;
  /** Called when the log stops being idle, so that the directory checkpoints it. */
  readonly #onBusy: (life: LogLifecycle) => void;
  #hasChanged = false;
  /** Resolves once the active mark is durable; undefined while the log is not marked. */
  #marked: Promise<void> | undefined;
  readonly #segments = new LoadedSegments(this);
  #reader: LogReader | undefined;
  #isReplaying = false;
  #operations: Promise<unknown> = Promise.resolve();

  constructor(
    context: LogContext,
    identity: LogIdentity,
    start: { readonly state: LogState; readonly config: LogConfig },
    onBusy: (life: LogLifecycle) => void,
  ) {
    this.context = context;
    this.key = identity.key;
    this.folder = identity.folder;
    this.state = start.state;
    this.config = start.config;
    this.#onBusy = onBusy;
    this.tail = new LogTail(context.tails);
    this.writer = new LogWriter(context, new WriterHost(this), start.state.logEndOffset);
  }

  get bytes(): number {
    return this.loadedSegments?.bytes ?? this.state.bytes;
  }

  get retentionHint(): RetentionHint {
    const oldest = this.loadedSegments?.oldestTimestamp;
    return { bytes: this.bytes, oldestTimestamp: oldest ?? this.state.oldestTimestamp };
  }

  /** Something is to be checkpointed: the log counts as busy until it is. */
  changed(): void {
    if (this.#hasChanged) return;
    this.#hasChanged = true;
    this.#onBusy(this);
  }

  /** The stored end has moved. */
  storedMoved(): void {
    this.changed();
    this.listener?.onStored(this.writer.stored);
  }

  /** Whether anything changed since this was asked last. */
  takeChanged(): boolean {
    const had = this.#hasChanged;
    this.#hasChanged = false;
    return had;
  }

  /** The same without an end to it. */
  get hasChanged(): boolean {
    return this.#hasChanged;
  }

  get isMarked(): boolean {
    return this.#marked !== undefined;
  }

  /** The segments if they are loaded. */
  get loadedSegments(): SegmentSet | undefined {
    return this.#segments.current;
  }

  /** The state of idempotence; undefined while it is being read from the log again. */
  producers(): ProducerState | undefined {
    const { state, context } = this;
    if (this.isCutting) return undefined;
    if (state.producers !== undefined || this.#isReplaying) return state.producers;
    const snapshot = context.store.producersAt(this.key, state.logEndOffset);
    if (snapshot?.endOffset === state.logEndOffset || this.bytes === 0) {
      state.producers = new ProducerState(producerSettings(context, this.config), snapshot);
    } else {
      this.#replayProducers();
    }
    return state.producers;
  }

  /** Loads the segments, once. */
  segments(): Promise<SegmentSet> {
    return this.#segments.get();
  }

  /** The segments for whoever only looks: the next checkpoint lets go of them again. */
  lookAt(): Promise<SegmentSet> {
    this.#onBusy(this);
    return this.segments();
  }

  /** Does the work when no loading is under way. */
  whenLoaded(work: () => void): Promise<void> {
    return this.#segments.whenLoaded(work);
  }

  /** Marks the log as active; resolves when that is durable. */
  mark(): Promise<void> {
    if (this.isAbandoned) return Promise.resolve();
    // With the record: what it says of epochs behind a lost tail must not meet other batches there.
    this.#marked ??= this.saveRecord(new LogChanges().markActive(this.key));
    return this.#marked;
  }

  /** The record as of now, in a commit that the caller may add to; durable when it resolves. */
  async saveRecord(changes = new LogChanges()): Promise<void> {
    // Its record was or will be removed: written now it would stand for whatever comes in its place.
    if (this.isAbandoned) return;
    // Also where the topic has just changed to flush=ack: what was stored before is not flushed by that.
    const isCached = this.config.flush === 'os' || this.writer.files.reliesOnPageCache;
    const record = this.state.record(isCached ? 'os' : 'ack');
    try {
      await this.context.store.commit(changes.metadata(this.key, record));
    } catch (error) {
      this.context.onFatal(error);
      throw error;
    }
  }

  async readFiles(request: ReadRequest): Promise<LogRead> {
    const segments = await this.lookAt();
    // Made for these segments: when the log was idle in between, it has others.
    if (this.#reader?.segments !== segments) {
      this.#reader?.invalidate();
      this.#reader = new LogReader(this.context, segments, this);
    }
    // What is not written is in the tail; a reader that came for it has been served from there.
    const { written } = this.writer;
    const upTo = request.upTo < written ? request.upTo : written;
    return this.#reader.read({ ...request, upTo });
  }

  /** Gives back what was read ahead: who still wants it reads it again. */
  forgetAhead(): void {
    this.#reader?.dropReadAhead();
  }

  truncateTo(to: Offset, options: { readonly keepCopy: boolean }): Promise<Offset> {
    return this.operation(() => this.#cutting(() => cutLog(this, to, options)));
  }

  resetTo(start: Offset): Promise<void> {
    return this.operation(() => this.#cutting(() => restartAt(this, start)));
  }

  checkpoint(wish: CheckpointWish): Promise<void> {
    return this.operation(() => checkpointLog(this, wish));
  }

  /** The mark is gone: nothing goes into the journal, redone for marked logs only, until it is set again. */
  unmarked(): void {
    this.#marked = undefined;
    if (this.context.rules.journalsMarked) this.writer.rest();
  }

  /** Only in the writer's exclusive work, with everything recorded: back to the record alone. */
  becomeIdle(): void {
    this.writer.rest();
    if (!this.isAbandoned) this.loadedSegments?.saveActiveIndex();
    this.#segments.replace(undefined);
    this.#reader?.invalidate();
    this.#reader = undefined;
    this.#marked = undefined;
    this.state.producers = undefined;
  }

  /** Only inside a cut, with the segments that were cut: those of a short log were opened for it. */
  goOnWith(segments: SegmentSet): void {
    this.#segments.replace(segments);
  }

  /** Only inside a cut: memory agrees with the files again. */
  resetMemory(end: Offset): void {
    this.#reader?.invalidate();
    this.cuts++;
    this.state.awaitsRepair = false;
    this.state.logEndOffset = end;
    this.tail.truncateTo(end);
    this.writer.reset(end);
    this.tail.markWritten(end);
    this.storedMoved();
  }

  /** Lets go of everything; the record says how the log was left. */
  async close(): Promise<void> {
    if (this.isClosed) return;
    this.isClosed = true;
    await this.checkpoint('idle');
    this.tail.clear();
  }

  /** For a log that is deleted or set aside: nothing is flushed any more. */
  async abandon(): Promise<void> {
    this.isClosed = true;
    this.isAbandoned = true;
    await this.operation(() =>
      this.writer.exclusive(() =>
        // A reader may just be opening it, which trims files: those of the log that comes in its place.
        this.whenLoaded(() => {
          this.writer.reset(this.state.logEndOffset);
          this.becomeIdle();
          this.tail.clear();
        }),
      ),
    );
  }

  /** Runs work when all that was asked for before is done. */
  operation<Result>(work: () => Promise<Result>): Promise<Result> {
    this.waitingDeletion = undefined;
    const run = this.#operations.then(work);
    this.#operations = run.catch(() => undefined);
    return run;
  }

  async #cutting<Result>(work: () => Promise<Result>): Promise<Result> {
    this.isCutting = true;
    try {
      return await work();
    } finally {
      this.isCutting = this.state.awaitsRepair;
    }
  }

  #replayProducers(): void {
    this.#isReplaying = true;
    const { state, context, key } = this;
    this.operation(async () => {
      // A cut that was asked for before has come in between, and more may have been appended since.
      if (state.producers !== undefined) return;
      const segments = await this.segments();
      const request = { key, segments, config: this.config, end: state.logEndOffset };
      state.producers = await replayProducers(context, request);
    })
      .catch((error: unknown) => {
        if (!this.isAbandoned) failLog(this, error, state.logEndOffset);
      })
      .finally(() => {
        this.#isReplaying = false;
      });
  }
}
