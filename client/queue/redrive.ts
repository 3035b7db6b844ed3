/**
 * Copies a queue's dead letters back to their partitions. Each transaction commits a chunk of copies
 * with the position after it, so an interrupted redrive can be repeated without creating duplicates.
 */
import type { OffsetCommit } from '../../proto/generated/highwater/v1/group.ts';
import {
  deadLetterHeaderPrefix,
  deadLetterKey,
  isDeadLetterHeader,
} from '../../proto/model/delivery.ts';
import type { PartitionNumber, TopicPartition } from '../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../proto/model/offset.ts';
import type { QueueSettings } from '../../proto/model/queue-settings.ts';
import { throwIfAborted } from '../../proto/runtime/abort.ts';
import type { RequestOptions } from '../admin/admin-calls.ts';
import { resolveReset, withGroupCoordinator } from '../admin/group-admin.ts';
import type { ClientContext } from '../client-context.ts';
import {
  fetchCommittedOffsets,
  type GroupCoordinatorClient,
} from '../consumer/group-coordinator-client.ts';
import { formatPartition, type TopicView } from '../metadata/cluster-view.ts';
import { Producer } from '../producer/producer.ts';
import { estimateRecordBytes, type ProducerRecord } from '../producer/producer-record.ts';
import type { ReadRecord } from '../reader/read-record.ts';
import { Reader } from '../reader/reader.ts';
import {
  invalidRequest,
  rejectUnknownOptions,
  validateCount,
  validateOptions,
} from '../validation.ts';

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
  /** Records from elsewhere, and dead letters that were too large to keep their origin or content. */
  readonly skipped: number;
}

interface RedrivenQueue {
  readonly name: string;
  readonly settings: QueueSettings;
  readonly partitions: readonly TopicPartition[];
}

interface RedriveTask {
  readonly queue: RedrivenQueue;
  /** Holds the position in the dead-letter topic. */
  readonly group: string;
  readonly coordinator: GroupCoordinatorClient;
  /** Undefined in a dry run. */
  readonly producer: Producer | undefined;
  readonly limit: number;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

const maxChunkBytes = 1024 * 1024;

export function redrive(
  context: ClientContext,
  queue: RedrivenQueue,
  selection: RedriveOptions,
  options: RequestOptions,
): Promise<RedriveResult> {
  rejectUnknownOptions(
    validateOptions(selection, 'redrive'),
    { limit: true, dryRun: true },
    'redrive',
  );
  const limit =
    selection.limit === undefined
      ? Number.POSITIVE_INFINITY
      : validateCount(selection.limit, 1, 'limit');
  const { topics, deadLetter } = queue.settings;
  if (deadLetter === undefined)
    throw invalidRequest(
      `queue "${queue.name}" has no dead-letter topic, or you are not allowed to describe its configs`,
    );
  if (topics.length === 0)
    throw invalidRequest(
      `queue "${queue.name}" lists no topics; add those that a redrive may write to its queue.topics setting`,
    );
  const group = `${queue.name}.redrive`;
  return withGroupCoordinator(context, group, options, async (coordinator, timeoutMs, signal) => {
    const producer =
      selection.dryRun === true
        ? undefined
        : new Producer(
            context,
            { transactionalId: group, deliveryTimeoutMs: timeoutMs },
            () => undefined,
          );
    try {
      return await new Redrive(context, {
        queue,
        group,
        coordinator,
        producer,
        limit,
        timeoutMs,
        signal,
      }).run(deadLetter);
    } finally {
      await producer?.close();
    }
  });
}

class Redrive {
  readonly #context: ClientContext;
  readonly #task: RedriveTask;
  /** Whoever can write dead letters can forge their origin, so only these partitions are written. */
  readonly #origins: ReadonlyMap<string, TopicPartition>;
  readonly #result = { redriven: 0, skipped: 0 };

