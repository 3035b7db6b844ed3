/** Lists a queue's jobs one page at a time, by topic, partition and offset. */
import {
  type ListJobsResponse,
  queueService,
} from '../../../proto/generated/highwater/v1/queue.ts';
import { jobPageLimits, listedContent } from '../../../proto/model/coordination/delivery.ts';
import { partitionNumber, type TopicPartition } from '../../../proto/model/ids.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import type { RequestOptions } from '../../context/admin-calls.ts';
import type { ClientContext } from '../../context/client-context.ts';
import { withJson } from '../../json.ts';
import { estimateRecordBytes } from '../../records/producer-record.ts';
import type { ReadRecord } from '../../records/read-record.ts';
import {
  invalidRequest,
  rejectUnknownOptions,
  validateChoice,
  validateCount,
  validateOptions,
} from '../../validation.ts';
import {
  type DeadJobs,
  type DescribedQueue,
  letterFact,
  letterIdentity,
  letterKey,
  letterOrigin,
  loadLetterPartitions,
  readLetters,
  withDeadJobs,
} from './dead-jobs.ts';
import { formatJobId, type JobLocation, type JobRef, locateJob } from './job-id.ts';

/** The states in which jobs can be listed. */
export type JobState = 'waiting' | 'running' | 'delayed' | 'dead';

/** Selects the jobs for {@link QueueAdmin.listJobs}. */
export interface JobQuery {
  /**
   * Which jobs to list. Waiting ones need a worker, or are behind another job with their key. Delayed
   * ones wait for their delivery time or for a retry.
   */
  readonly state: JobState;
  /**
   * The most jobs in the page, up to 1,000.
   * @defaultValue 100
   */
  readonly limit?: number | undefined;
  /** The job ID at which to start, normally the `next` of the previous page. */
  readonly from?: string | undefined;
}

/** A listed job. */
export interface JobInfo extends JobRef {
  /** The job's position, as `TOPIC/PARTITION@OFFSET`. */
  readonly id: string;
  /** Deliveries so far, including a running one. */
  readonly attempts: number;
  /** The first 64 KiB of the key. */
  readonly key: Buffer | null;
  /** The first 64 KiB of the value. */
  readonly value: Buffer | null;
  /** Whether the key or value is incomplete. */
  readonly isTruncated: boolean;
  /** The timestamp of an unfinished job's record, in epoch milliseconds. */
  readonly addedAt?: number | undefined;
  /** The member ID of a running job's worker. */
  readonly worker?: string | undefined;
  /** True if that worker prefetched the job, and has not reported yet that it started. It reports every few seconds. */
  readonly isPrefetched?: boolean | undefined;
  /** When a delayed job is due, in epoch milliseconds. */
  readonly dueAt?: number | undefined;
  /** When a dead job's letter was written, in epoch milliseconds. */
  readonly diedAt?: number | undefined;
  /** The ID that a dead job had while it ran. */
  readonly origin?: string | undefined;
  /** Why a dead job's last attempt failed. */
  readonly error?: string | undefined;
  /** The stack of that error, if the worker sent one. */
  readonly stack?: string | undefined;
}

/** The result of {@link QueueAdmin.listJobs}. */
export interface JobPage {
  /** The jobs, by topic, partition and offset. */
  readonly jobs: readonly JobInfo[];
  /** The `from` of the next page, or undefined after the last. A short or empty page can have one too. */
  readonly next: string | undefined;
}

interface CountedQueue extends DescribedQueue {
  readonly partitions: readonly (TopicPartition &
    Readonly<Record<'ready' | 'inFlight' | 'delayed', number | undefined>>)[];
}

export const jobStates: readonly JobState[] = ['waiting', 'running', 'delayed', 'dead'];

