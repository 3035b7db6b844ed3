/** Creating and deleting topics, adding partitions and changing topic settings. */

import {
  isDegraded,
  partitionMinIsr,
  stableReplicaCount,
  targetReplicas,
} from '../../../../proto/metadata/eligibility.ts';
import {
  defaultPartitionCount,
  defaultReplicaCount,
  defaultsFor,
  type MetadataImage,
  remainingMachineCount,
  type TopicImage,
} from '../../../../proto/metadata/image.ts';
import { recoveryEpochFloor } from '../../../../proto/metadata/quorum-recovery.ts';
import {
  type MetadataRecord,
  type PartitionState,
  partitionsAddedRecords,
  record,
  topicCreatedRecords,
} from '../../../../proto/metadata/records.ts';
import { type NodeId, partitionNumber, type TopicId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, partitionEpoch } from '../../../../proto/model/offset.ts';
import { normalizeSettings } from '../../../../proto/model/settings/setting.ts';
import {
  acceptedTopicSettings,
  readTopicSetting,
  readTopicSettings,
  validateTopicSetting,
} from '../../../../proto/model/settings/topic-settings.ts';
import {
  decided,
  type EventDraft,
  findAlterableTopic,
  type Outcome,
  type Rejection,
  rejected,
} from '../decision.ts';
import { type AvoidedBrokers, noAvoidedBrokers } from '../elections/successor.ts';
import { nextState, partitionChangedRecord, withIsr } from '../partition-state.ts';
import { advanceReassignment } from '../reassignment.ts';
import { diffSettings, editSettings, formatSettings, type SettingEdits } from '../settings.ts';
import { chooseRackGoal, placeReplicas } from './placement.ts';
import { aboveLostCluster, prepareTakeover, type Takeover } from './takeover.ts';
import {
  validateAssignment,
  validateCapacity,
  validateConfig,
  validateLimits,
  validatePartitionCount,
  validateReplicationFactor,
  validateTopicName,
} from './validation.ts';

export interface CreateTopic {
  readonly name: string;
  /** Defaults to the length of `assignment`, or `defaultPartitionCount`. */
  readonly partitions: number | undefined;
  /** Defaults to `defaultReplicaCount`. */
  readonly replicationFactor: number | undefined;
  readonly config: ReadonlyMap<string, string>;
  /** The replicas of each partition, or empty for automatic placement. */
  readonly assignment: readonly (readonly NodeId[])[];
  readonly validateOnly: boolean;
  readonly isInternal: boolean;
  readonly takeover?: Takeover | undefined;
}

/** Random values, supplied by the caller so that the decision stays pure. */
interface TopicRandomness {
  readonly topicId: TopicId;
  /** In [0, 1). */
  readonly random: number;
}

export function decideCreateTopic(
  image: MetadataImage,
  request: CreateTopic,
  { topicId: newId, random }: TopicRandomness,
  full?: ReadonlySet<NodeId>,
): Outcome<{ readonly topicId: TopicId }> {
  const { name, isInternal, takeover } = request;
  const config = normalizeSettings(acceptedTopicSettings, request.config);
  const topicId = takeover?.topicId ?? newId;
  // Check the name first, so that an existing topic gives TOPIC_EXISTS even if brokers are down.
  const badName = validateTopicName(image, name, isInternal);
  if (badName !== undefined) return badName;
  const shape = resolveShape(image, request);
  if ('code' in shape) return shape;
  // Internal topics are exempt, so that consumer groups work in a cluster at its limits.
  const tooMany = isInternal ? undefined : validateCapacity(image, sizeOf(shape));
  const settings = readTopicSettings(config, defaultsFor(image, request));
  const rejection = validateConfig(config, shape) ?? validateLimits({ name, settings }) ?? tooMany;
  if (rejection !== undefined) return rejection;
  const preparation = takeover === undefined ? [] : prepareTakeover(image, takeover, settings);
  if ('code' in preparation) return preparation;
  if (request.validateOnly) return decided({ topicId });
  const isAutomatic = request.assignment.length === 0;
  const placed = isAutomatic
    ? placeReplicas(image, { ...shape, settings, existing: [], random, full })
    : request.assignment;
  const partitions = placed
    .map((replicas, i) => newPartition(image, { settings }, i, { replicas, isAutomatic }))
    .map((fresh) => (takeover === undefined ? fresh : aboveLostCluster(fresh, takeover)));
  const event = {
    kind: 'topic-created',
    subject: name,
    reason: 'admin request',
    details: {
      topicId,
      ...shape,
      settings: formatSettings(config),
    },
  } as const;
  const continued = takeover?.tierEpoch ? { tierEpoch: takeover.tierEpoch } : {};
  const created = topicCreatedRecords({
    topicId,
    name,
    isInternal,
    config,
    partitions,
    ...continued,
  });
  return decided({ topicId }, [...preparation, ...created], [event]);
}

