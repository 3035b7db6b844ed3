/** Reads a queue's dead jobs: the dead letters that have not been retried or cancelled. */
import {
  deadLetterHeaderPrefix,
  deadLetterKey,
  redriveGroupSuffix,
} from '../../../proto/model/coordination/delivery.ts';
import type { PartitionRef, TopicPartition } from '../../../proto/model/ids.ts';
import type { QueueSettings } from '../../../proto/model/settings/queue-settings.ts';
import { throwIfAborted } from '../../../proto/runtime/abort.ts';
import type { RequestOptions } from '../../context/admin-calls.ts';
import type { ClientContext } from '../../context/client-context.ts';
import {
  fetchCommittedOffsets,
  type GroupCoordinatorClient,
} from '../../context/group-coordinator-client.ts';
import { Reader } from '../../reader/reader.ts';
import type { ReadRecord } from '../../records/read-record.ts';
import { invalidRequest } from '../../validation.ts';
import { SettledLetters } from '../core/settled-letters.ts';
import { resolveReset, withGroupCoordinator } from '../group-admin.ts';

export interface DescribedQueue {
  readonly name: string;
  readonly settings: QueueSettings;
  readonly partitions: readonly TopicPartition[];
}

/** The context of one operation on a queue's dead jobs. */
export interface DeadJobs {
  readonly context: ClientContext;
  readonly queue: DescribedQueue;
  /** The dead-letter topic. */
  readonly topic: string;
  /** The group whose offsets say which letters are settled. */
  readonly group: string;
  readonly coordinator: GroupCoordinatorClient;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

/** A partition of the dead-letter topic. */
export interface LetterPartition extends PartitionRef {
  /** Fixed at the start, so that a job which dies again at once is not redriven twice. */
  readonly end: number;
  readonly settled: SettledLetters;
}

export function withDeadJobs<Result>(
  context: ClientContext,
  queue: DescribedQueue,
  options: RequestOptions,
  use: (dead: DeadJobs) => Promise<Result>,
): Promise<Result> {
  const topic = queue.settings.deadLetter;
  if (topic === undefined)
    throw invalidRequest(
      `queue "${queue.name}" has no dead-letter topic, or you are not allowed to describe its configs`,
    );
  const group = queue.name + redriveGroupSuffix;
  return withGroupCoordinator(context, group, options, (coordinator, timeoutMs, signal) =>
    use({ context, queue, topic, group, coordinator, timeoutMs, signal }),
  );
}

export async function loadLetterPartitions(
  { context, topic, group, coordinator, timeoutMs, signal }: DeadJobs,
  options: { readonly allowUnstable: boolean },
): Promise<LetterPartition[]> {
  const find = (to: 'earliest' | 'latest') =>
    resolveReset(context, { reset: { topic, to }, timeoutMs, signal });
  const committed = await fetchCommittedOffsets(coordinator, { group, generation: 0 }, [], options);
  const [starts, ends] = await Promise.all([find('earliest'), find('latest')]);
  const { topicId } = ends.topic;
  return ends.positions.map(({ partition, start: end }) => {
    const commit = committed.find(
      (each) => each.topicId === topicId && each.partition === partition,
    );
    const settled = new SettledLetters(commit?.position?.offset ?? 0, commit?.metadata ?? '');
    settled.addBelow(starts.positions[partition]?.start.offset ?? 0);
    return { topicId, topic, partition, end: end.offset, settled };
  });
}

/** Yields a partition's unsettled records from an offset on, including those of other queues. */
export async function* readLetters(
  { context, signal }: DeadJobs,
  { topic, partition, end, settled }: LetterPartition,
  from = 0,
): AsyncGenerator<ReadRecord> {
  const start = Math.max(from, settled.position);
  if (start >= end) return;
  const range = { from: { offset: BigInt(start) }, to: { offset: BigInt(end) } };
  const options = { topic, partition, ...range, onOutOfRange: 'earliest', signal } as const;
  for await (const letter of new Reader(context, options, () => undefined))
    if (!settled.has(Number(letter.offset))) yield letter;
  throwIfAborted(signal);
}

/** Reads one of the headers that explain a dead letter. A missing one is empty. */
export function letterFact(letter: ReadRecord, name: string): string {
  return letter.header(deadLetterHeaderPrefix + name)?.toString() ?? '';
}

/** The record that died, as `TOPIC/PARTITION@OFFSET`. */
export function letterOrigin(letter: ReadRecord): string {
  const number = (name: string) => Number(letterFact(letter, name));
  return deadLetterKey(letterFact(letter, 'topic'), number('partition'), number('offset'));
}

/** The job's own key, without the one that a compacted dead-letter topic made the broker add. */
export function letterKey(letter: ReadRecord): Buffer | null {
  return letter.key?.toString() === letterOrigin(letter) ? null : letter.key;
}

/**
 * A text that is the same for the two letters that a failover can write for one job. It includes the
 * job's timestamp, because a recreated topic reuses offsets.
 */
export function letterIdentity(letter: ReadRecord): string {
  return [
    letterOrigin(letter),
    letterFact(letter, 'timestamp'),
    letterFact(letter, 'group'),
  ].join();
}
