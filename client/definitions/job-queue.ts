/** The two sides of a defined queue: adding jobs through a producer, and running them on a worker. */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Duration, Time } from '../../proto/model/settings/units.ts';
import type { RecordHeaders } from '../../proto/records/record-writer.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { CloseOptions } from '../closing.ts';
import type { SentBatch } from '../producer/batch-waiters.ts';
import type { Producer } from '../producer/producer.ts';
import type { SendBatchOptions } from '../producer/producer-options.ts';
import type { Receipt } from '../producer/receipt.ts';
import { type Job, toDelayMs } from '../queue/job.ts';
import type { JobHandler, QueueRunOptions, QueueWorker } from '../queue/queue-worker.ts';
import type { InputOf } from '../typed/codecs.ts';
import type { RecordFor, RecordOf, Topic } from '../typed/topic.ts';
import { findUnknownOption, invalidRequest, validateList, validateOptions } from '../validation.ts';
import type { Queue } from './queue.ts';

/** The key, delay and headers of a job. The key is required unless its format accepts null. */
export type JobOptions<T extends Topic = Topic> = {
  /** How long the job waits, in milliseconds or as a text such as `'5m'`. */
  readonly delay?: Duration | undefined;
  /** The time until which the job waits, instead of a `delay`. */
  readonly deliverAt?: Time | undefined;
  /** The headers of the job's record. */
  readonly headers?: RecordHeaders | undefined;
} & (null extends InputOf<T['key']>
  ? { readonly key?: InputOf<T['key']> | undefined }
  : { readonly key: InputOf<T['key']> });

/** A job for {@link JobQueue.addMany}. */
export type NewJob<T extends Topic = Topic> = JobOptions<T> & {
  readonly value: InputOf<T['value']>;
};

interface JobQueueHost<Item> {
  readonly clock: Clock;
  /** The producer that all of the client's queues share. */
  producer(): Producer;
  createWorker(): QueueWorker<Item>;
}

const jobOptionNames = { key: true, delay: true, deliverAt: true, headers: true };
const addOptionNames = { ...jobOptionNames, signal: true };
const newJobNames = { value: true, ...jobOptionNames };

/**
 * Adds and runs the jobs of a defined queue. Created by {@link Client.queue}. It holds no resources
 * until it is run or iterated, so one that only adds jobs need not be closed.
 */
export class JobQueue<T extends Topic = Topic>
  implements AsyncIterable<Job<RecordOf<T>>>, AsyncDisposable
{
  readonly #queue: Queue<T>;
  readonly #host: JobQueueHost<RecordOf<T>>;
  #worker: QueueWorker<RecordOf<T>> | undefined;
  #isClosed = false;

  /** @internal */
  constructor(queue: Queue<T>, host: JobQueueHost<RecordOf<T>>) {
    this.#queue = queue;
    this.#host = host;
  }

  /**
   * Adds a job, and resolves when every in-sync replica has it. Jobs with the same key keep their order.
   * @returns The job's position, which {@link QueueAdmin.cancelJob} accepts.
   * @example
   * await hw.queue(mail).add({ to: 'ann@example.com' }, { delay: '5m', key: 'ann' });
   */
  add(
    value: InputOf<T['value']>,
    ...options: null extends InputOf<T['key']>
      ? [options?: JobOptions<T> & { readonly signal?: AbortSignal }]
      : [options: JobOptions<T> & { readonly signal?: AbortSignal }]
  ): Promise<Receipt>;
  add(value: unknown, options?: JobOptions & { readonly signal?: AbortSignal }): Promise<Receipt> {
    try {
      const { topic } = this.#queue as Queue;
      if (options === undefined) return this.#host.producer().send({ topic, value });
      const error = findUnknownOption(validateOptions(options, 'add'), addOptionNames, 'add');
      if (error !== undefined && typeof value === 'string')
        throw invalidRequest(`${error.message}; jobs have no name, so call add(value, options)`);
      if (error !== undefined) throw error;
      const { signal } = options;
      return this.#host.producer().send(this.#toRecord(value, options), signal && { signal });
    } catch (caught) {
      return Promise.reject(HighwaterError.from(caught));
    }
  }

  /**
   * Adds many jobs with one promise. If one of them does not match the schema, none is added. After any
   * other failure some may have been, unless `atomic` is set.
   */
  async addMany(
    jobs: readonly NewJob<T>[],
    options: Pick<SendBatchOptions, 'atomic' | 'signal'> = {},
  ): Promise<SentBatch> {
    validateList(jobs, 'addMany');
    const records = (jobs as readonly NewJob[]).map((job) => {
      const error = findUnknownOption(validateOptions(job, 'addMany'), newJobNames, 'addMany');
      if (error === undefined) return this.#toRecord(job.value, job);
      throw invalidRequest(`${error.message}; pass each job as { value, key, delay }`);
    });
    return this.#host.producer().sendBatch<Topic[]>(records, options);
  }

  /** Calls `handler` for every job until the queue is closed. See {@link QueueWorker.run}. */
  async run(handler: JobHandler<RecordOf<T>>, options?: QueueRunOptions): Promise<void> {
    try {
      await this.#open().run(handler, options);
    } catch (caught) {
      if (!(caught instanceof HighwaterError) || caught.code !== 'UNKNOWN_QUEUE') throw caught;
      throw new HighwaterError(caught.code, `${caught.message}; create it with ensure()`, caught);
    }
  }

  /** Iterates the jobs, which you must settle yourself, as with a {@link QueueWorker}. */
  [Symbol.asyncIterator](): AsyncIterator<Job<RecordOf<T>>> {
    return this.#open()[Symbol.asyncIterator]();
  }

  /** Ends the run or loop, as {@link QueueWorker.close} does. Jobs can still be added. */
  close(options?: CloseOptions): Promise<void> {
    this.#isClosed = true;
    return this.#worker?.close(options) ?? Promise.resolve();
  }

  /** Calls {@link close}, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #open(): QueueWorker<RecordOf<T>> {
    if (this.#isClosed) throw new HighwaterError('CLOSED', 'the worker is closed');
    this.#worker ??= this.#host.createWorker();
    return this.#worker;
  }

  #toRecord(value: unknown, { key, delay, deliverAt, headers }: JobOptions): RecordFor<Topic> {
    const { name, topic, settings } = this.#queue as Queue;
    const record = { topic, key, value, ...(headers !== undefined && { headers }) };
    if (delay !== undefined && deliverAt !== undefined)
      throw invalidRequest('a job has both delay and deliverAt; remove one of them');
    const delayMs = delay === undefined ? 0 : toDelayMs(delay, 'delay');
    const dueAt = delayMs > 0 ? this.#host.clock.wall() + delayMs : deliverAt;
    if (dueAt === undefined) return record;
    if (settings.delays === false)
      throw invalidRequest(
        `queue "${name}" has delays: false, so it would run a delayed job at once`,
      );
    return { ...record, deliverAt: dueAt };
  }
}