  constructor(context: ClientContext, task: RedriveTask) {
    this.#context = context;
    this.#task = task;
    // Any worker can start the queue in a topic that it may only read, so progress there is not enough.
    const { partitions, settings } = task.queue;
    const listed = partitions.filter(({ topic }) => settings.topics.includes(topic));
    this.#origins = new Map(listed.map((ref) => [formatPartition(ref), ref]));
  }

  async run(deadLetter: string): Promise<RedriveResult> {
    const { group, coordinator, producer, limit, timeoutMs, signal } = this.#task;
    // An empty transaction fences any other redrive, so the positions cannot change once read.
    await producer?.transaction(() => undefined);
    const committed = await fetchCommittedOffsets(coordinator, { group, generation: 0 }, []);
    // The ends are fixed first, so that a job which dies again at once is not redriven twice.
    const { topic, positions } = await resolveReset(this.#context, {
      reset: { topic: deadLetter, to: 'latest' },
      timeoutMs,
      signal,
    });
    for (const { partition, start: end } of positions) {
      const from =
        committed.find((entry) => entry.topicId === topic.topicId && entry.partition === partition)
          ?.position?.offset ?? 0;
      if (from < end.offset && this.#result.redriven < limit)
        await this.#copyRange(topic, partition, from, end.offset);
    }
    return this.#result;
  }

  async #copyRange(
    { name, topicId }: TopicView,
    partition: PartitionNumber,
    from: number,
    to: number,
  ): Promise<void> {
    const { limit, signal } = this.#task;
    const range = { from: { offset: BigInt(from) }, to: { offset: BigInt(to) } };
    const letters = new Reader(
      this.#context,
      { topic: name, partition, ...range, onOutOfRange: 'earliest', signal },
      () => undefined,
    );
    const jobs: ProducerRecord[] = [];
    let bytes = 0;
    let progress: OffsetCommit | undefined;
    for await (const letter of letters) {
      if (progress !== undefined && bytes >= maxChunkBytes) {
        await this.#commit(jobs.splice(0), progress);
        bytes = 0;
      }
      const position = {
        offset: offset(Number(letter.offset) + 1),
        leaderEpoch: leaderEpoch(letter.leaderEpoch),
      };
      progress = { topicId, topic: '', partition, position, metadata: '' };
      bytes += estimateRecordBytes(letter);
      const job = this.#toJob(letter);
      if (job !== undefined) jobs.push(job);
      this.#result[job === undefined ? 'skipped' : 'redriven']++;
      if (this.#result.redriven >= limit) break;
    }
    throwIfAborted(signal);
    if (progress !== undefined) await this.#commit(jobs, progress);
  }

  #toJob(letter: ReadRecord): ProducerRecord | undefined {
    const fact = (name: string) => letter.header(deadLetterHeaderPrefix + name)?.toString() ?? '';
    const origin = this.#origins.get(`${fact('topic')}/${fact('partition')}`);
    if (origin === undefined || fact('group') !== this.#task.queue.name) return undefined;
    // This letter only points to a job that was not copied.
    if (fact('omitted') !== '') return undefined;
    const headers = letter.headers.filter((header) => !isDeadLetterHeader(header));
    const addedKey = deadLetterKey(origin.topic, origin.partition, Number(fact('offset')));
    return {
      topic: origin.topic,
      partition: origin.partition,
      key: letter.key?.toString() === addedKey ? null : letter.key,
      value: letter.value,
      headers,
    };
  }

  async #commit(jobs: ProducerRecord[], progress: OffsetCommit): Promise<void> {
    const { producer, coordinator, group, timeoutMs } = this.#task;
    await producer?.transaction(async (tx) => {
      await tx.sendBatch(jobs);
      tx.stage({
        async send(transaction) {
          const [error] = await coordinator.commit(
            { group, memberId: '', generation: 0, offsets: [progress], transaction },
            timeoutMs,
          );
          if (error !== undefined) throw error;
        },
      });
    });
  }
}
