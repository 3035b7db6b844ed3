/** DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets. */

import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import {
  alterShareGroupOffsetsApi,
  deleteShareGroupOffsetsApi,
  describeShareGroupOffsetsApi,
} from '../../../../proto/kafka/messages/share-groups.ts';
import type { ElementOf, RequestOf, ResponseOf } from '../../../../proto/kafka/schema.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { PartitionNumber, TopicId } from '../../../../proto/model/ids.ts';
import type { Offset } from '../../../../proto/model/offset.ts';
import type { BrokerApi } from '../../../api/broker-api.ts';
import type { PartitionProgress, StartOffset } from '../../../api/queue/queue-admin-api.ts';
import type { RequestContext } from '../../../api/request.ts';
import { runItems } from '../admin/items.ts';
import { groupError } from '../errors.ts';
import type { KafkaRouter } from '../router.ts';

type GroupQuery = ElementOf<RequestOf<typeof describeShareGroupOffsetsApi>['groups']>;
type GroupOffsets = ElementOf<ResponseOf<typeof describeShareGroupOffsetsApi>['groups']>;

export function registerShareOffsets(router: KafkaRouter, api: BrokerApi): void {
  const failed = (error: HighwaterError, { groupId }: GroupQuery): GroupOffsets => ({
    groupId,
    ...groupError(error),
  });
  router.register(describeShareGroupOffsetsApi, {
    handle: async (context, { groups }) => ({
      groups: await runItems(context, groups, {
        nameOf: ({ groupId }) => `group "${groupId}"`,
        run: (query) => describeOffsets(api, context, query),
        fail: failed,
      }),
    }),
    fail: (error, { groups }) => ({ groups: groups.map((query) => failed(error, query)) }),
  });
  router.register(alterShareGroupOffsetsApi, {
    handle: (context, request) => alterOffsets(api, context, request),
    fail: groupError,
  });
  router.register(deleteShareGroupOffsetsApi, {
    async handle(context, { groupId, topics }) {
      const results = await api.queues.deleteOffsets(
        context,
        groupId,
        topics.map(({ topicName }) => topicName),
      );
      return {
        responses: Array.from(results, ([topicName, result]) =>
          'code' in result
            ? { topicName, ...groupError(result) }
            : { topicName, topicId: result.topicId },
        ),
      };
    },
    fail: groupError,
  });
}

/** As in Kafka, an unknown group, topic or partition is not an error. It has no start offset. */
async function describeOffsets(
  { admission, queues }: BrokerApi,
  context: RequestContext,
  { groupId, topics }: GroupQuery,
): Promise<GroupOffsets> {
  const all = await queues.partitions(context, groupId).catch((error: unknown) => {
    if (HighwaterError.from(error).code !== 'UNKNOWN_QUEUE') throw error;
    return [];
  });
  const byTopic = Map.groupBy(all, ({ topic }) => topic);
  const byPartition = new Map(all.map((entry) => [`${entry.topic}/${entry.partition}`, entry]));
  const wanted =
    topics ??
    Array.from(byTopic, ([topicName, entries]) => ({
      topicName,
      partitions: entries.map(({ partition }) => partition),
    }));
  return {
    groupId,
    topics: wanted.map(({ topicName, partitions }) => {
      const denial = admission.denial(context, 'describe', { kind: 'topic', name: topicName });
      const topicId = byTopic.get(topicName)?.[0]?.topicId;
      return {
        topicName,
        topicId,
        partitions: partitions.map((partitionIndex) => ({
          partitionIndex,
          errorCode: denial && kafkaErrors.TOPIC_AUTHORIZATION_FAILED,
          ...toPosition(topicId && byPartition.get(`${topicName}/${partitionIndex}`)),
        })),
      };
    }),
  };
}

function toPosition(progress: PartitionProgress | undefined) {
  if (progress === undefined) return { startOffset: -1, leaderEpoch: -1 };
  const { startOffset, leaderEpoch, failure, ready, inFlight, delayed } = progress;
  return { startOffset, leaderEpoch, lag: failure === undefined ? ready + inFlight + delayed : -1 };
}

async function alterOffsets(
  { queues }: BrokerApi,
  context: RequestContext,
  { groupId, topics }: RequestOf<typeof alterShareGroupOffsetsApi>,
): Promise<ResponseOf<typeof alterShareGroupOffsetsApi>> {
  const offsets: StartOffset[] = [];
  const responses = topics.map(({ topicName, partitions }) => {
    let topicId: TopicId | undefined;
    const results = partitions.map(({ partitionIndex, startOffset }) => {
      const start = {
        topic: topicName,
        partition: partitionIndex as PartitionNumber,
        offset: startOffset as Offset,
      };
      const checked = queues.checkStart(context, start);
      if ('code' in checked) return { partitionIndex, ...groupError(checked) };
      topicId = checked.topicId;
      offsets.push(start);
      return { partitionIndex };
    });
    return { topicName, topicId, partitions: results };
  });
  await queues.reset(context, { name: groupId, offsets, createIfMissing: offsets.length > 0 });
  return { responses };
}
