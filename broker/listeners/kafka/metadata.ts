/** Translates Metadata. */

import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { metadataApi } from '../../../proto/kafka/messages/records.ts';
import type { ElementOf, RequestOf, ResponseOf } from '../../../proto/kafka/schema.ts';
import type { TopicImage } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { errorToFailure, type Failure } from '../../../proto/model/failure.ts';
import type { NodeId, TopicRef } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import { noTopicId } from '../../api/hosted-partitions.ts';
import type { LiveCluster, TopicLookup } from '../../api/metadata/routing-api.ts';
import type { Resource } from '../../security/authorizer.ts';
import { metadataError } from './errors.ts';
import { operationBits } from './operations.ts';
import { lookupError, toEndpoint, toKafkaTopicName, toTopicRef } from './partitions.ts';
import type { KafkaContext, KafkaRouter } from './router.ts';

type Request = RequestOf<typeof metadataApi>;
type Response = ResponseOf<typeof metadataApi>;
type TopicResponse = ElementOf<Response['topics']>;

export function registerMetadata(router: KafkaRouter, api: BrokerApi): void {
  router.register(metadataApi, {
    handle: (context, request) => describe(api, context, request),
    fail: (error, request, { peer, listener }) => {
      const cluster = api.routing.cluster(listener);
      if (request.topics?.length && cluster.brokers.length > 0)
        return {
          ...clusterFields(cluster),
          topics: requestedTopics(request).map((ref) => failedTopic(ref, errorToFailure(error))),
        };
      // A response would say that the cluster has no topics or no brokers. Closing the connection
      // makes the client ask another broker.
      peer.close(`cannot serve metadata: ${error.message}`);
      return undefined;
    },
  });
}

async function describe(
  { routing, admission }: BrokerApi,
  context: KafkaContext,
  request: Request,
): Promise<Response> {
  if (routing.cluster(context.listener).brokers.length === 0)
    throw new HighwaterError('CONTROLLER_NOT_AVAILABLE', 'this broker knows of no live broker yet');
  const wantsAll =
    request.topics === null || (context.version === 0 && request.topics.length === 0);
  const lookups = wantsAll
    ? routing.listTopics(context).map((topic) => ({ topic }))
    : await routing.findTopics(context, requestedTopics(request), request.allowAutoTopicCreation);
  const cluster = routing.cluster(context.listener);
  const live = new Set(cluster.brokers.map(({ nodeId }) => nodeId));
  const operations = (isRequested: boolean, resource: Resource) =>
    isRequested ? operationBits(admission.authorizedOperations(context, resource)) : undefined;
  return {
    ...clusterFields(cluster),
    clusterAuthorizedOperations: operations(request.includeClusterAuthorizedOperations, {
      kind: 'cluster',
    }),
    topics: lookups.map((lookup: TopicLookup) =>
      'topic' in lookup
        ? {
            ...topicFields(lookup.topic, live),
            topicAuthorizedOperations: operations(request.includeTopicAuthorizedOperations, {
              kind: 'topic',
              name: lookup.topic.name,
            }),
          }
        : failedTopic(lookup.ref, lookup.failure),
    ),
  };
}

/** Drops repetitions, each of which would list all of the topic's partitions again. */
function requestedTopics({ topics }: Request): TopicRef[] {
  const refs = (topics ?? []).map(({ name, topicId }) => toTopicRef(name ?? '', topicId));
  return [
    ...new Map(
      refs.map((ref) => [
        `${ref.topicId}/${ref.topic.slice(0, limits.maxTopicNameBytes + 1)}`,
        ref,
      ]),
    ).values(),
  ];
}

/** Clients send admin requests to the "controller". Every broker accepts them, so this one does. */
export function clusterFields({ brokers, clusterId, nodeId }: LiveCluster): Response {
  const controller = brokers.find((broker) => broker.nodeId === nodeId) ?? brokers[0];
  return { brokers: brokers.map(toEndpoint), clusterId, controllerId: controller?.nodeId };
}

function topicFields(
  { name, topicId, isInternal, partitions }: TopicImage,
  live: ReadonlySet<NodeId>,
): TopicResponse {
  const states = [...partitions.values()].sort((a, b) => a.partition - b.partition);
  return {
    name: toKafkaTopicName(name),
    topicId,
    isInternal,
    partitions: states.map(({ partition, leader, leaderEpoch, replicas, isr }) => {
      const hasLeader = leader !== undefined && live.has(leader);
      return {
        errorCode: hasLeader ? 0 : kafkaErrors.LEADER_NOT_AVAILABLE,
        partitionIndex: partition,
        leaderId: hasLeader ? leader : -1,
        leaderEpoch,
        replicaNodes: replicas,
        isrNodes: isr,
        offlineReplicas: replicas.filter((node) => !live.has(node)),
      };
    }),
  };
}

function failedTopic({ topic, topicId }: TopicRef, failure: Failure): TopicResponse {
  const isById = topicId !== noTopicId;
  const { errorCode } = lookupError(metadataError, failure, isById);
  return isById ? { errorCode, topicId } : { errorCode, name: toKafkaTopicName(topic) };
}
