/**
 * Applies committed records to an image. This file defines what each record means.
 *
 * Invariants:
 * 1. Replay is deterministic, so every node computes the same image (rule deterministic-replay).
 * 2. A change with an invalid record advances only the revision, and is reported.
 * 3. The input image is never modified.
 */

import type {
  BrokerRegistered,
  MetadataRecord,
  PartitionState,
  ProducerIdsAllocated,
  QueueChanged,
  RequestDone,
  TopicCreated,
} from '../generated/highwater/metadata/v1/records.ts';
import { aclKey, parseAcl, type UncheckedAcl, validatePrincipal } from '../model/access/acls.ts';
import { type User, validateUser } from '../model/access/users.ts';
import { featureLevels } from '../model/cluster/feature-levels.ts';
import { isUuid, type NodeId, producerId, type TopicId } from '../model/ids.ts';
import { invariant } from '../model/invariant.ts';
import { settingsCharge } from '../model/limits/client-state.ts';
import { limits } from '../model/limits/limits.ts';
import { hasLimits, type Quota } from '../model/limits/quotas.ts';
import { validateListeners } from '../model/network/listeners.ts';
import { type BrokerEpoch, brokerEpoch, type Revision } from '../model/offset.ts';
import { copyUnpooled } from '../model/primitives/buffer-retention.ts';
import { runToEnd, type Steps } from '../model/primitives/steps.ts';
import { allBrokers } from '../model/settings/broker-settings.ts';
import { readQueueSettings } from '../model/settings/queue-settings.ts';
import { isSameConfig } from '../model/settings/setting.ts';
import { inheritedDefaults } from '../model/settings/topic-defaults.ts';
import { readTopicSettings } from '../model/settings/topic-settings.ts';
import {
  dropTopic,
  getDraftTopic,
  type ImageDraft,
  openDraft,
  putPartition,
  putTopic,
  sealDraft,
} from './draft.ts';
import { extendHistory } from './history.ts';
import {
  type BrokerImage,
  defaultsFor,
  emptyImage,
  type MetadataImage,
  type TopicImage,
  topicsUnderDefaults,
} from './image.ts';
import { validatePartitionState, validateTransition } from './partition-validation.ts';
import { PersistentMap } from './persistent-map.ts';
import { type RecordKind, type RecordValue, recordVersion } from './records.ts';
import { isTopicName, normalizeTopicName } from './topic-name.ts';

export interface ReplayResult {
  readonly image: MetadataImage;
  /** Set if the whole change was skipped. */
  readonly rejected: RejectedChange | undefined;
}

/** The first record of a change that could not be applied. */
interface RejectedChange {
  /**
   * True if another software version wrote the record, in which case this node must stop. A merely
   * invalid record is safe to skip, because every node skips it.
   */
  readonly isUnreadable: boolean;
  readonly index: number;
  readonly kind: RecordKind | 'unknown';
  readonly reason: string;
}

/** Applies one change. `revision` is its Raft log index. */
export function replay(
  image: MetadataImage,
  revision: Revision,
  records: Iterable<MetadataRecord>,
): ReplayResult {
  return runToEnd(replayInSteps(image, revision, records));
}

/** Like `replay`, with a step for each record. */
export function* replayInSteps(
  image: MetadataImage,
  revision: Revision,
  records: Iterable<MetadataRecord>,
): Steps<ReplayResult> {
  invariant(revision > image.revision, 'changes must be replayed in order, exactly once');
  const draft = openDraft(image, revision);
  const rejected = yield* replayAll(draft, records);
  return rejected === undefined
    ? { image: sealDraft(draft), rejected }
    : { image: Object.freeze({ ...image, revision }), rejected };
}

/**
 * Rebuilds an image from a snapshot. Any rejected record counts as unreadable: the snapshot's
 * author accepted it, and skipping a snapshot would make every topic look deleted.
 */
export function replaySnapshot(
  revision: Revision,
  records: Iterable<MetadataRecord>,
): ReplayResult {
  return runToEnd(replaySnapshotInSteps(revision, records));
}

/** Like `replaySnapshot`, with a step for each record. */
export function* replaySnapshotInSteps(
  revision: Revision,
  records: Iterable<MetadataRecord>,
): Steps<ReplayResult> {
  const draft = openDraft(emptyImage, revision);
  const rejected = yield* replayAll(draft, records);
  return rejected === undefined
    ? { image: sealDraft(draft), rejected }
    : { image: emptyImage, rejected: { ...rejected, isUnreadable: true } };
}

