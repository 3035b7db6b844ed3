/** Reads a cluster's topics, settings, groups and ACLs over Kafka's protocol. No request changes anything. */

import { decodeSubscription } from '../../broker/coordinator/group/core/consumer-protocol.ts';
import { featureName } from '../../broker/listeners/kafka/api-versions.ts';
import { anyCode, fromCreation, operationCodes } from '../../proto/kafka/acl-codes.ts';
import { kafkaErrors } from '../../proto/kafka/error-codes.ts';
import { describeClusterApi, describeConfigsApi } from '../../proto/kafka/messages/admin.ts';
import { apiVersionsApi } from '../../proto/kafka/messages/connection.ts';
import {
  consumerGroupDescribeApi,
  describeGroupsApi,
  listGroupsApi,
  offsetFetchApi,
} from '../../proto/kafka/messages/groups.ts';
import { describeAclsApi } from '../../proto/kafka/messages/security.ts';
import { shareGroupDescribeApi } from '../../proto/kafka/messages/share-groups.ts';
import { isReservedTopicName, kafkaOffsetsTopic } from '../../proto/metadata/topic-name.ts';
import { type Acl, validateName, validatePrincipal } from '../../proto/model/access/acls.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import { checkKafkaResult, toKafkaError } from '../lib/kafka-client/errors.ts';
import type { KafkaClient } from '../lib/kafka-client/kafka-client.ts';
import type { SourceAcls, UnsupportedAcl } from './core/acls.ts';
import type { GroupState } from './core/progress.ts';
import type { SourceSetting, SourceTopic } from './core/topics.ts';

export interface GroupQuery {
  readonly selects: (group: string) => boolean;
  readonly topics: ReadonlySet<string>;
}

export interface CoordinatedGroup extends GroupState {
  readonly coordinator: number;
}

/** A group as its coordinator lists it. */
interface ListedGroup {
  readonly node: number;
  readonly groupId: string;
  readonly protocolType: string;
  /** Empty before Kafka 2.6. */
  readonly groupState: string;
  /** Empty before Kafka 3.8. */
  readonly groupType: string;
}

const topicResource = 2;
const configSources: Readonly<Record<number, SourceSetting['setBy']>> = {
  1: 'topic',
  5: 'default',
};
const topicsPerRequest = 200;
const concurrentGroups = 16;

export async function readTopics(
  client: KafkaClient,
): Promise<{ readonly clusterId: string; readonly topics: SourceTopic[] }> {
  const response = await client.metadata(null);
  const clusterId = response.clusterId ?? 'unknown';
  const topics = response.topics.flatMap(({ name, topicId, isInternal, partitions }) => {
    if (name === null || isInternal || isReservedTopicName(name) || partitions.length === 0)
      return [];
    // A partition that is being reassigned has more.
    const replicas = partitions.reduce(
      (min, each) => Math.min(min, each.replicaNodes.length),
      Infinity,
    );
    return {
      name,
      topicId,
      origin: `${clusterId}/${topicId}`,
      partitions: partitions.length,
      replicas,
    };
  });
  return { clusterId, topics };
}

/** Resolves to the effective settings of each topic, or to the error for it. */
export async function readSettings(
  client: KafkaClient,
  topics: readonly string[],
): Promise<Map<string, SourceSetting[] | HighwaterError>> {
  const found = new Map<string, SourceSetting[] | HighwaterError>();
  for (let at = 0; at < topics.length; at += topicsPerRequest) {
    const resources = topics
      .slice(at, at + topicsPerRequest)
      .map((resourceName) => ({ resourceType: topicResource, resourceName }));
    for (const result of (await client.sendToController(describeConfigsApi, { resources }))
      .results) {
      const settings = result.configs.flatMap(({ name, value, configSource }) =>
        value === null ? [] : { name, value, setBy: configSources[configSource] ?? 'broker' },
      );
      found.set(result.resourceName, toKafkaError('reading its settings', result) ?? settings);
    }
  }
  return found;
}

