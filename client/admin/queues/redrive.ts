/**
 * Retries and cancels dead jobs. A retry copies the letter back to its partition, with headers that make
 * other queues skip it. Each transaction commits some copies together with the record of which letters
 * are settled, so an interrupted call can be repeated without creating duplicates.
 */
import { toRedriveHeaders } from '../../../proto/model/coordination/delivery.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { TopicPartition } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { formatPartition } from '../../metadata/cluster-view.ts';
import { Producer } from '../../producer/producer.ts';
import { estimateRecordBytes, type ProducerRecord } from '../../records/producer-record.ts';
import type { ReadRecord } from '../../records/read-record.ts';
import {
  invalidRequest,
  rejectUnknownOptions,
  validateCount,
  validateOptions,
} from '../../validation.ts';
import {
  type DeadJobs,
  type LetterPartition,
  letterFact,
  letterIdentity,
  letterKey,
  loadLetterPartitions,
  readLetters,
} from './dead-jobs.ts';
import { formatJobId, type JobLocation, type JobRef } from './job-id.ts';

/** Options for {@link QueueAdmin.redriveQueue}. */
export interface RedriveOptions {
  /**
   * The most dead letters to send back.
   * @defaultValue all that exist when the call begins
   */
  readonly limit?: number | undefined;
  /**
   * Counts the dead letters without sending them.
   * @defaultValue false
   */
  readonly dryRun?: boolean;
}

/** The result of {@link QueueAdmin.redriveQueue}. */
export interface RedriveResult {
  /** Dead letters that became jobs again. */
  readonly redriven: number;
  /** Records from elsewhere, duplicates, and dead letters that were too large to keep their origin or content. */
  readonly skipped: number;
}

const maxChunkBytes = 1024 * 1024;
/** A failover repeats only the last write of dead letters, so a duplicate is near its original. */
const duplicateWindow = { letters: 5_000, bytes: 4 * 1024 * 1024 };

export function redrive(dead: DeadJobs, selection: RedriveOptions): Promise<RedriveResult> {
  const { limit, dryRun } = validateOptions(selection, 'redrive');
  rejectUnknownOptions(selection, { limit, dryRun }, 'redrive');
  const max = limit === undefined ? Number.POSITIVE_INFINITY : validateCount(limit, 1, 'limit');
  const { name, settings } = dead.queue;
  if (settings.topics.length === 0)
    throw invalidRequest(
      `queue "${name}" lists no topics; add those that a redrive may write to its queue.topics setting`,
    );
  if (dryRun === true) return new Redrive(dead, undefined).retryAll(max);
  return withRedrive(dead, (task) => task.retryAll(max));
}

/** Retries or cancels one dead job. A retry resolves to the position of the copy. */
export function settleDeadJob(
  dead: DeadJobs,
  job: JobLocation,
  isRetry: boolean,
): Promise<JobRef | undefined> {
  return withRedrive(dead, (task) => task.settleOne(job, isRetry));
}

async function withRedrive<Result>(
  dead: DeadJobs,
  use: (task: Redrive) => Promise<Result>,
): Promise<Result> {
  const options = {
    transactionalId: dead.group,
    deliveryTimeoutMs: dead.timeoutMs,
    // If this client dies, its open transaction holds up the queue for this long.
    transactionTimeoutMs: Math.min(Math.max(Math.ceil(dead.timeoutMs), 1_000), 60_000),
  };
  const producer = new Producer(dead.context, options, () => undefined);
  try {
    // An empty transaction fences any other redrive, so the positions cannot change once read.
    await producer.runTransaction(() => undefined);
    return await use(new Redrive(dead, producer));
  } finally {
    await producer.close();
  }
}

class Redrive {
  readonly #dead: DeadJobs;
  /** Undefined in a dry run. */
  readonly #producer: Producer | undefined;
  /** Whoever can write dead letters can forge their origin, so only these partitions are written. */
  readonly #origins: ReadonlyMap<string, TopicPartition>;
  /** The identities of the letters that were settled last. */
  readonly #recent = new Set<string>();
  readonly #result = { redriven: 0, skipped: 0 };

  constructor(dead: DeadJobs, producer: Producer | undefined) {
    this.#dead = dead;
    this.#producer = producer;
    // Any worker can start the queue in a topic that it may only read, so progress there is not enough.
    const { partitions, settings } = dead.queue;
    const listed = partitions.filter(({ topic }) => settings.topics.includes(topic));
    this.#origins = new Map(listed.map((ref) => [formatPartition(ref), ref]));
  }