/**
 * Returns why this node must stop, if it must: it met an unreadable record or an unsupported
 * feature level. Without the level check, an outdated controller would keep voting and deciding,
 * and an outdated broker would retry its registration forever.
 */
export function incompatibilityReason({ image, rejected }: ReplayResult): string | undefined {
  const { maxFeatureLevel } = featureLevels;
  if (image.featureLevel > maxFeatureLevel)
    return `the cluster is at feature level ${image.featureLevel}, but this version supports only up to level ${maxFeatureLevel}; upgrade this node`;
  if (rejected?.isUnreadable !== true) return undefined;
  return `the metadata has a record that this version cannot read: ${rejected.reason}`;
}

/** Whether the change was decided on other metadata. Neither it nor any later one may be applied. */
export function isForeignChange({ rejected }: ReplayResult): boolean {
  return rejected?.kind === 'historyExtended' && !rejected.isUnreadable;
}

/** Applies records until one is rejected. */
function* replayAll(
  draft: ImageDraft,
  records: Iterable<MetadataRecord>,
): Steps<RejectedChange | undefined> {
  let index = 0;
  for (const record of records) {
    const rejected = replayRecord(draft, record, index++);
    if (rejected !== undefined) return rejected;
    yield 5;
  }
  return undefined;
}

function replayRecord(
  draft: ImageDraft,
  record: MetadataRecord,
  index: number,
): RejectedChange | undefined {
  const { body, version } = record;
  if (body === undefined || version !== recordVersion) {
    const problem =
      version === recordVersion
        ? 'unknown record type from a newer version'
        : `record format ${version} instead of ${recordVersion}`;
    // Include the level here, because a rejected snapshot leaves no image to read it from.
    const reason = `${problem}, at feature level ${draft.featureLevel}`;
    return { isUnreadable: true, index, kind: body?.kind ?? 'unknown', reason };
  }
  const reason = replayBody(draft, body);
  return reason === undefined ? undefined : { isUnreadable: false, index, kind: body.kind, reason };
}

/** Applies a record to the draft. Like the functions below, returns a message if it is invalid. */
function replayBody(
  draft: ImageDraft,
  body: NonNullable<MetadataRecord['body']>,
): string | undefined {
  switch (body.kind) {
    case 'brokerRegistered':
      return registerBroker(draft, body.value);
    case 'brokerFenced':
      return updateBroker(draft, body.value, (broker) => ({ ...broker, state: 'fenced' }));
    case 'brokerUnfenced':
      return updateBroker(draft, body.value, unfenced);
    case 'brokerStopping':
      return updateBroker(draft, body.value, (broker) => ({ ...broker, state: 'stopping' }));
    case 'brokerStamped':
      return updateBroker(draft, body.value, (broker) =>
        withStamp(broker, body.value.storageStamp),
      );
    case 'brokerIntentChanged': {
      const { nodeId, intent } = body.value;
      if (intent === 'unspecified') return 'the broker intent must be serve, drain or remove';
      return updateBroker(draft, { nodeId }, (broker) => ({ ...broker, intent }));
    }
    case 'brokerDegradationChanged': {
      const { degradation } = body.value;
      return updateBroker(draft, body.value, (broker) => ({ ...broker, degradation }));
    }
    case 'brokerConfigChanged':
      return setBrokerConfig(draft, body.value);
    case 'brokerRemoved':
      return removeBroker(draft, body.value.nodeId);
    case 'topicCreated':
      return createTopic(draft, body.value);
    case 'topicDeleted':
    case 'topicConfigChanged':
    case 'partitionsAdded':
    case 'partitionChanged':
    case 'electionStarted':
    case 'partitionElected':
      return updateTopic(draft, body);
    case 'clusterFormed':
      return initializeCluster(draft, body.value);
    case 'historyExtended':
    case 'historyRestored':
      return setHistory(draft, body);
    case 'featureLevelFinalized':
      return setFeatureLevel(draft, body.value.level);
    case 'votersChanged':
      return setVoters(draft, body.value.voters);
    case 'producerIdsAllocated':
      return allocateProducerIds(draft, body.value);
    case 'requestDone':
      return rememberRequest(draft, body.value);
    case 'aclAdded':
      return addAcl(draft, body.value);
    case 'aclRemoved':
      draft.acls = draft.acls.delete(aclKey(body.value), draft.owner);
      return undefined;
    case 'userChanged':
      return putUser(draft, body.value);
    case 'quotaChanged':
      return putQuota(draft, body.value);
    case 'groupConfigChanged':
      return setGroupConfig(draft, body.value);
    case 'queueChanged':
      return putQueue(draft, body.value);
    case 'queueDeleted':
      return deleteQueue(draft, body.value.name);
  }
}

