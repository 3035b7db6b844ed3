/** CreateTopics, DeleteTopics, CreatePartitions and DeleteRecords. */

import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import {
  createPartitionsApi,
  createTopicsApi,
  deleteRecordsApi,
  deleteTopicsApi,
} from '../../../../proto/kafka/messages/admin.ts';
import {
  type ElementOf,
  type RequestOf,
  type ResponseOf,
  zeroUuid,
} from '../../../../proto/kafka/schema.ts';
import { type ErrorCode, HighwaterError } from '../../../../proto/model/errors.ts';
import { type NodeId, type PartitionNumber, topicId } from '../../../../proto/model/ids.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { normalizeSettings } from '../../../../proto/model/settings/setting.ts';
import { acceptedTopicSettings } from '../../../../proto/model/settings/topic-settings.ts';
import type { AdminApi } from '../../../api/admin/admin-api.ts';
import type { BrokerApi } from '../../../api/broker-api.ts';
import type { RequestContext } from '../../../api/request.ts';
import { kafkaError, topicError } from '../errors.ts';
import { toTopicRef } from '../partitions.ts';
import type { KafkaHandler, KafkaRouter } from '../router.ts';
import { decodeSettings, topicConfigEntries } from './config-entries.ts';
import { invalidRequest, replicaList, requestTimeout, runItems, runPartitions } from './items.ts';

type NewTopic = ElementOf<RequestOf<typeof createTopicsApi>['topics']>;
type CreatedTopic = ElementOf<ResponseOf<typeof createTopicsApi>['topics']>;
type TopicToDelete = ElementOf<RequestOf<typeof deleteTopicsApi>['topics']>;

/** Stands for the default partition count or replication factor, and for the high watermark. */
const unspecified = -1;
/** Each result lists every setting, so the response is about 100 times as large as the request. */
const maxCreatedTopics = 10_000;

export function registerTopicAdmin(router: KafkaRouter, api: BrokerApi): void {
  const { admin } = api;
  router.register(createTopicsApi, {
    handle: async (context, { topics, validateOnly }) => {
      if (topics.length > maxCreatedTopics)
        throw invalidRequest(
          `the request has ${topics.length} topics; expected at most ${maxCreatedTopics}`,
        );
      const run = (topic: NewTopic) => createTopic(api, context, topic, validateOnly);
      return { topics: await runItems(context, topics, { nameOf, run, fail: failTopic }) };
    },
    fail: (error, { topics }) => ({ topics: topics.map((topic) => failTopic(error, topic)) }),
    timeoutMs: requestTimeout,
  });
  router.register(deleteTopicsApi, {
    handle: async (context, request) => ({
      responses: await runItems(context, topicsToDelete(request), {
        nameOf: (topic) => nameOf({ name: topic.name ?? topic.topicId }),
        run: (topic) => deleteTopic(admin, context, topic),
        fail: failDeletion,
      }),
    }),
    fail: (error, request) => ({
      responses: topicsToDelete(request).map((topic) => failDeletion(error, topic)),
    }),
    timeoutMs: requestTimeout,
  });
  router.register(createPartitionsApi, {
    handle: async (context, { topics, validateOnly }) => ({
      results: await runItems(context, topics, {
        nameOf,
        run: async ({ name, count, assignments }) => {
          const lists = assignments?.map(({ brokerIds }) => replicaList(brokerIds)) ?? [];
          // Some clients send an empty list instead of null.
          const assignment = lists.length === 0 ? undefined : { partitions: lists };
          await admin.apply(context, 'addPartitions', {
            name,
            partitions: Math.max(0, count),
            assignment,
            validateOnly,
          });
          return { name };
        },
        fail: failTopic,
      }),
    }),
    fail: (error, { topics }) => ({ results: topics.map((topic) => failTopic(error, topic)) }),
    timeoutMs: requestTimeout,
  });
  router.register(deleteRecordsApi, deleteRecordsHandler(admin));
}

function nameOf({ name }: { readonly name: string }): string {
  return `topic "${name}"`;
}

function failTopic(error: HighwaterError, { name }: { readonly name: string }): { name: string } {
  return { name, ...topicError(error) };
}

