/** The public API of a queue worker: handlers, iteration and shutdown. */

import { HighwaterError } from '../../proto/model/errors.ts';
import type { Duration } from '../../proto/model/settings/units.ts';
import { abortError, listenForAbort } from '../../proto/runtime/abort.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { CloseDeadline, type CloseOptions } from '../closing.ts';
import type { ClientContext } from '../context/client-context.ts';
import { isRetriable, rethrowAtCaller } from '../errors.ts';
import { callHandler, closeWithoutDeadlock } from '../handler-scope.ts';
import { EventLoopGuard } from '../reader/event-loop-guard.ts';
import type { ReadRecord } from '../records/read-record.ts';
import { decodeRecord, Topic, topicNameOf } from '../typed/topic.ts';
import {
  formatValue,
  invalidRequest,
  rejectUnknownOptions,
  validateCount,
  validateList,
  validateOptions,
  withDurations,
} from '../validation.ts';
import { interruptible } from '../waiting.ts';
import type { Verdict } from './acknowledger.ts';
import type { Acquisition } from './acquisition.ts';
import { Prefetch } from './core/prefetch.ts';
import { HandlerWatchdog } from './handler-watchdog.ts';
import { HeldRecords } from './held-records.ts';
import { causeOf, createJob, type Job, wasStaged } from './job.ts';
import { runMembership } from './queue-membership.ts';
import { Receiver } from './receiver.ts';
import { WorkStreams } from './work-streams.ts';
import { describeJob, type WorkerContext } from './worker-context.ts';

/** Options for {@link Client.queue}. */
export interface QueueWorkerOptions<T extends string | Topic = string> {
  /**
   * How to decode each of the queue's topics: a result of {@link defineTopic}, or a name for raw
   * records. A job that does not match its definition is rejected. A job from a topic that is not
   * listed is returned to the queue, and ends the worker with `INVALID_CONFIG`.
   * @defaultValue all jobs are raw records
   */
  readonly topics?: readonly T[];
  /**
   * A fixed number of jobs to hold in reserve, capped at 10,000 and 16 MiB. They are kept from other
   * workers however long they wait, and 0 turns prefetching off. Without it, the worker prefetches
   * short jobs unless the queue has a rate limit, and gives back those that wait for 250 ms.
   * @defaultValue adaptive
   */
  readonly prefetch?: number;
  /**
   * How long a job may stay unsettled, in milliseconds. Then its signal aborts, the attempt fails,
   * and the next job starts even if the handler has not ended.
   * @defaultValue 1800000 (30 minutes)
   */
  readonly jobTimeoutMs?: Duration;
  /**
   * How long {@link QueueWorker.close} waits for jobs in progress.
   * @defaultValue 20000
   */
  readonly closeTimeoutMs?: Duration;
  /** Closes the worker. Its run or loop then fails with `CANCELLED`. */
  readonly signal?: AbortSignal;
}

/** Options for {@link QueueWorker.run}. */
export interface QueueRunOptions {
  /**
   * How many handlers may run at once, capped at 10,000.
   * @defaultValue 1
   */
  readonly concurrency?: number;
  /**
   * How many jobs may have a handler that still runs a second after `jobTimeoutMs`. One more ends the
   * run with `HANDLERS_HUNG`. May be `Infinity`.
   * @defaultValue twice `concurrency`, and at least 10
   */
  readonly maxHungJobs?: number;
}

/** Handles one job. A returned promise is awaited. `signal` is the job's own. */
export type JobHandler<Item = ReadRecord> = (job: Job<Item>, signal: AbortSignal) => unknown;

const maxJobs = 10_000;
/** How long closing waits for the coordinator after the jobs are done. Its connection is open. */
const leaveGraceMs = 3_000;

/**
 * Receives the jobs of a queue and renews their locks. Created by {@link Client.queue}.
 *
 * Either call {@link run} or iterate it, once. Delivery is at least once.
 */