/** Brokers delete a topic's data only in response to this record (rule explicit-deletion). */
export function decideDeleteTopic(
  image: MetadataImage,
  name: string,
  expectedId?: TopicId,
): Outcome<undefined> {
  const topic = findAlterableTopic(image, name);
  if ('code' in topic) return topic;
  const { topicId } = topic;
  if (expectedId !== undefined && expectedId !== topicId)
    return rejected(
      'UNKNOWN_TOPIC',
      `topic "${name}" has ID ${topicId}, but the request expected ${expectedId}; it may have been deleted and recreated`,
    );
  const details = { topicId, partitions: topic.partitions.size };
  const event = {
    kind: 'topic-deleted',
    subject: name,
    reason: 'admin request',
    details,
  } as const;
  return decided(undefined, [record('topicDeleted', { topicId })], [event]);
}

interface AddPartitions {
  readonly name: string;
  /** The partition count after the change. */
  readonly total: number;
  /** The replicas of each new partition. Absent for automatic placement. */
  readonly assignment?: readonly (readonly NodeId[])[] | undefined;
}

export function decideAddPartitions(
  image: MetadataImage,
  request: AddPartitions,
  random: number,
  full?: ReadonlySet<NodeId>,
): Outcome<undefined> {
  const topic = findAlterableTopic(image, request.name);
  if ('code' in topic) return topic;
  const current = topic.partitions.size;
  const first = topic.partitions.get(partitionNumber(0));
  const replicationFactor = first === undefined ? 1 : currentReplicationFactor(image, first);
  const shape = { partitions: request.total - current, replicationFactor };
  const rejection =
    validateGrowth(request.name, current, request.total) ??
    validateReplicationFactor(image, replicationFactor) ??
    (request.assignment && validateAddedAssignment(image, request.assignment, shape)) ??
    validateCapacity(image, sizeOf(shape));
  if (rejection !== undefined) return rejection;
  const placed =
    request.assignment ??
    placeReplicas(image, {
      ...shape,
      settings: topic.settings,
      existing: topic.partitions.values(),
      random,
      full,
    });
  const isAutomatic = request.assignment === undefined;
  const partitions = placed.map((replicas, i) =>
    aboveLostHistory(image, newPartition(image, topic, current + i, { replicas, isAutomatic })),
  );
  const { topicId } = topic;
  const details = { from: current, to: request.total };
  const event = {
    kind: 'partitions-added',
    subject: request.name,
    reason: 'admin request',
    details,
  } as const;
  return decided(undefined, partitionsAddedRecords({ topicId, partitions }), [event]);
}

function validateAddedAssignment(
  image: MetadataImage,
  assignment: readonly (readonly NodeId[])[],
  { partitions, replicationFactor }: Shape,
): Rejection | undefined {
  const replicas = assignment[0]?.length ?? 0;
  if (assignment.length === partitions && replicas === replicationFactor)
    return validateAssignment(image, assignment);
  return rejected(
    'INVALID_REASSIGNMENT',
    `the assignment has ${assignment.length} new partitions with ${replicas} replicas; expected ${partitions} with ${replicationFactor}`,
  );
}

function validateGrowth(name: string, current: number, total: number): Rejection | undefined {
  const rejection = validatePartitionCount(total, current + 1);
  if (rejection === undefined || total > current) return rejection;
  const message =
    total === current
      ? `the partition count of "${name}" is already ${current}`
      : `cannot reduce the partition count of "${name}" from ${current} to ${total}`;
  return { ...rejection, message };
}

/**
 * While a reassignment can still be cancelled, uses the larger of its old and new replica counts.
 */