export async function listJobs(
  context: ClientContext,
  queue: CountedQueue,
  query: JobQuery,
  options: RequestOptions,
): Promise<JobPage> {
  const { state, limit = 100, from } = validateOptions(query, 'listJobs');
  rejectUnknownOptions(query, { state, limit, from }, 'listJobs');
  validateChoice(state, jobStates, 'state');
  if (validateCount(limit, 1, 'limit') > jobPageLimits.maxJobs)
    throw invalidRequest(
      `limit ${limit}: expected at most ${jobPageLimits.maxJobs}; ask for further pages instead`,
    );
  const page = new PageBuilder(limit, from === undefined ? undefined : locateJob(from, 'from'));
  if (state === 'dead')
    return withDeadJobs(context, queue, options, (dead) => listDead(dead, page));
  // A delayed job counts as ready until the leader has examined it.
  const candidates = queue.partitions.filter(({ ready, inFlight, delayed }) =>
    state === 'running' ? inFlight !== 0 : ready !== 0 || (state === 'delayed' && delayed !== 0),
  );
  for (const [{ topic, partition }, start] of page.remaining(candidates)) {
    const at = (position: number) => ({ topic, partition, offset: BigInt(position) });
    if (page.room === 0) return page.finish(at(start));
    const { jobs, nextOffset }: ListJobsResponse = await context.calls.call(
      queueService.listJobs,
      {
        name: queue.name,
        topic,
        partition: partitionNumber(partition),
        offset: start,
        state,
        limit: page.room,
      },
      options,
    );
    for (const { key = null, value = null, memberId, dueMs, timestamp, ...job } of jobs) {
      page.spend((key?.length ?? 0) + (value?.length ?? 0));
      page.add({
        ...job,
        ...at(job.offset),
        key,
        value,
        addedAt: timestamp,
        worker: memberId,
        dueAt: dueMs,
      });
    }
    if (nextOffset !== undefined) return page.finish(at(nextOffset));
  }
  return page.finish();
}

async function listDead(dead: DeadJobs, page: PageBuilder): Promise<JobPage> {
  const listed = new Set<string>();
  // A redrive that has crashed must not hold up the list until its transaction times out.
  const partitions = await loadLetterPartitions(dead, { allowUnstable: true });
  for (const [partition, start] of page.remaining(partitions))
    for await (const letter of readLetters(dead, partition, start)) {
      if (page.room === 0) return page.finish(letter);
      page.spend(estimateRecordBytes(letter));
      const identity = letterIdentity(letter);
      if (letterFact(letter, 'group') !== dead.queue.name || listed.has(identity)) continue;
      listed.add(identity);
      page.add(describeLetter(letter));
    }
  return page.finish();
}

function describeLetter(letter: ReadRecord): Omit<JobInfo, 'id'> {
  const { key = null, value = null, isTruncated } = listedContent(letterKey(letter), letter.value);
  return {
    topic: letter.topic,
    partition: letter.partition,
    offset: letter.offset,
    attempts: Number(letterFact(letter, 'attempts')) || 0,
    key,
    value,
    isTruncated: isTruncated || letterFact(letter, 'omitted') !== '',
    diedAt: letter.timestamp,
    origin: letterOrigin(letter),
    error: letterFact(letter, 'error'),
    stack: letterFact(letter, 'stack') || undefined,
  };
}

/** Collects jobs until it has enough, or enough bytes were read to find them. */
class PageBuilder {
  readonly #limit: number;
  readonly #from: JobLocation | undefined;
  readonly #jobs: JobInfo[] = [];
  #bytes = 0;

  constructor(limit: number, from: JobLocation | undefined) {
    this.#limit = limit;
    this.#from = from;
  }

  get room(): number {
    return this.#bytes >= jobPageLimits.maxBytes ? 0 : this.#limit - this.#jobs.length;
  }

  /** Yields the partitions that earlier pages have not finished, each with the offset to start at. */
  *remaining<Partition extends TopicPartition>(
    all: readonly Partition[],
  ): Generator<[Partition, Offset]> {
    const from = this.#from;
    for (const partition of all.toSorted(comparePartitions)) {
      if (from === undefined || comparePartitions(partition, from) > 0)
        yield [partition, offset(0)];
      else if (comparePartitions(partition, from) === 0) yield [partition, from.offset];
    }
  }

  spend(bytes: number): void {
    this.#bytes += bytes;
  }

  add(job: Omit<JobInfo, 'id'>): void {
    this.#jobs.push(withJson({ id: formatJobId(job), ...job }));
  }

  finish(next?: JobRef): JobPage {
    return { jobs: this.#jobs, next: next && formatJobId(next) };
  }
}

function comparePartitions(a: TopicPartition, b: TopicPartition): number {
  return a.topic.localeCompare(b.topic) || a.partition - b.partition;
}