/** Takes one topic from the result of `readSettings`, or throws its error. */
export function settingsOf(
  found: Awaited<ReturnType<typeof readSettings>>,
  topic: string,
): SourceSetting[] {
  const own =
    found.get(topic) ?? new HighwaterError('UNKNOWN_TOPIC', 'the source has no settings for it');
  if (own instanceof HighwaterError) throw own;
  return own;
}

/** Resolves to the selected groups, with their offsets in these topics. */
export async function readGroups(
  client: KafkaClient,
  query: GroupQuery,
): Promise<CoordinatedGroup[]> {
  const groups: CoordinatedGroup[] = [];
  await forEachConcurrent(await listGroups(client, query), concurrentGroups, async (listed) => {
    const { groupId: group, protocolType, groupType } = listed;
    const isShareGroup = groupType.toLowerCase() === 'share';
    const fetch = (requireStable: boolean) =>
      fetchOffsets(client, listed, query.topics, requireStable);
    const stable = isShareGroup ? [] : await fetch(true);
    const offsets = stable ?? (await fetch(false)) ?? [];
    groups.push({
      group,
      coordinator: listed.node,
      hasHadMembers: protocolType !== '',
      isShareGroup,
      offsets,
      isUnstable: stable === undefined,
    });
  });
  return groups.sort((a, b) => (a.group < b.group ? -1 : 1));
}

/** Resolves to the selected groups whose members read one of these topics, or may be about to. */
export async function findActiveGroups(
  client: KafkaClient,
  query: GroupQuery,
  withOffsets: ReadonlySet<string>,
): Promise<string[]> {
  const active: string[] = [];
  const groups = (await listGroups(client, query)).filter(
    ({ groupState }) => !/^(empty|dead)$/i.test(groupState),
  );
  await forEachConcurrent(groups, concurrentGroups, async (group) => {
    const reads = (topics: readonly string[] | undefined): boolean =>
      topics?.some((topic) => query.topics.has(topic)) ?? withOffsets.has(group.groupId);
    if ((await readSubscriptions(client, group)).some(reads)) active.push(group.groupId);
  });
  return active;
}

export async function readAcls(client: KafkaClient): Promise<SourceAcls> {
  const filter = {
    resourceTypeFilter: anyCode,
    patternTypeFilter: anyCode,
    operation: anyCode,
    permissionType: anyCode,
  };
  const response = await client.sendToController(describeAclsApi, filter);
  if (response.errorCode === kafkaErrors.SECURITY_DISABLED) return { acls: [], unsupported: [] };
  // Kafka's own message is a dump of the request.
  const isDenied = response.errorCode === kafkaErrors.CLUSTER_AUTHORIZATION_FAILED;
  const errorMessage = isDenied ? 'the user needs describe on the cluster' : response.errorMessage;
  checkKafkaResult('reading the ACLs', { ...response, errorMessage });
  const [acls, unsupported]: [Acl[], UnsupportedAcl[]] = [[], []];
  for (const resource of response.resources)
    for (const entry of resource.acls) {
      const creation = { ...resource, ...entry, resourcePatternType: resource.patternType };
      const acl = fromCreation(creation);
      if (typeof acl !== 'string') acls.push(acl);
      else
        unsupported.push({
          description: `the ACL of ${entry.principal} on "${resource.resourceName}" cannot be copied: ${acl}`,
          reach: reachOf(creation),
        });
    }
  return { acls, unsupported };
}

/** Throws if `readAcls` may lack a denial. Unlike Kafka, Highwater shows all ACLs only to those who may change them. */
export async function requireAllAclsVisible(client: KafkaClient): Promise<void> {
  const software = { clientSoftwareName: 'highwater', clientSoftwareVersion: 'mirror' };
  const { supportedFeatures } = await client.sendToController(apiVersionsApi, software);
  if (!supportedFeatures.some(({ name }) => name === featureName)) return;
  const cluster = await client.sendToController(describeClusterApi, {
    includeClusterAuthorizedOperations: true,
  });
  checkKafkaResult('describing the source', cluster);
  if ((cluster.clusterAuthorizedOperations & (1 << operationCodes.alter)) !== 0) return;
  throw new HighwaterError(
    'PERMISSION_DENIED',
    'the source is a Highwater cluster, which may hide denials from the user in --from-user; on the source, run "highwater acl grant USER alter --cluster"',
  );
}

