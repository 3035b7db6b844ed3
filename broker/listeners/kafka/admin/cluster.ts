/** DescribeCluster, DescribeQuorum, DescribeTopicPartitions and UpdateFeatures. */

import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import {
  describeClusterApi,
  describeQuorumApi,
  describeTopicPartitionsApi,
  updateFeaturesApi,
} from '../../../../proto/kafka/messages/admin.ts';
import type { ElementOf, RequestOf, ResponseOf } from '../../../../proto/kafka/schema.ts';
import { parseHostPort } from '../../../../proto/model/network/host-port.ts';
import type { BrokerApi } from '../../../api/broker-api.ts';
import type { RequestContext } from '../../../api/request.ts';
import type { NodeProgress } from '../../../cluster/controller-gateway.ts';
import type { PartitionImage } from '../../../cluster/metadata-source.ts';
import { featureName } from '../api-versions.ts';
import { clusterError, kafkaError, metadataError } from '../errors.ts';
import { clusterFields } from '../metadata.ts';
import { operationBits } from '../operations.ts';
import { resultReader, toEndpoint, toKafkaTopicName, toTopicRef } from '../partitions.ts';
import type { KafkaRouter } from '../router.ts';
import { invalidRequest, requestTimeout } from './items.ts';

type TopicsRequest = RequestOf<typeof describeTopicPartitionsApi>;
type TopicsResponse = ResponseOf<typeof describeTopicPartitionsApi>;

const brokerEndpoints = 1;
/** Kafka presents its metadata log as partition 0 of this topic. */
const metadataTopic = '__cluster_metadata';
/** Kafka's default for `max.request.partition.size.limit`. */
const maxPagePartitions = 2000;

export function registerClusterAdmin(router: KafkaRouter, api: BrokerApi): void {
  router.register(describeClusterApi, {
    handle: (context, request) => describeBrokers(api, context, request),
    fail: clusterError,
  });
  router.register(describeQuorumApi, {
    handle: (context, request) => describeQuorum(api, context, request),
    fail: clusterError,
  });
  router.register(describeTopicPartitionsApi, {
    handle: (context, request) => describeTopics(api, context, request),
    fail: (error, { topics }, { peer }) => {
      if (topics.length > 0)
        return { topics: topics.map(({ name }) => ({ name, ...metadataError(error) })) };
      // Without a topic to carry the error, a response would say that the cluster has none.
      peer.close(`cannot describe topics: ${error.message}`);
      return undefined;
    },
  });
  router.register(updateFeaturesApi, {
    handle: (context, request) => updateFeatures(api, context, request),
    fail: (error) =>
      error.code === 'UNSUPPORTED_VERSION'
        ? kafkaError('INVALID_UPDATE_VERSION', error.message)
        : clusterError(error),
    timeoutMs: requestTimeout,
  });
}

function describeBrokers(
  { routing, admission }: BrokerApi,
  context: RequestContext,
  request: RequestOf<typeof describeClusterApi>,
): ResponseOf<typeof describeClusterApi> {
  if (request.endpointType !== brokerEndpoints)
    return kafkaError(
      'MISMATCHED_ENDPOINT_TYPE',
      'controllers do not accept clients; use bootstrap.servers',
    );
  const cluster = routing.cluster(context.listener);
  if (cluster.clusterId === undefined)
    return kafkaError('REQUEST_TIMED_OUT', 'this broker is still starting');
  const brokers = request.includeFencedBrokers
    ? routing.registeredBrokers(context.listener)
    : cluster.brokers;
  return {
    clusterId: cluster.clusterId,
    controllerId: clusterFields(cluster).controllerId,
    brokers: brokers.map((broker) => ({
      ...toEndpoint(broker),
      brokerId: broker.nodeId,
      isFenced: broker.state === 'fenced',
    })),
    clusterAuthorizedOperations: request.includeClusterAuthorizedOperations
      ? operationBits(admission.authorizedOperations(context, { kind: 'cluster' }))
      : undefined,
  };
}