async function createTopic(
  { admin, admission }: BrokerApi,
  context: RequestContext,
  topic: NewTopic,
  validateOnly: boolean,
): Promise<CreatedTopic> {
  const { name } = topic;
  if (
    topic.assignments.length > 0 &&
    (topic.numPartitions !== unspecified || topic.replicationFactor !== unspecified)
  )
    throw invalidRequest(
      'with an assignment, the partition count and replication factor must be -1',
    );
  const assignment = decodeAssignment(topic.assignments);
  const replicationFactor = decodeCount(
    topic.replicationFactor,
    'INVALID_REPLICATION_FACTOR',
    'replication factor',
  );
  const partitions = decodeCount(topic.numPartitions, 'INVALID_PARTITIONS', 'partition count');
  const config = normalizeSettings(acceptedTopicSettings, decodeSettings(topic.configs));
  const created = await admin.apply(context, 'createTopic', {
    name,
    partitions,
    replicationFactor,
    assignment,
    config,
    validateOnly,
  });
  const result = { name, topicId: validateOnly ? zeroUuid : created.topicId };
  if (!admission.allows(context, 'describe-configs', { kind: 'topic', name }))
    return { ...result, topicConfigErrorCode: kafkaErrors.TOPIC_AUTHORIZATION_FAILED };
  const { newTopic } = admin;
  const replicas = assignment[0]?.replicas.length ?? (replicationFactor || newTopic.replicas);
  return {
    ...result,
    numPartitions: assignment.length || partitions || newTopic.partitions,
    replicationFactor: replicas,
    configs: topicConfigEntries({ config, defaults: newTopic.defaults, replicas }),
  };
}

/** Returns 0 for the default. In Kafka, 0 is invalid. */
function decodeCount(count: number, code: ErrorCode, what: string): number {
  if (count === unspecified) return 0;
  if (count > 0) return count;
  throw new HighwaterError(
    code,
    `invalid ${what} ${count}; expected 1 or more, or -1 for the default`,
  );
}

function decodeAssignment(assignments: NewTopic['assignments']): { replicas: NodeId[] }[] {
  return [...assignments]
    .sort((a, b) => a.partitionIndex - b.partitionIndex)
    .map(({ partitionIndex, brokerIds }, index) => {
      if (partitionIndex === index) return replicaList(brokerIds);
      throw new HighwaterError(
        'INVALID_REASSIGNMENT',
        `the assignment must list each of partitions 0 to ${assignments.length - 1} once`,
      );
    });
}

function topicsToDelete({
  topics,
  topicNames,
}: RequestOf<typeof deleteTopicsApi>): TopicToDelete[] {
  return [...topics, ...topicNames.map((name) => ({ name, topicId: zeroUuid }))];
}

async function deleteTopic(
  admin: AdminApi,
  context: RequestContext,
  topic: TopicToDelete,
): Promise<TopicToDelete> {
  const { name } = topic;
  if ((name === null) === (topic.topicId === zeroUuid))
    throw invalidRequest('expected either a topic name or a topic ID');
  if (name === null)
    return { ...topic, name: await admin.deleteTopicById(context, topicId(topic.topicId)) };
  await admin.apply(context, 'deleteTopic', { name: toTopicRef(name).topic });
  return topic;
}

function failDeletion(error: HighwaterError, topic: TopicToDelete): TopicToDelete {
  const isUnknownId = error.code === 'UNKNOWN_TOPIC' && topic.name === null;
  return {
    ...topic,
    ...(isUnknownId ? kafkaError('UNKNOWN_TOPIC_ID', error.message) : topicError(error)),
  };
}

function deleteRecordsHandler(admin: AdminApi): KafkaHandler<typeof deleteRecordsApi> {
  const fail = (error: HighwaterError): { lowWatermark: number } => ({
    lowWatermark: -1,
    ...topicError(error),
  });
  return {
    handle: async (context, { topics }) => {
      const items = topics.flatMap(({ name, partitions }) =>
        partitions.map((partition) => ({ ...partition, topic: name })),
      );
      const run = async (item: ElementOf<typeof items>, partition: PartitionNumber) => {
        if (item.offset < unspecified)
          throw new HighwaterError('OFFSET_OUT_OF_RANGE', `invalid offset ${item.offset}`);
        const beforeOffset = item.offset === unspecified ? 'high-watermark' : offset(item.offset);
        const { logStartOffset } = await admin.deleteRecords(context, {
          topic: item.topic,
          partition,
          beforeOffset,
        });
        return { lowWatermark: logStartOffset };
      };
      return { topics: await runPartitions(context, items, { run, fail }) };
    },
    fail: (error, { topics }) => ({
      topics: topics.map(({ name, partitions }) => ({
        name,
        partitions: partitions.map(({ partitionIndex }) => ({ partitionIndex, ...fail(error) })),
      })),
    }),
    timeoutMs: requestTimeout,
  };
}