/** Widens an ACL until it is valid. A principal such as `Group:staff` may stand for any user. */
function reachOf(creation: Parameters<typeof fromCreation>[0]): Acl | undefined {
  const { principal, resourceName } = creation;
  const reach = fromCreation({
    ...creation,
    principal: validatePrincipal(principal) === undefined ? principal : 'User:*',
    resourceName: validateName('name', resourceName) === undefined ? resourceName : '*',
    host: '*',
    operation: operationCodes.all,
  });
  return typeof reach === 'string' ? undefined : reach;
}

/** Throws if the user may not describe this group. A list of groups leaves those out without an error. */
export async function requireVisible(client: KafkaClient, groupId: string): Promise<void> {
  // Any broker checks the right before it checks whether it is the coordinator.
  const response = await client.sendToController(offsetFetchApi, { groupId });
  if (response.errorCode === kafkaErrors.GROUP_AUTHORIZATION_FAILED)
    checkKafkaResult('reading its offsets', response);
}

/** Asks every broker, because FindCoordinator would make a new Kafka cluster create its offsets topic. */
async function listGroups(client: KafkaClient, { selects }: GroupQuery): Promise<ListedGroup[]> {
  const { brokers, topics } = await client.metadata([kafkaOffsetsTopic]);
  if (topics[0]?.partitions.some(({ leaderId }) => leaderId < 0))
    throw new HighwaterError('LEADER_NOT_AVAILABLE', 'some groups have no coordinator');
  const lists = brokers.map(async ({ nodeId: node }) => {
    const response = await client.send(node, listGroupsApi, {});
    checkKafkaResult(`listing the groups of broker ${node}`, response);
    return response.groups
      .filter(({ groupId }) => selects(groupId))
      .map((group) => ({ ...group, node }));
  });
  return (await Promise.all(lists)).flat();
}

/** Resolves to undefined if `requireStable` is set, and a transaction has offsets pending in these topics. */
async function fetchOffsets(
  client: KafkaClient,
  { node, groupId }: ListedGroup,
  topics: ReadonlySet<string>,
  requireStable: boolean,
): Promise<GroupState['offsets'] | undefined> {
  const subject = `reading the offsets of group "${groupId}"`;
  const response = await client.send(node, offsetFetchApi, { groupId, requireStable });
  checkKafkaResult(subject, response);
  const results = response.topics
    .filter(({ name }) => topics.has(name))
    .flatMap(({ name, partitions }) => partitions.map((result) => ({ ...result, topic: name })));
  if (results.some(({ errorCode }) => errorCode === kafkaErrors.UNSTABLE_OFFSET_COMMIT))
    return undefined;
  return results.map((result) => {
    checkKafkaResult(subject, result);
    const { topic, partitionIndex: partition, committedOffset: offset, metadata } = result;
    return { topic, partition, offset, metadata: metadata ?? '' };
  });
}

/** Resolves to the topics of each member. They are unknown during a rebalance, and in other protocols. */
async function readSubscriptions(
  client: KafkaClient,
  { node, groupId, groupType, protocolType }: ListedGroup,
): Promise<(readonly string[] | undefined)[]> {
  const subject = `describing group "${groupId}"`;
  const type = groupType.toLowerCase();
  if (type === 'consumer' || type === 'share') {
    const request = { groupIds: [groupId] };
    const { groups } = await (type === 'share'
      ? client.send(node, shareGroupDescribeApi, request)
      : client.send(node, consumerGroupDescribeApi, request));
    return groups.flatMap((group) => {
      checkKafkaResult(subject, group);
      return group.members.map(({ subscribedTopicNames, assignment }) => [
        ...subscribedTopicNames,
        ...assignment.topicPartitions.map(({ topicName }) => topicName),
      ]);
    });
  }
  if (type !== 'classic' && type !== '') return [undefined];
  const { groups } = await client.send(node, describeGroupsApi, { groups: [groupId] });
  return groups.flatMap((group) => {
    checkKafkaResult(subject, group);
    return group.members.map(({ memberMetadata }) =>
      protocolType === 'consumer' ? decodeSubscription(memberMetadata) : undefined,
    );
  });
}