function currentReplicationFactor(image: MetadataImage, state: PartitionState): number {
  const former = state.adding.length > 0 ? state.formerReplicas.length : 0;
  return Math.max(targetReplicas(state).length, Math.min(former, remainingMachineCount(image)));
}

interface Shape {
  readonly partitions: number;
  readonly replicationFactor: number;
}

function sizeOf({ partitions, replicationFactor }: Shape) {
  return { partitions, replicas: partitions * replicationFactor };
}

function resolveShape(image: MetadataImage, request: CreateTopic): Shape | Rejection {
  const { assignment } = request;
  const [first] = assignment;
  if (first !== undefined) {
    const rejection =
      validatePartitionCount(assignment.length, 1) ?? validateAssignment(image, assignment);
    if (rejection !== undefined) return rejection;
    const shape = { partitions: assignment.length, replicationFactor: first.length };
    if ((request.partitions ?? shape.partitions) !== shape.partitions) {
      return rejected(
        'INVALID_PARTITIONS',
        `the request specifies ${request.partitions} partitions, but the assignment has ${shape.partitions}`,
      );
    }
    const isMismatch = (request.replicationFactor ?? first.length) !== first.length;
    if (!isMismatch) return shape;
    return rejected(
      'INVALID_REPLICATION_FACTOR',
      `the request specifies replication factor ${request.replicationFactor}, but the assignment has ${first.length} replicas per partition`,
    );
  }
  const partitions = request.partitions ?? defaultPartitionCount(image);
  const replicationFactor =
    request.replicationFactor ?? defaultReplicaCount(image, request.isInternal);
  const rejection =
    validatePartitionCount(partitions, 1) ?? validateReplicationFactor(image, replicationFactor);
  return rejection ?? { partitions, replicationFactor };
}

/**
 * All replicas start empty, so the first active one leads without an election. If the ISR is below
 * min ISR, nothing can be committed, so the inactive replicas go in the ELR (rule elr-below-min-isr).
 */
function newPartition(
  image: MetadataImage,
  topic: Pick<TopicImage, 'settings'>,
  number: number,
  {
    replicas,
    isAutomatic,
  }: { readonly replicas: readonly NodeId[]; readonly isAutomatic: boolean },
): PartitionState {
  const isr = replicas.filter((node) => image.brokers.get(node)?.state === 'active');
  const state: PartitionState = {
    partition: partitionNumber(number),
    leader: isr.find((node) => !isDegraded(image, node)) ?? isr[0],
    leaderEpoch: leaderEpoch(1),
    partitionEpoch: partitionEpoch(1),
    replicas,
    isr,
    elr: [],
    lastKnownElr: [],
    semiSyncMembers: [],
    semiSyncReplicas: 0,
    adding: [],
    removing: [],
    formerReplicas: [],
    suspects: [],
    unconfirmed: [],
    electionCause: 'unspecified',
    rackGoal: isAutomatic ? chooseRackGoal(image, replicas) : undefined,
  };
  if (isr.length >= partitionMinIsr(topic, state)) return state;
  return { ...state, elr: replicas.filter((node) => !isr.includes(node)) };
}

/**
 * A quorum recovery may have lost a partition with this number, whose logs and consumer positions
 * still exist. To keep them apart, the new partition starts in a higher epoch, as if an unclean
 * election had discarded all earlier data.
 */
function aboveLostHistory(image: MetadataImage, fresh: PartitionState): PartitionState {
  const floor = recoveryEpochFloor(image);
  if (floor === 0) return fresh;
  return {
    ...fresh,
    leaderEpoch: leaderEpoch(floor + fresh.leaderEpoch),
    partitionEpoch: partitionEpoch(floor + fresh.partitionEpoch),
    // Below the first leader epoch, because an uncleanly elected leader discards data after
    // corruption.
    uncleanEpoch: leaderEpoch(floor),
  };
}