  async retryAll(limit: number): Promise<RedriveResult> {
    for (const partition of await loadLetterPartitions(this.#dead, { allowUnstable: false }))
      if (this.#result.redriven < limit) await this.#retryPartition(partition, limit);
    return this.#result;
  }

  async settleOne(at: JobLocation, isRetry: boolean): Promise<JobRef | undefined> {
    const subject = `dead job ${formatJobId({ ...at, offset: BigInt(at.offset) })} of queue "${this.#dead.queue.name}"`;
    const partition = (await loadLetterPartitions(this.#dead, { allowUnstable: false })).find(
      (each) => formatPartition(each) === formatPartition(at),
    );
    if (partition?.settled.has(at.offset))
      throw new HighwaterError(
        'RECORD_FINISHED',
        `${subject} was already retried, cancelled or deleted`,
      );
    const letter = partition && (await this.#find(partition, at.offset));
    if (partition === undefined || letter === undefined)
      throw new HighwaterError('OFFSET_OUT_OF_RANGE', `${subject} does not exist`);
    const job = isRetry ? this.#toJob(letter) : undefined;
    if (isRetry && job === undefined)
      throw invalidRequest(
        `${subject} cannot be retried: its letter has no content, or its topic is not in queue.topics`,
      );
    if (!partition.settled.add(at.offset))
      throw invalidRequest(
        `cannot change ${subject}: too many jobs of its partition were retried or cancelled out of order; redrive or cancel the oldest first`,
      );
    this.#remember(letter);
    await this.#settleDuplicates(partition, at.offset);
    return this.#commit(partition, job === undefined ? [] : [job]);
  }

  async #find(partition: LetterPartition, at: number): Promise<ReadRecord | undefined> {
    const end = Math.min(partition.end, at + 1);
    for await (const letter of readLetters(this.#dead, { ...partition, end }, at))
      if (letterFact(letter, 'group') === this.#dead.queue.name) return letter;
    return undefined;
  }

  async #retryPartition(partition: LetterPartition, limit: number): Promise<void> {
    const { settled } = partition;
    const start = settled.position;
    const jobs: ProducerRecord[] = [];
    let bytes = 0;
    for await (const letter of readLetters(this.#dead, partition)) {
      if (bytes >= maxChunkBytes) {
        await this.#commit(partition, jobs.splice(0));
        bytes = 0;
      }
      settled.addBelow(Number(letter.offset) + 1);
      bytes += estimateRecordBytes(letter);
      const job = this.#recent.has(letterIdentity(letter)) ? undefined : this.#toJob(letter);
      this.#result[job === undefined ? 'skipped' : 'redriven']++;
      if (job === undefined) continue;
      jobs.push(job);
      this.#remember(letter);
      if (this.#result.redriven >= limit) break;
    }
    if (settled.position === start) return;
    await this.#settleDuplicates(partition, settled.position);
    await this.#commit(partition, jobs);
  }

  #remember(letter: ReadRecord): void {
    const [oldest = ''] = this.#recent.add(letterIdentity(letter));
    if (this.#recent.size > duplicateWindow.letters) this.#recent.delete(oldest);
  }

  /** Settles later duplicates of the recent letters, which the next call could not recognize. */
  async #settleDuplicates(partition: LetterPartition, from: number): Promise<void> {
    const end = Math.min(partition.end, from + duplicateWindow.letters);
    let bytes = 0;
    for await (const letter of readLetters(this.#dead, { ...partition, end }, from)) {
      if (this.#recent.has(letterIdentity(letter))) partition.settled.add(Number(letter.offset));
      bytes += estimateRecordBytes(letter);
      if (bytes >= duplicateWindow.bytes) break;
    }
  }

  #toJob(letter: ReadRecord): ProducerRecord | undefined {
    const fact = (name: string) => letterFact(letter, name);
    const origin = this.#origins.get(`${fact('topic')}/${fact('partition')}`);
    if (origin === undefined || fact('group') !== this.#dead.queue.name) return undefined;
    // This letter only points to a job that was not copied.
    if (fact('omitted') !== '') return undefined;
    return {
      topic: origin.topic,
      partition: origin.partition,
      key: letterKey(letter),
      value: letter.value,
      headers: toRedriveHeaders(letter.headers),
    };
  }

  /** Resolves to the position of the first copy. */
  async #commit(
    { topicId, topic, partition, settled }: LetterPartition,
    jobs: ProducerRecord[],
  ): Promise<JobRef | undefined> {
    const { coordinator, group, timeoutMs } = this.#dead;
    const position = { offset: offset(settled.position), leaderEpoch: leaderEpoch(0) };
    const offsets = [{ topicId, topic, partition, position, metadata: settled.metadata }];
    return this.#producer?.runTransaction(async (tx) => {
      const [range] = (await tx.sendBatch(jobs)).ranges;
      tx.stage({
        async send(transaction) {
          const [error] = await coordinator.commit(
            { group, memberId: '', generation: 0, offsets, transaction },
            timeoutMs,
          );
          if (error !== undefined) throw error;
        },
      });
      return range && { ...range, offset: range.baseOffset };
    });
  }
}