function registerBroker(draft: ImageDraft, value: BrokerRegistered): string | undefined {
  const { nodeId, incarnationId, storageId, storedEpoch, storageStamp } = value;
  if (nodeId < 1) return `invalid node ID ${nodeId}; expected 1 or greater`;
  if (!isUuid(incarnationId)) return 'the incarnation ID is not a UUID';
  if (!isUuid(storageId)) return 'the storage ID is not a UUID';
  const error = validateAddress(value) ?? validateListeners(value.listeners);
  if (error !== undefined) return error;
  const before = draft.brokers.get(nodeId);
  const epoch = value.brokerEpoch === 0 ? brokerEpoch(draft.revision) : value.brokerEpoch;
  if (epoch > draft.revision) return `broker epoch ${epoch} is greater than the current revision`;
  if (before !== undefined && epoch <= before.brokerEpoch) {
    return `broker epoch ${epoch} is not greater than the previous epoch ${before.brokerEpoch}`;
  }
  const broker: BrokerImage = {
    ...value,
    brokerEpoch: epoch,
    storedEpoch,
    storageStamp,
    state: 'fenced',
    intent: before?.intent ?? 'serve',
  };
  draft.brokers = draft.brokers.set(nodeId, broker, draft.owner);
  return undefined;
}

function validateAddress(value: BrokerRegistered): string | undefined {
  const { host, port, peerHost, peerPort, rack } = value;
  for (const candidate of [port, peerPort])
    if (candidate < 1 || candidate > 65_535)
      return `invalid port ${candidate}; expected 1 to 65535`;
  for (const candidate of [host, peerHost])
    if (candidate === '' || candidate.length > 255)
      return 'a host name must have 1 to 255 characters';
  return rack.length > 64
    ? `the rack name has ${rack.length} characters; the limit is 64`
    : undefined;
}

/**
 * Replaces a broker with the result of `change`, which may instead return an error. Records about
 * an earlier incarnation are invalid (rule broker-epochs-increase).
 */
function updateBroker(
  draft: ImageDraft,
  target: { readonly nodeId: NodeId; readonly brokerEpoch?: BrokerEpoch },
  change: (broker: BrokerImage) => BrokerImage | string,
): string | undefined {
  const broker = draft.brokers.get(target.nodeId);
  if (broker === undefined) return `broker ${target.nodeId} is not registered`;
  if (target.brokerEpoch !== undefined && target.brokerEpoch !== broker.brokerEpoch) {
    return `epoch ${target.brokerEpoch} of broker ${target.nodeId} is not the registered one, ${broker.brokerEpoch}`;
  }
  const after = change(broker);
  if (typeof after === 'string') return after;
  draft.brokers = draft.brokers.set(target.nodeId, after, draft.owner);
  return undefined;
}

function unfenced(broker: BrokerImage): BrokerImage {
  return { ...broker, state: 'active', storedEpoch: broker.brokerEpoch };
}

function withStamp(broker: BrokerImage, storageStamp: number): BrokerImage | string {
  if (storageStamp >= broker.storageStamp) return { ...broker, storageStamp };
  return `the storage stamp of broker ${broker.nodeId} decreased from ${broker.storageStamp} to ${storageStamp}`;
}

function removeBroker(draft: ImageDraft, nodeId: NodeId): string | undefined {
  const replicas = draft.hosting.get(nodeId)?.replicas ?? 0;
  if (replicas > 0) return `broker ${nodeId} still holds ${replicas} replicas`;
  if (!draft.brokers.has(nodeId)) return `broker ${nodeId} is not registered`;
  draft.brokers = draft.brokers.delete(nodeId, draft.owner);
  draft.brokerConfigs = draft.brokerConfigs.delete(nodeId, draft.owner);
  return undefined;
}

function setBrokerConfig(
  draft: ImageDraft,
  { broker, config }: RecordValue<'brokerConfigChanged'>,
): undefined {
  draft.brokerConfigs = draft.brokerConfigs.set(broker, config, draft.owner);
  const defaults = inheritedDefaults(config);
  if (broker !== allBrokers || isSameConfig(defaults, draft.topicDefaults)) return undefined;
  draft.topicDefaults = defaults;
  for (const { after } of topicsUnderDefaults(draft, defaults)) putTopic(draft, after);
  return undefined;
}

type TopicUpdate = Extract<
  NonNullable<MetadataRecord['body']>,
  {
    kind:
      | 'topicDeleted'
      | 'topicConfigChanged'
      | 'partitionsAdded'
      | 'partitionChanged'
      | 'electionStarted'
      | 'partitionElected';
  }