/** Changes a topic's settings. Commits nothing if they already have the requested values. */
export function decideAlterTopic(
  image: MetadataImage,
  request: SettingEdits & { readonly name: string },
  avoided: AvoidedBrokers = noAvoidedBrokers,
): Outcome<undefined> {
  const topic = findAlterableTopic(image, request.name);
  if ('code' in topic) return topic;
  const defaults = defaultsFor(image, topic);
  const config = editSettings(topic.config, request, acceptedTopicSettings, defaults);
  if ('code' in config) return config;
  // These are two names for one setting, so a new value under either replaces the other.
  const synonyms = ['unclean.recovery', 'unclean.leader.election.enable'];
  const [replaced, alsoUnset] = synonyms.filter((name) => !request.set.has(name));
  if (replaced !== undefined && alsoUnset === undefined) config.delete(replaced);
  // Keep settings written by a newer version without validating them. They have no effect here.
  const toValidate = [...config].filter(
    ([name, value]) =>
      topic.config.get(name) !== value || validateTopicSetting(name, value) === undefined,
  );
  const shape = {
    partitions: topic.partitions.size,
    replicationFactor: smallestReplicaCount(topic),
  };
  const rejection = validateConfig(new Map(toValidate), shape);
  if (rejection !== undefined) return rejection;
  const details = diffSettings(topic.config, config);
  if (details === undefined) return decided(undefined);
  const altered = { ...topic, config, settings: readTopicSettings(config, defaults) };
  const partitions = decideSettingsChange(image, topic, altered, avoided);
  if (partitions.kind === 'rejected') return partitions;
  // The revision keeps a recovered quorum from reusing a number.
  const untiered =
    topic.settings.isTiered && !altered.settings.isTiered
      ? { tierEpoch: Math.max((topic.tierEpoch ?? 0) + 1, image.revision) }
      : {};
  return decided(
    undefined,
    [
      record('topicConfigChanged', { topicId: topic.topicId, config, ...untiered }),
      ...partitions.records,
    ],
    [
      { kind: 'topic-altered', subject: request.name, reason: 'admin request', details },
      ...partitions.events,
    ],
  );
}

/**
 * Checks a change to a topic's effective settings, whether its own or inherited, and returns the
 * changes to its partitions that must be committed with it.
 */
export function decideSettingsChange(
  image: MetadataImage,
  topic: TopicImage,
  altered: TopicImage,
  avoided: AvoidedBrokers,
): Outcome<undefined> {
  const { topicId } = altered;
  const rejection = validateLimits(altered) ?? validateEndOfTiering(topic, altered);
  if (rejection !== undefined) return rejection;
  const records: MetadataRecord[] = [];
  const events: EventDraft[] = [];
  for (const partition of applyMinIsrChange(topic, altered)) {
    // A reassignment may have been blocked by the old min ISR, and no proposal may come to resume
    // it.
    const steps = advanceReassignment(image, { topic: altered, partition }, avoided);
    records.push(partitionChangedRecord(topicId, partition), ...steps.records);
    events.push(...steps.events);
  }
  return decided(undefined, records, events);
}

/** Ending tiering gives up the records that are only in the bucket, so it must be asked for by name. */
function validateEndOfTiering(
  { name, settings: before }: TopicImage,
  { config, settings }: TopicImage,
): Rejection | undefined {
  if (!before.isTiered || settings.isTiered) return undefined;
  if (settings.remoteStorage)
    return rejected(
      'INVALID_CONFIG',
      `topic "${name}" must keep cleanup.policy=delete while it is tiered, because its older records may be only in remote storage; turn tiering off first, or copy it to a new topic`,
    );
  if (readTopicSetting(config, 'remote.log.delete.on.disable')) return undefined;
  return rejected(
    'INVALID_CONFIG',
    `turning off remote.storage.enable deletes the records of "${name}" that are only in remote storage; to accept that, also set remote.log.delete.on.disable=true`,
  );
}

/**
 * Raises the epoch of each partition whose min ISR changes, which invalidates proposals based on
 * the old value. A leader could otherwise consider a smaller ISR sufficient, and advance the high
 * watermark past a replica that the controller keeps in the ELR.
 */
function* applyMinIsrChange(
  before: TopicImage,
  after: TopicImage,
): IterableIterator<PartitionState> {
  if (before.settings.minInsyncReplicas === after.settings.minInsyncReplicas) return;
  for (const state of before.partitions.values()) {
    if (partitionMinIsr(before, state) === partitionMinIsr(after, state)) continue;
    yield nextState(after, state, withIsr(state, state.isr));
  }
}

/** Returns the lowest replica count of any partition, before or after its reassignment. */
function smallestReplicaCount(topic: TopicImage): number {
  let least = Infinity;
  for (const partition of topic.partitions.values())
    least = Math.min(least, stableReplicaCount(partition));
  return least;
}
