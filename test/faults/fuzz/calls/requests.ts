/**
 * Generates requests that get past basic validation: existing names, small numbers, and settings at
 * their limits.
 */

import type protobuf from 'protobufjs';
import type { LockGuard, TransactionInfo } from '../../../../client/index.ts';
import { type MetadataImage, topicNamed } from '../../../../proto/metadata/image.ts';
import { leaderRateSetting } from '../../../../proto/model/settings/broker-settings.ts';
import { groupSettings } from '../../../../proto/model/settings/group-settings.ts';
import { queueSettings } from '../../../../proto/model/settings/queue-settings.ts';
import type { SettingDefinition, SettingType } from '../../../../proto/model/settings/setting.ts';
import { topicSettings } from '../../../../proto/model/settings/topic-settings.ts';
import { BatchBuilder, unsequenced } from '../../../../proto/records/batch-builder.ts';
import { mutate } from '../mutate.ts';
import { type FuzzRandom, oneOf, several } from '../random.ts';
import { repairBatch } from '../targets/record-batch.ts';
import { type FieldOverride, sampleMessage } from '../targets/sample-messages.ts';

/** The topics that fuzzed requests may modify or delete. Each has a queue of the same name. */
export const topicNames = ['one', 'two', 'three'];
export const restoringTopic = 'restoring';
export const groupNames = ['red', 'green'];
/**
 * Excludes `flush`, because without flushes a full power loss needs an operator to recover from, and
 * `guard.lock`, which would refuse all later writes.
 */
const settable = topicSettings.filter(({ name }) => name !== 'flush' && name !== 'guard.lock');
const members = ['anna', 'bert'];

/** A held lock and a transactional producer, whose numbers a random request would never guess. */
export interface Claims {
  readonly lock: LockGuard;
  readonly transaction: TransactionInfo;
}

/** Chooses plausible field values. One field in twelve gets a random boundary value instead. */
export function plausibleValues(
  image: MetadataImage,
  claims: Claims,
  random: FuzzRandom,
): FieldOverride {
  const topic = random.below(8) === 0 ? '__groups' : oneOf(random, topicNames);
  const topicId = image.topics.values().find(({ name }) => name === topic)?.topicId ?? null;
  const node = () => 1 + random.below(4);
  const maybe = (value: unknown) => (random.below(3) === 0 ? value : null);
  const byName: Readonly<Record<string, () => unknown>> = {
    topic: () => topic,
    name: () => topic,
    queue: () => topic,
    member_id: () => oneOf(random, members),
    topic_id: () => topicId,
    topics: () => several(random.below(3), () => oneOf(random, topicNames)),
    topic_pattern: () => maybe(oneOf(random, ['t.*', '.*', '(', 'one|two'])),
    group: () => oneOf(random, groupNames),
    member: () => oneOf(random, ['', ...members]),
    instanceId: () => maybe(oneOf(random, members)),
    assignor: () => null,
    claim_id: () => oneOf(random, members),
    ttl_ms: () => oneOf(random, [0, 1_000, 10_000]),
    takeover: () => maybe(undefined),
    guard: () => maybe(undefined),
    transaction: () => maybe(undefined),
    transactional_id: () => claims.transaction.transactionalId,
    principal: () => `User:${oneOf(random, members)}`,
    session_timeout_ms: () => oneOf(random, [0, 1_000, 10_000]),
    address: () => `host-${node()}:9093`,
    node_id: node,
    leader: node,
    replicas: () => [...new Set(several(random.below(5), node))],
    config: () => settings(random),
    set: () => settings(random),
    reset: () => maybe([oneOf(random, topicSettings).name]),
    ...Object.fromEntries(
      ['assignment', 'expected_replicas', 'expected_candidates', 'batches', 'batch_bytes'].map(
        (name) => [name, () => null],
      ),
    ),
  };
  const byMessage = messageValues(image, claims, random);
  return (field) => {
    // Thousands of partitions would be valid but slow.
    if (field.name === 'partitions' && isNumber(field) && !field.repeated)
      return oneOf(random, [0, 1, 2, 3, 5, 2 ** 31]);
    // Most deletions get a random name, or there would soon be no topic to write to.
    if (field.parent?.name === 'DeleteTopicRequest' && random.below(4) > 0) return undefined;
    if (random.below(12) === 0) return undefined;
    if (field.name === 'request_id' && !isNumber(field)) return requestId(random);
    const isList = field.name !== 'replicas' || field.repeated;
    const named =
      byMessage[`${field.parent?.name}.${field.name}`] ?? (isList ? byName[field.name] : undefined);
    if (named !== undefined) return named();
    if (field.type === 'int64') return oneOf(random, [null, 0, 2 ** 53 - 1, -1, -2, -(2 ** 53)]);
    if (!isNumber(field)) return undefined;
    if (field.repeated) return several(random.below(3), () => random.below(3));
    if (field.name.endsWith('_ms')) return oneOf(random, [0, 1, 500]);
    return field.options?.['proto3_optional'] === true ? maybe(random.below(4)) : random.below(4);
  };
}