>;

function updateTopic(draft: ImageDraft, body: TopicUpdate): string | undefined {
  const topic = getDraftTopic(draft, body.value.topicId);
  if (topic === undefined) return `topic ${body.value.topicId} does not exist`;
  switch (body.kind) {
    case 'topicDeleted':
      dropTopic(draft, topic);
      return undefined;
    case 'topicConfigChanged': {
      const { config, tierEpoch } = body.value;
      putTopic(draft, {
        ...topic,
        ...(tierEpoch !== undefined && { tierEpoch }),
        config,
        settings: readTopicSettings(config, defaultsFor(draft, topic)),
      });
      return undefined;
    }
    case 'partitionsAdded':
      return addPartitions(draft, topic, body.value.partitions);
    case 'partitionChanged':
    case 'electionStarted':
    case 'partitionElected':
      return updatePartition(draft, topic, body);
  }
}

function createTopic(draft: ImageDraft, value: TopicCreated): string | undefined {
  const { topicId, name, config, isInternal, tierEpoch } = value;
  const normalized = normalizeTopicName(name);
  if (!isUuid(topicId)) return 'the topic ID is not a UUID';
  if (!isTopicName(name)) return `invalid topic name ${JSON.stringify(name)}`;
  if (draft.topics.has(topicId)) return `topic ${topicId} already exists`;
  if (draft.topicIds.has(normalized))
    return `a topic named ${name}, or with a colliding name, already exists`;
  const topic: TopicImage = {
    topicId,
    name,
    isInternal,
    config,
    settings: readTopicSettings(config, defaultsFor(draft, value)),
    partitions: PersistentMap.empty(),
    ...(tierEpoch !== undefined && { tierEpoch }),
  };
  putTopic(draft, topic);
  draft.topicIds = draft.topicIds.set(normalized, topicId, draft.owner);
  return addPartitions(draft, topic, value.partitions);
}

function addPartitions(
  draft: ImageDraft,
  topic: TopicImage,
  partitions: readonly PartitionState[],
): string | undefined {
  const count = topic.partitions.size + partitions.length;
  if (partitions.length === 0 || count > limits.maxTopicPartitions) {
    return `cannot add ${partitions.length} partitions for a total of ${count}; expected 1 to ${limits.maxTopicPartitions}`;
  }
  let current = topic;
  for (const [i, state] of partitions.entries()) {
    const expected = topic.partitions.size + i;
    if (state.partition !== expected) {
      return `partition ${state.partition} is out of sequence; expected ${expected}`;
    }
    const error = validatePartitionState(draft, topic, state);
    if (error !== undefined) return partitionError(topic.topicId, state, error);
    current = putPartition(draft, current, undefined, state);
  }
  return undefined;
}

function updatePartition(
  draft: ImageDraft,
  topic: TopicImage,
  body: Extract<TopicUpdate, { kind: 'partitionChanged' | 'electionStarted' | 'partitionElected' }>,
): string | undefined {
  const { state } = body.value;
  if (state === undefined) return 'the record has no partition state';
  const before = topic.partitions.get(state.partition);
  if (before === undefined) return `topic ${topic.name} has no partition ${state.partition}`;
  const error =
    validateTransition(body.kind, before, state) ?? validatePartitionState(draft, topic, state);
  if (error !== undefined) return partitionError(topic.topicId, state, error);
  putPartition(draft, topic, before, state);
  return undefined;
}

function partitionError(topicId: TopicId, state: PartitionState, error: string): string {
  return `partition ${topicId}/${state.partition}: ${error}`;
}

function initializeCluster(
  draft: ImageDraft,
  { clusterId, voters, featureLevel }: RecordValue<'clusterFormed'>,
): string | undefined {
  if (draft.clusterId !== undefined) return `the cluster already has ID ${draft.clusterId}`;
  if (!isUuid(clusterId)) return 'the cluster ID is not a UUID';
  Object.assign(draft, { clusterId, voters, featureLevel });
  return undefined;
}

function setHistory(
  draft: ImageDraft,
  { kind, value }: Extract<MetadataRecord['body'], { kind: `history${string}` }>,
): string | undefined {
  const history =
    kind === 'historyRestored' ? value : extendHistory(draft.history, draft.revision, value);
  if (history === undefined) return 'the change is from a forked metadata history';
  draft.history = history;
  return undefined;
}