export class QueueWorker<Item = ReadRecord> implements AsyncIterable<Job<Item>>, AsyncDisposable {
  readonly #context: WorkerContext;
  readonly #topics: ReadonlyMap<string, string | Topic> | undefined;
  readonly #jobTimeoutMs: number;
  readonly #signal: AbortSignal | undefined;
  readonly #onClosed: () => void;
  readonly #prefetch: Prefetch;
  readonly #held: HeldRecords;
  readonly #receiver: Receiver;
  readonly #guard: EventLoopGuard;
  readonly #leaving = new AbortController();
  readonly #closed = new AbortController();
  /** Aborts when the worker stops trying to tell the coordinator that it has left. */
  readonly #left = new AbortController();
  #membership: Promise<void> | undefined;
  #handlers: Promise<unknown> | undefined;
  readonly #closeDeadline: CloseDeadline;
  #closing: Promise<void> | undefined;
  #failure: { readonly error: unknown } | undefined;

  /** @internal */
  constructor(
    context: ClientContext,
    queue: string,
    options: QueueWorkerOptions<string | Topic>,
    onClosed: () => void,
  ) {
    const settings = workerSettings(queue, options);
    this.#context = {
      ...context,
      queue,
      memberId: context.runtime.random.uuid(),
      signal: this.#closed.signal,
      fail: (error) => this.#fail(error),
    };
    this.#topics = settings.topics;
    this.#jobTimeoutMs = settings.jobTimeoutMs;
    this.#signal = options.signal;
    this.#onClosed = onClosed;
    this.#closeDeadline = new CloseDeadline(context.runtime.clock, settings.closeTimeoutMs);
    const prefetch = new Prefetch(settings.prefetch);
    const streams = new WorkStreams(this.#context);
    this.#prefetch = prefetch;
    this.#held = new HeldRecords(this.#context, { ...settings, streams, prefetch }, () =>
      this.#receiver.receiveSoon(),
    );
    this.#receiver = new Receiver(this.#context, this.#held, streams, prefetch);
    this.#guard = new EventLoopGuard(context.runtime.clock);
    if (this.#signal?.aborted === true) this.#onAbort();
    else if (this.#signal !== undefined) listenForAbort(this.#signal, this.#onAbort);
  }

  /** This worker's ID, as shown by `highwater queue describe --workers`. */
  get memberId(): string {
    return this.#context.memberId;
  }

  /**
   * Calls `handler` for every job, and resolves when the worker has closed. Unless the handler
   * settles the job itself, returning acknowledges it and throwing retries it. Throwing a
   * {@link NonRetriableError} rejects it.
   *
   * @throws `UNKNOWN_QUEUE`, `PERMISSION_DENIED` or another error that stops the worker from
   * receiving, or `HANDLERS_HUNG`. A handler's error never ends the run.
   */
  async run(handler: JobHandler<Item>, options: QueueRunOptions = {}): Promise<void> {
    if (typeof handler !== 'function')
      throw invalidRequest(`run ${formatValue(handler)}: expected a function that handles one job`);
    const { concurrency: length, maxHungJobs } = runSettings(options);
    this.#start();
    this.#prefetch.setConcurrency(length);
    const watchdog = new HandlerWatchdog(
      this.#context,
      { jobTimeoutMs: this.#jobTimeoutMs, maxHungJobs },
      (acquisition) => this.#held.timeOut(acquisition),
    );
    listenForAbort(this.#closed.signal, () => watchdog.close());
    this.#handlers = Promise.all(
      Array.from({ length }, async () => {
        for await (const acquisition of this.#acquisitions())
          await watchdog.watch(acquisition, this.#handle(acquisition, handler));
      }),
    );
    await new Promise<void>((resolve) => listenForAbort(this.#leaving.signal, resolve));
    await this.#finish();
  }

  /**
   * Iterates the jobs, which you must settle yourself, in any order. Leaving the loop retries those
   * that are still unsettled, and closes the worker.
   */
  [Symbol.asyncIterator](): AsyncIterator<Job<Item>> {
    this.#start();
    return interruptible(this.#jobs(), () => {
      this.#held.releaseTaken('the loop ended before the job was settled');
      return this.close();
    });
  }

  /**
   * Takes no more jobs, waits for those in progress, and leaves the queue. Jobs that were not started
   * go back without losing an attempt. After `closeTimeoutMs`, the remaining jobs are aborted and
   * retried. Awaited inside a handler, it only starts the close, which ends after that handler. In a
   * loop, settle your jobs first.
   */
  close(options: CloseOptions = {}): Promise<void> {
    this.#closeDeadline.limit(options);
    return closeWithoutDeadlock(
      this.#context.runtime.clock,
      (owner) => owner === this,
      () => (this.#closing ??= this.#close()),
    );
  }

  /** Calls {@link close}, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #start(): void {
    if (this.#failure !== undefined) rethrowAtCaller(this.#failure.error);
    if (this.#closing !== undefined) throw new HighwaterError('CLOSED', 'the worker is closed');
    if (this.#membership !== undefined)
      throw invalidRequest(
        'the worker is already running; call client.queue() again for another one',
      );
    this.#membership = runMembership(
      { ...this.#context, signal: this.#left.signal },
      this.#leaving.signal,
      (assigned) => this.#receiver.assign(assigned),
    );
  }

  /** Yields the records that may be started, until the worker closes. */
  async *#acquisitions(): AsyncGenerator<Acquisition> {
    const { clock } = this.#context.runtime;
    for (;;) {
      const acquisition = await this.#held.take();
      if (acquisition === undefined) return;
      for (
        let pause = this.#guard.pendingYield();
        pause !== undefined;
        pause = this.#guard.pendingYield()
      )
        await pause;
      const { topic } = acquisition.received.record;
      if (this.#topics?.has(topic) === false)
        this.#fail(
          new HighwaterError(
            'INVALID_CONFIG',
            `queue "${this.#context.queue}" delivers topic "${topic}"; add it to the worker's topics`,
          ),
        );
      if (acquisition.isExpired || this.#closing !== undefined)
        acquisition.abandon('return', 'the job was not started');
      if (!acquisition.isHeld) continue;
      const startMs = clock.now();
      yield acquisition;
      this.#prefetch.onHandled(clock.now() - startMs);
    }
  }

  async *#jobs(): AsyncGenerator<Job<Item>> {
    const { runtime, queue } = this.#context;
    for await (const acquisition of this.#acquisitions()) {
      const endSpan = runtime.tracing?.startProcess(queue, acquisition.received.record);
      try {
        const job = await this.#decode(acquisition).catch((caught: unknown) =>
          this.#onJobFailed(acquisition, caught),
        );
        if (job !== undefined) yield job;
      } finally {
        endSpan?.();
      }
    }
    await this.#finish();
  }

  async #decode(acquisition: Acquisition): Promise<Job<Item>> {
    const { record } = acquisition.received;
    const topic = this.#topics?.get(record.topic);
    const item: object = topic instanceof Topic ? await decodeRecord(topic, record) : record;
    return createJob(this.#context, item as Item & object, acquisition);
  }

  async #handle(acquisition: Acquisition, handler: JobHandler<Item>): Promise<void> {
    const { runtime, queue, counters } = this.#context;
    const { record, attempt } = acquisition.received;
    const handle = async (): Promise<void> => {
      const job = await this.#decode(acquisition);
      await callHandler(this, () => handler(job, acquisition.signal));
    };
    if (attempt > 1) counters.handlerRetries++;
    try {
      await (runtime.tracing?.process(queue, record, handle) ?? handle());
      counters.recordsHandled++;
      // A handler that swallowed the error of its transaction has not done the job.
      this.#settle(
        acquisition,
        wasStaged(acquisition)
          ? { type: 'release', reason: 'the transaction did not commit' }
          : { type: 'accept' },
      );
    } catch (caught) {
      this.#onJobFailed(acquisition, caught);
    }
  }

  #onJobFailed(acquisition: Acquisition, err: unknown): undefined {
    const { log } = this.#context;
    const { record, attempt, maxAttempts } = acquisition.received;
    const job = describeJob(this.#context, record);
    const { reason, stack } = causeOf(err);
    const message = `Attempt ${attempt} of ${maxAttempts} failed for ${job.place}: ${reason}`;
    const fields = { ...job.fields, attempt, err };
    log.debug(message, fields);
    if (attempt < maxAttempts && !isPermanent(err))
      log.warnPeriodically('HIGHWATER_JOB_FAILED', message, fields);
    else log.warnPeriodically('HIGHWATER_JOB_DEAD', `${message}. It will not be retried.`, fields);
    this.#settle(acquisition, { type: isPermanent(err) ? 'reject' : 'release', reason, stack });
  }

  /** Settles a job unless its handler has. The next job does not wait for the confirmation. */
  #settle(acquisition: Acquisition, verdict: Verdict): void {
    if (acquisition.verdict !== undefined) return;
    const { log, queue } = this.#context;
    acquisition.settle(verdict).catch((caught: unknown) => {
      const err = HighwaterError.from(caught);
      log.warnPeriodically(
        'HIGHWATER_JOB_LOST',
        `A job of queue "${queue}" may run again: ${err.message}`,
        { group: queue, err },
      );
    });
  }

  readonly #onAbort = (): void => {
    if (this.#signal !== undefined) this.#fail(abortError(this.#signal));
  };

  #fail(error: unknown): void {
    if (this.#closing === undefined) this.#failure = { error };
    void this.close();
  }

  async #finish(): Promise<void> {
    await this.close();
    if (this.#failure !== undefined) rethrowAtCaller(this.#failure.error);
  }

  async #close(): Promise<void> {
    const timeout = (ms: number) =>
      sleep(this.#context.runtime.clock, ms, this.#left.signal).catch(() => undefined);
    this.#signal?.removeEventListener('abort', this.#onAbort);
    // Leaving first lets other workers take over the partitions while this one finishes its jobs.
    this.#leaving.abort();
    this.#held.stop();
    const drained = Promise.all([this.#handlers, this.#receiver.drain()]).then(() =>
      this.#held.drain(),
    );
    if (!(await this.#closeDeadline.wait(drained)))
      this.#context.log.warnUnfinishedClose(`A worker of queue "${this.#context.queue}"`);
    this.#closed.abort();
    this.#held.close();
    this.#guard.close();
    // An unreachable coordinator must not delay the release of the jobs.
    await Promise.all([
      this.#receiver.close(),
      Promise.race([this.#membership, timeout(leaveGraceMs)]),
    ]);
    this.#left.abort();
    this.#onClosed();
  }
}

/**
 * Whether further attempts would fail too. The `retriable` flag of a HighwaterError is about
 * repeating one request, so an aborted transaction or a closed producer must not make a job dead.
 */
function isPermanent(error: unknown): boolean {
  return error instanceof HighwaterError
    ? error.code === 'SCHEMA_MISMATCH' || error.code === 'DELAY_TOO_LONG'
    : !isRetriable(error);
}

function runSettings(options: QueueRunOptions): Required<QueueRunOptions> {
  rejectUnknownOptions(
    validateOptions(options, 'run'),
    { concurrency: true, maxHungJobs: true },
    'run',
  );
  const concurrency = Math.min(maxJobs, validateCount(options.concurrency ?? 1, 1, 'concurrency'));
  const { maxHungJobs = Math.max(10, 2 * concurrency) } = options;
  if (maxHungJobs !== Number.POSITIVE_INFINITY) validateCount(maxHungJobs, 0, 'maxHungJobs');
  return { concurrency, maxHungJobs };
}

function workerSettings(queue: string, options: QueueWorkerOptions<string | Topic>) {
  if (typeof queue !== 'string' || queue === '')
    throw invalidRequest(`queue ${formatValue(queue)}: expected the name of a queue`);
  const {
    topics,
    prefetch,
    jobTimeoutMs = 1_800_000,
    closeTimeoutMs = 20_000,
    signal,
  } = withDurations(validateOptions(options, 'queue'));
  rejectUnknownOptions(
    options,
    { topics, prefetch, jobTimeoutMs, closeTimeoutMs, signal },
    'queue',
  );
  validateList(topics ?? [], 'topics');
  return {
    topics: topics && new Map(topics.map((topic) => [topicNameOf(topic), topic])),
    prefetch:
      prefetch === undefined
        ? undefined
        : Math.min(maxJobs, validateCount(prefetch, 0, 'prefetch')),
    jobTimeoutMs: validateCount(jobTimeoutMs, 1, 'jobTimeoutMs'),
    closeTimeoutMs: validateCount(closeTimeoutMs, 0, 'closeTimeoutMs'),
  };
}
