/** Creates the topics that a cluster starts with, and writes their records. */

import { isUint8Array } from 'node:util/types';
import { partitionForKey } from '../../../client/producer/core/partitioner.ts';
import {
  encodeTimes,
  findRecordError,
  headerPairs,
  timestampOf,
} from '../../../client/records/producer-record.ts';
import { isTopic } from '../../../client/typed/topic.ts';
import {
  invalidRequest,
  validateCount,
  validateList,
  validateOptions,
  validatePartition,
} from '../../../client/validation.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { failureToError } from '../../../proto/model/failure.ts';
import { encodeTopicConfig } from '../../../proto/model/settings/topic-config.ts';
import type { PlainRecord, RecordBytes } from '../../../proto/records/record-writer.ts';
import { checkName, checkOptions } from '../arguments.ts';
import type { RecordSetup, TopicSetup } from '../cluster.ts';
import type { Brokers, NamedPartition } from './brokers.ts';
import type { Wait } from './wait.ts';

export interface PlannedTopic {
  readonly name: string;
  /** 0 stands for the default, here and in `replicationFactor`. */
  readonly partitions: number;
  readonly replicationFactor: number;
  readonly config: ReadonlyMap<string, string>;
  readonly records: readonly PlannedRecord[];
}

interface PlannedRecord extends PlainRecord {
  readonly partition: number | undefined;
}

/** An upper bound on what a record or a batch needs besides its contents. */
const overheadBytes = 100;

export function planTopics(topics: readonly (string | TopicSetup)[]): PlannedTopic[] {
  validateList(topics, 'topics');
  const planned = topics.map((topic) =>
    planTopic(typeof topic === 'string' ? { name: topic } : topic),
  );
  const names = planned.map(({ name }) => name);
  const repeated = names.find((name, index) => names.indexOf(name) < index);
  if (repeated !== undefined) throw invalidRequest(`topics: "${repeated}" is listed twice`);
  return planned;
}

function planTopic(topic: TopicSetup): PlannedTopic {
  // A definition also has its codecs.
  if (!isTopic(topic))
    checkOptions(topic, ['name', 'partitions', 'replicationFactor', 'config', 'records'], 'topic');
  const {
    name,
    partitions,
    replicationFactor: factor,
    config = {},
    records = [],
  }: TopicSetup = topic;
  validateList(records, 'records');
  return {
    name: checkName(name, 'topic name'),
    partitions: partitions === undefined ? 0 : validateCount(partitions, 1, 'partitions'),
    replicationFactor: factor === undefined ? 0 : validateCount(factor, 1, 'replicationFactor'),
    config: encodeTopicConfig(validateOptions(config, 'config')),
    records: records.map((record) =>
      planRecord(
        name,
        typeof record === 'string' || isUint8Array(record) ? { value: record } : record,
      ),
    ),
  };
}

function planRecord(topic: string, record: RecordSetup): PlannedRecord {
  checkOptions(
    record,
    ['key', 'value', 'headers', 'partition', 'timestamp'],
    `a record of "${topic}"`,
  );
  const encoded = encodeTimes({ ...record, topic });
  const error = findRecordError(encoded);
  if (error !== undefined) throw error;
  const { key, value, headers = {}, partition } = record;
  return {
    key: toBuffer(key),
    value: toBuffer(value),
    headers: headerPairs(headers).map(([name, bytes]) => ({ key: name, value: toBuffer(bytes) })),
    timestamp: timestampOf(encoded),
    partition: partition === undefined ? undefined : validatePartition(partition),
  };
}

function toBuffer(bytes: RecordBytes): Buffer | undefined {
  return bytes === null || bytes === undefined ? undefined : Buffer.from(bytes);
}

/** Resolves once every partition accepts writes. */
export async function createTopic(
  brokers: Brokers,
  topic: PlannedTopic,
  wait: Wait,
): Promise<void> {
  const { name, partitions, replicationFactor, config } = topic;
  const subject = `topic "${name}" to be created`;
  const request = {
    name,
    partitions,
    replicationFactor,
    config,
    assignment: [],
    validateOnly: false,
  };
  await brokers.change(wait, subject, 'createTopic', request).catch(naming(name));
  await wait.until(subject, () => {
    for (const partition of brokers.topic(name).partitions.keys())
      brokers.leaderOf({ topic: name, partition });
  });
}

export async function writeRecords(
  brokers: Brokers,
  { name, records }: PlannedTopic,
  wait: Wait,
): Promise<void> {
  const { partitions, settings } = brokers.topic(name);
  let turn = 0;
  const byPartition = Map.groupBy(
    records,
    ({ partition, key }) =>
      partition ??
      (key === undefined ? turn++ % partitions.size : partitionForKey(key, partitions.size)),
  );
  const writes = Array.from(byPartition, async ([partition, list]) => {
    for (const batch of inBatches(list, Math.min(settings.maxMessageBytes, 256 * 1024)))
      await wait.until(`the records of ${name}/${partition} to be written`, () =>
        writeBatch(brokers, { topic: name, partition }, batch),
      );
  });
  await Promise.all(writes).catch(naming(name));
}

async function writeBatch(
  brokers: Brokers,
  target: NamedPartition,
  records: readonly PlainRecord[],
): Promise<void> {
  const { topicId, partition } = brokers.partition(target);
  const partitions = [{ topic: '', topicId, partition, data: { records } }];
  try {
    const response = await brokers.call(brokers.leaderOf(target), ({ plain }, context) =>
      plain.produce(context, { acks: 'all', timeoutMs: 4_000, partitions }),
    );
    const failure = response.partitions[0]?.failure;
    if (failure !== undefined) throw failureToError(failure);
  } catch (caught) {
    if (!(caught instanceof HighwaterError && caught.retriable && caught.mayHaveBeenApplied))
      throw caught;
    // Another attempt could write the records twice.
    throw new HighwaterError('INTERNAL', `a write has an unknown outcome: ${caught.message}`);
  }
}

function* inBatches(records: readonly PlainRecord[], maxBytes: number): Generator<PlainRecord[]> {
  let batch: PlainRecord[] = [];
  let bytes = overheadBytes;
  for (const record of records) {
    const parts = [record, ...record.headers].flatMap(({ key, value }) => [key ?? '', value ?? '']);
    const size = parts.reduce((sum, part) => sum + Buffer.byteLength(part) + 5, overheadBytes);
    if (batch.length > 0 && bytes + size > maxBytes) {
      yield batch;
      [batch, bytes] = [[], overheadBytes];
    }
    batch.push(record);
    bytes += size;
  }
  yield batch;
}

/** Says which of several topics an error is about. */
function naming(topic: string): (caught: unknown) => never {
  return (caught) => {
    const { code, message } = HighwaterError.from(caught);
    throw new HighwaterError(code, `cannot set up topic "${topic}": ${message}`, { cause: caught });
  };
}