async function describeQuorum(
  { admin }: BrokerApi,
  context: RequestContext,
  { topics }: RequestOf<typeof describeQuorumApi>,
): Promise<ResponseOf<typeof describeQuorumApi>> {
  const { progress, cluster } = await admin.describeQuorum(context);
  if (progress === undefined)
    return kafkaError('REQUEST_TIMED_OUT', 'the active controller is changing');
  const [topic] = topics;
  const isOnePartition = topics.length === 1 && topic?.partitions.length === 1;
  if (
    !isOnePartition ||
    topic.topicName !== metadataTopic ||
    topic.partitions[0]?.partitionIndex !== 0
  ) {
    const errorCode = kafkaErrors.UNKNOWN_TOPIC_OR_PARTITION;
    return {
      topics: topics.map(({ topicName, partitions }) => ({
        topicName,
        partitions: partitions.map(({ partitionIndex }) => ({ partitionIndex, errorCode })),
      })),
    };
  }
  // Raft indexes start at 1, so the last index equals Kafka's exclusive end offset.
  const toReplica = ({ nodeId, storageId, index = -1, contactAtMs = -1 }: NodeProgress) => ({
    replicaId: nodeId,
    replicaDirectoryId: storageId,
    logEndOffset: index,
    lastFetchTimestamp: contactAtMs,
    lastCaughtUpTimestamp: index === progress.commitIndex ? contactAtMs : -1,
  });
  const partition = {
    leaderId: progress.leader,
    leaderEpoch: progress.term,
    highWatermark: progress.commitIndex,
    currentVoters: progress.voters.map(toReplica),
    observers: progress.observers.map(toReplica),
  };
  return {
    topics: [{ topicName: metadataTopic, partitions: [partition] }],
    nodes: cluster.voters.map(({ nodeId, address }) => ({
      nodeId,
      listeners: [{ name: 'CONTROLLER', ...parseHostPort(address) }],
    })),
  };
}

/** Returns one page of partitions, ordered by topic name, and a cursor if more follow. */
async function describeTopics(
  { routing, admission }: BrokerApi,
  context: RequestContext,
  request: TopicsRequest,
): Promise<TopicsResponse> {
  const cursor = request.cursor ?? { topicName: '', partitionIndex: 0 };
  if (cursor.partitionIndex < 0)
    throw invalidRequest(`invalid cursor partition ${cursor.partitionIndex}`);
  if (
    request.cursor !== null &&
    request.topics.length > 0 &&
    !request.topics.some(({ name }) => name === cursor.topicName)
  )
    throw invalidRequest("the cursor's topic is not among the requested topics");
  const listed = request.topics.length > 0 ? request.topics : routing.listTopics(context);
  const names = [...new Set(listed.map(({ name }) => toKafkaTopicName(name)))]
    .filter((name) => name >= cursor.topicName)
    .sort();
  const nextLookup = resultReader(
    await routing.findTopics(
      context,
      names.map((name) => toTopicRef(name)),
      false,
    ),
  );
  const live = new Set(routing.cluster(context.listener).brokers.map(({ nodeId }) => nodeId));
  const topics: ElementOf<TopicsResponse['topics']>[] = [];
  let capacity = Math.max(1, Math.min(request.responsePartitionLimit, maxPagePartitions));
  for (const name of names) {
    if (capacity === 0) return { topics, nextCursor: { topicName: name, partitionIndex: 0 } };
    const lookup = nextLookup();
    if ('failure' in lookup) {
      topics.push({ name, ...metadataError(lookup.failure) });
      continue;
    }
    const { topicId, isInternal, partitions } = lookup.topic;
    const from = name === cursor.topicName ? cursor.partitionIndex : 0;
    const end = from + capacity;
    const states = partitions
      .values()
      .filter(({ partition }) => partition >= from && partition < end)
      .sort((a, b) => a.partition - b.partition);
    topics.push({
      name,
      topicId,
      isInternal,
      partitions: states.map((state) => describePartition(state, live)),
      topicAuthorizedOperations: operationBits(
        admission.authorizedOperations(context, { kind: 'topic', name: lookup.topic.name }),
      ),
    });
    if (end < partitions.size)
      return { topics, nextCursor: { topicName: name, partitionIndex: end } };
    capacity -= states.length;
  }
  return { topics };
}

function describePartition(
  { partition, leader, leaderEpoch, replicas, isr, elr, lastKnownElr }: PartitionImage,
  live: ReadonlySet<number>,
) {
  return {
    partitionIndex: partition,
    leaderId: leader !== undefined && live.has(leader) ? leader : -1,
    leaderEpoch,
    replicaNodes: replicas,
    isrNodes: isr,
    eligibleLeaderReplicas: elr,
    lastKnownElr,
    offlineReplicas: replicas.filter((node) => !live.has(node)),
  };
}

async function updateFeatures(
  { admin }: BrokerApi,
  context: RequestContext,
  { featureUpdates, validateOnly }: RequestOf<typeof updateFeaturesApi>,
): Promise<ResponseOf<typeof updateFeaturesApi>> {
  const [update] = featureUpdates;
  if (update?.feature !== featureName || featureUpdates.length > 1)
    return kafkaError('INVALID_UPDATE_VERSION', `only the feature ${featureName} can be updated`);
  // To Kafka, level 0 disables a feature. To the controller, it would select the highest level.
  if (update.maxVersionLevel < 1)
    return kafkaError('INVALID_UPDATE_VERSION', `${featureName} cannot be disabled`);
  await admin.apply(context, 'finalizeFeatures', {
    level: update.maxVersionLevel,
    validateOnly,
  });
  return { results: [{ feature: featureName }] };
}
