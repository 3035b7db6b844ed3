/** ElectLeaders, AlterPartitionReassignments, ListPartitionReassignments and DescribeLogDirs. */

import {
  alterPartitionReassignmentsApi,
  describeLogDirsApi,
  electLeadersApi,
  listPartitionReassignmentsApi,
} from '../../../../proto/kafka/messages/admin.ts';
import type { RequestOf, ResponseOf } from '../../../../proto/kafka/schema.ts';
import { isReassigning, targetReplicas } from '../../../../proto/metadata/eligibility.ts';
import { type MetadataImage, partitionOf, topicNamed } from '../../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { PartitionNumber } from '../../../../proto/model/ids.ts';
import type { AdminApi } from '../../../api/admin/admin-api.ts';
import type { BrokerApi } from '../../../api/broker-api.ts';
import { quoteName } from '../../../api/hosted-partitions.ts';
import type { RequestContext } from '../../../api/request.ts';
import type { PartitionImage } from '../../../cluster/metadata-source.ts';
import { clusterError, type KafkaError, kafkaError } from '../errors.ts';
import { toKafkaTopicName, toTopicRef } from '../partitions.ts';
import type { KafkaRouter } from '../router.ts';
import { invalidRequest, replicaList, requestTimeout, runPartitions } from './items.ts';

/** Empty on success. */
type ItemOutcome = Partial<KafkaError>;

const electionTypes = { preferred: 0, unclean: 1 } as const;

export function registerReplicaAdmin(router: KafkaRouter, { admin }: BrokerApi): void {
  router.register(electLeadersApi, {
    handle: (context, request) => electLeaders(admin, context, request),
    // Version 0 has no top-level error code.
    fail: (error, { topicPartitions }) => ({
      ...clusterError(error),
      replicaElectionResults: topicPartitions?.map(({ topic, partitions }) => ({
        topic,
        partitionResult: partitions.map((partitionId) => ({ partitionId, ...clusterError(error) })),
      })),
    }),
    timeoutMs: requestTimeout,
  });
  router.register(alterPartitionReassignmentsApi, {
    handle: (context, request) => reassign(admin, context, request),
    fail: clusterError,
    timeoutMs: requestTimeout,
  });
  router.register(listPartitionReassignmentsApi, {
    handle: async (context, { topics }) =>
      listReassignments(await admin.visibleImage(context), topics),
    fail: clusterError,
    timeoutMs: requestTimeout,
  });
  router.register(describeLogDirsApi, {
    handle: (context, { topics }) => describeLogDirs(admin, context, topics),
    fail: clusterError,
  });
}

async function electLeaders(
  admin: AdminApi,
  context: RequestContext,
  { electionType, topicPartitions }: RequestOf<typeof electLeadersApi>,
): Promise<ResponseOf<typeof electLeadersApi>> {
  const image = await admin.latestImage(context, 'alter');
  const unclean = electionType === electionTypes.unclean;
  if (!unclean && electionType !== electionTypes.preferred)
    throw invalidRequest(`unknown election type ${electionType}`);
  const needsElection = ({ leader, replicas }: PartitionImage): boolean =>
    unclean ? leader === undefined : leader !== replicas[0];
  const unavailable = unclean ? 'ELIGIBLE_LEADERS_NOT_AVAILABLE' : 'PREFERRED_LEADER_NOT_AVAILABLE';
  const items =
    topicPartitions?.flatMap(({ topic, partitions }) =>
      partitions.map((partitionIndex) => ({ topic, partitionIndex })),
    ) ??
    selectPartitions(image, needsElection).flatMap(({ name, states }) =>
      states.map(({ partition }) => ({ topic: name, partitionIndex: partition })),
    );
  const results = await runPartitions(context, items, {
    run: async (item, partition): Promise<ItemOutcome> => {
      const { topic, topicId, state } = lookUp(image, item.topic, partition);
      if (!needsElection(state))
        return kafkaError('ELECTION_NOT_NEEDED', `broker ${state.leader} is already the leader`);
      await admin.apply(context, 'electLeader', {
        topic,
        partition,
        unclean,
        dryRun: false,
        expectedCandidates: [],
      });
      // The request only starts a leadership transfer, but Kafka's clients expect the final result.
      let latest: PartitionImage | undefined;
      await admin.waitForImage(context, (next) => {
        latest = partitionOf(next, topicId, partition);
        return (
          latest === undefined || (latest.leader !== undefined && latest.successor === undefined)
        );
      });
      if (latest !== undefined && !needsElection(latest)) return {};
      return kafkaError(
        unavailable,
        'the leadership transfer did not complete; "highwater cluster events" shows why',
      );
    },
    fail: (error) => {
      const isIneligible =
        error.code === 'INELIGIBLE_REPLICA' ||
        error.code === 'LEADER_NOT_AVAILABLE' ||
        'intent' in error.details ||
        'degraded' in error.details;
      return isIneligible ? kafkaError(unavailable, error.message) : clusterError(error);
    },
  });
  return {
    replicaElectionResults: results.map(({ name, partitions }) => ({
      topic: name,
      partitionResult: partitions.map((result) => ({
        ...result,
        partitionId: result.partitionIndex,
      })),
    })),
  };
}