/** Values for fields whose name means something else in other messages. */
function messageValues(
  image: MetadataImage,
  { lock, transaction }: Claims,
  random: FuzzRandom,
): Readonly<Record<string, () => unknown>> {
  const key = Buffer.alloc(32, 1);
  const credential = {
    mechanism: 'SCRAM-SHA-256',
    iterations: 4_096,
    salt: key,
    stored_key: key,
    server_key: key,
  };
  return {
    'AlterBrokerRequest.set': () => ({ [leaderRateSetting]: '1000000' }),
    'AlterGroupRequest.set': () => settings(random, groupSettings),
    'AlterQueueRequest.set': () => settings(random, queueSettings),
    'AlterUserRequest.set': () => oneOf(random, [null, [credential]]),
    'AlterUserRequest.remove': () => oneOf(random, [null, [credential.mechanism]]),
    'CreateQueueRequest.name': () => oneOf(random, [...topicNames, ...groupNames]),
    'CreateQueueRequest.config': () => ({ 'queue.topics': oneOf(random, topicNames) }),
    'CreateRecoveryPointRequest.waited_ms': () => oneOf(random, [0, 60_000]),
    'EndTransactionRequest.transaction': () => undefined,
    'FencePartitionRequest.guard': () => undefined,
    'InitTransactionsRequest.timeout_ms': () => oneOf(random, [1_000, 10_000]),
    'LockGuard.name': () => lock.name,
    'LockGuard.token': () => String(lock.token),
    'RestoreQueueRequest.from_offset': () => 0,
    'RestoreQueueRequest.jobs': () => (random.below(2) === 0 ? null : undefined),
    'RestoreRecordsRequest.topic': () => restoringTopic,
    'RestoreRecordsRequest.topic_id': () => topicNamed(image, restoringTopic)?.topicId,
    'RestoreRecordsRequest.partition': () => 0,
    'RestoreRecordsRequest.batches': () => oneOf(random, [null, randomBatch(random)]),
    'SetLogLevelRequest.level': () => oneOf(random, ['debug', 'reset']),
    'TransactionRef.producer_id': () => transaction.producerId,
    'TransactionRef.producer_epoch': () => transaction.producerEpoch,
  };
}

function isNumber({ type }: protobuf.Field): boolean {
  return /^u?int(32|64)$/.test(type);
}

/** Draws from a small pool, so that unrelated requests sometimes share an ID. */
function requestId(random: FuzzRandom): string {
  return `00000000-0000-4000-8000-${String(random.below(500)).padStart(12, '0')}`;
}

function settings(
  random: FuzzRandom,
  definitions: readonly SettingDefinition[] = settable,
): Record<string, string> {
  const rows = several(random.below(4), () => oneOf(random, definitions));
  return Object.fromEntries(
    rows.map(({ name, type }) => [name, oneOf(random, boundaryValues(type))]),
  );
}

function boundaryValues(type: SettingType): readonly string[] {
  if (type.kind === 'choice') return type.values;
  if (type.kind !== 'integer') return ['0', '1', '32', 'true'];
  return [type.min, type.min + 1, type.min + 2, type.max].map(String);
}

const timestamps = [0, 1, 1_700_000_000_000, 2 ** 42, 2 ** 53 - 1];

/**
 * Builds a produce request with one valid or nearly valid batch. Whatever the broker accepts must
 * later survive compaction, recovery and reads.
 */
export function randomProduceRequest(random: FuzzRandom, override: FieldOverride): Buffer {
  const valid = randomBatch(random);
  const batches = random.below(3) === 0 ? repairBatch(mutate(valid, random)) : valid;
  return sampleMessage('highwater.v1.ProduceRequest', random, (field) => {
    if (field.name === 'batches') return batches;
    if (field.name !== 'partitions') return override(field);
    return [{ topic: oneOf(random, topicNames), partition: 0, batch_bytes: batches.length }];
  });
}

function randomBatch(random: FuzzRandom): Buffer {
  const builder = new BatchBuilder({ maxBytes: 16_384 });
  const bytes = () => oneOf(random, [null, '', 'a', 'b', 'x'.repeat(1_500)]);
  const times = several(1 + random.below(4), () => oneOf(random, timestamps));
  for (const timestamp of times) builder.append(timestamp, bytes(), bytes());
  if (random.below(2) === 0) return builder.seal(unsequenced);
  return builder.seal({
    producerId: oneOf(random, [0, 1, 2, 2 ** 53 - 1]),
    producerEpoch: oneOf(random, [0, 1, 32_767]),
    baseSequence: oneOf(random, [0, 0, 1, 2, 3, 2 ** 31 - 1]),
  });
}