function setFeatureLevel(draft: ImageDraft, level: number): string | undefined {
  if (level < draft.featureLevel)
    return `feature level ${level} is below the finalized level ${draft.featureLevel}`;
  draft.featureLevel = level;
  return undefined;
}

function setVoters(draft: ImageDraft, voters: MetadataImage['voters']): string | undefined {
  if (!voters.some((voter) => !voter.isLearner)) return 'the quorum needs at least one voter';
  if (new Set(voters.map(({ nodeId }) => nodeId)).size < voters.length)
    return 'the voter set contains a node twice';
  draft.voters = voters;
  return undefined;
}

/** A block that starts below the next free ID would allocate an ID twice (rule producer-ids-never-reused). */
function allocateProducerIds(
  draft: ImageDraft,
  { first, count }: ProducerIdsAllocated,
): string | undefined {
  if (count < 1 || first < draft.nextProducerId || !Number.isSafeInteger(first + count)) {
    return `invalid block of ${count} producer IDs starting at ${first}; the next free ID is ${draft.nextProducerId}`;
  }
  draft.nextProducerId = producerId(first + count);
  return undefined;
}

function rememberRequest(draft: ImageDraft, value: RequestDone): string | undefined {
  const { requestId, response } = value;
  const { owner, requests } = draft;
  if (requestId === '' || requestId.length > limits.maxClientIdBytes)
    return `a request ID must have 1 to ${limits.maxClientIdBytes} characters`;
  if (response.length > limits.maxRememberedResponseBytes)
    return `the stored response has ${response.length} bytes; the limit is ${limits.maxRememberedResponseBytes}`;
  if (requests.byId.has(requestId)) return `request ${requestId} was already applied`;
  const revision = value.revision === 0 ? draft.revision : value.revision;
  let byId = requests.byId.set(requestId, { response: copyUnpooled(response), revision }, owner);
  let order = requests.order.set(requests.next, requestId, owner);
  let { first } = requests;
  for (; order.size > limits.maxRememberedRequests; first++) {
    const oldest = order.get(first);
    order = order.delete(first, owner);
    if (oldest !== undefined) byId = byId.delete(oldest, owner);
  }
  draft.requests = { byId, order, first, next: requests.next + 1 };
  return undefined;
}

function addAcl(draft: ImageDraft, entry: UncheckedAcl): string | undefined {
  const acl = parseAcl(entry);
  if (typeof acl === 'string') return acl;
  draft.acls = draft.acls.set(aclKey(acl), acl, draft.owner);
  return undefined;
}

function putUser(draft: ImageDraft, user: User): string | undefined {
  const error = validateUser(user);
  if (error !== undefined) return error;
  const { users, owner } = draft;
  const { name } = user;
  // Decoded bytes are views that would retain a whole snapshot.
  const credentials = user.credentials.map((credential) => ({
    ...credential,
    salt: copyUnpooled(credential.salt),
    storedKey: copyUnpooled(credential.storedKey),
    serverKey: copyUnpooled(credential.serverKey),
  }));
  draft.users =
    credentials.length === 0
      ? users.delete(name, owner)
      : users.set(name, { name, credentials }, owner);
  return undefined;
}

function setGroupConfig(
  draft: ImageDraft,
  { group, config, owner: principal }: RecordValue<'groupConfigChanged'>,
): undefined {
  const { groupConfigs, owner } = draft;
  draft.groupConfigs =
    config.size === 0
      ? groupConfigs.delete(group, owner)
      : groupConfigs.set(
          group,
          { config, charge: settingsCharge(principal, group, config) },
          owner,
        );
  return undefined;
}

function deleteQueue(draft: ImageDraft, name: string): undefined {
  draft.queues = draft.queues.delete(name, draft.owner);
  return undefined;
}

function putQueue(
  draft: ImageDraft,
  { name, queueId, config, topicIds, routeOwner, owner }: QueueChanged,
): string | undefined {
  if (name === '') return 'the queue name is empty';
  if (!isUuid(queueId)) return 'the queue ID is not a UUID';
  const queue = {
    name,
    queueId,
    config,
    topicIds,
    routeOwner,
    settings: readQueueSettings(config),
    charge: settingsCharge(owner, name, config),
  };
  draft.queues = draft.queues.set(name, queue, draft.owner);
  return undefined;
}

function putQuota(draft: ImageDraft, quota: Quota): string | undefined {
  const { quotas, owner } = draft;
  const { principal } = quota;
  const error = validatePrincipal(principal);
  if (error !== undefined) return error;
  draft.quotas = hasLimits(quota)
    ? quotas.set(principal, quota, owner)
    : quotas.delete(principal, owner);
  return undefined;
}