async function reassign(
  admin: AdminApi,
  context: RequestContext,
  { topics, allowReplicationFactorChange }: RequestOf<typeof alterPartitionReassignmentsApi>,
): Promise<ResponseOf<typeof alterPartitionReassignmentsApi>> {
  const image = await admin.latestImage(context, 'alter');
  const items = topics.flatMap(({ name, partitions }) =>
    partitions.map((partition) => ({ ...partition, topic: name })),
  );
  const responses = await runPartitions(context, items, {
    run: async (item, partition): Promise<ItemOutcome> => {
      const { topic, state } = lookUp(image, item.topic, partition);
      const current = targetReplicas(state);
      const replicas = item.replicas === null ? [] : replicaList(item.replicas).replicas;
      // Tools submit a whole plan, including what is unchanged, and repeat it to alter the throttle.
      if (replicas.join() === current.join()) return {};
      if (item.replicas === null && !isReassigning(state))
        return kafkaError('NO_REASSIGNMENT_IN_PROGRESS', 'no reassignment is running');
      if (
        item.replicas !== null &&
        !allowReplicationFactorChange &&
        replicas.length !== current.length
      )
        return kafkaError(
          'INVALID_REPLICATION_FACTOR',
          `the replication factor would change from ${current.length} to ${replicas.length}`,
        );
      await admin.apply(context, 'reassignPartition', {
        topic,
        partition,
        replicas,
        expectedReplicas: current,
      });
      return {};
    },
    fail: clusterError,
  });
  return { allowReplicationFactorChange, responses };
}

function listReassignments(
  image: MetadataImage,
  topics: RequestOf<typeof listPartitionReassignmentsApi>['topics'],
): ResponseOf<typeof listPartitionReassignmentsApi> {
  const isWanted = partitionFilter(
    topics?.map(({ name, partitionIndexes }) => ({ topic: name, partitions: partitionIndexes })) ??
      null,
  );
  const selected = selectPartitions(
    image,
    (state, name) => isReassigning(state) && isWanted(name, state.partition),
  );
  return {
    topics: selected.map(({ name, states }) => ({
      name,
      partitions: states.map(({ partition, replicas, adding, removing }) => ({
        partitionIndex: partition,
        replicas,
        addingReplicas: adding,
        removingReplicas: removing,
      })),
    })),
  };
}

function describeLogDirs(
  admin: AdminApi,
  context: RequestContext,
  wanted: RequestOf<typeof describeLogDirsApi>['topics'],
): ResponseOf<typeof describeLogDirsApi> {
  const directory = admin.describeDataDirectory(context);
  const isWanted = partitionFilter(wanted);
  const topics = Array.from(directory.topics, ([topic, { logs }]) => {
    const name = toKafkaTopicName(topic);
    const partitions = logs
      .filter(({ partition }) => isWanted(name, partition))
      .map(({ partition, sizeBytes }) => ({ partitionIndex: partition, partitionSize: sizeBytes }));
    return { name, partitions };
  }).filter(({ partitions }) => partitions.length > 0);
  return { results: [{ logDir: directory.path, topics, usableBytes: directory.diskFreeBytes }] };
}

/** A null list selects every partition. */
function partitionFilter(
  topics: readonly { readonly topic: string; readonly partitions: readonly number[] }[] | null,
): (topic: string, partition: number) => boolean {
  const wanted = new Map(topics?.map(({ topic, partitions }) => [topic, new Set(partitions)]));
  return (topic, partition) => topics === null || wanted.get(topic)?.has(partition) === true;
}

/** Lists the matching partitions, leaving out topics that have none. */
function selectPartitions(
  image: MetadataImage,
  matches: (state: PartitionImage, topic: string) => boolean,
): { name: string; states: PartitionImage[] }[] {
  return image.topics.values().flatMap((topic) => {
    const name = toKafkaTopicName(topic.name);
    const states = topic.partitions.values().filter((state) => matches(state, name));
    return states.length === 0 ? [] : [{ name, states }];
  });
}

function lookUp(image: MetadataImage, name: string, partition: PartitionNumber) {
  const topic = topicNamed(image, toTopicRef(name).topic);
  const state = topic?.partitions.get(partition);
  if (topic === undefined || state === undefined)
    throw new HighwaterError(
      'UNKNOWN_PARTITION',
      `partition ${partition} of topic ${quoteName(name)} does not exist`,
    );
  return { topic: topic.name, topicId: topic.topicId, state };
}
