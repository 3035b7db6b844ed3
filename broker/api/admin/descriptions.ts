/** Describes the cluster and its topics for operators, from this broker's metadata and replicas. */

import {
  isColocated,
  isUnderReplicated,
  needsOutgoingReplicas,
  partitionMinIsr,
  stableReplicaCount,
  targetReplicas,
} from '../../../proto/metadata/eligibility.ts';
import {
  type BrokerImage,
  clusterSetting,
  defaultPartitionCount,
  defaultReplicaCount,
  defaultsFor,
  type MetadataImage,
  type TopicImage,
  topicNamed,
} from '../../../proto/metadata/image.ts';
import { rackSpread } from '../../../proto/metadata/racks.ts';
import { isTopicName } from '../../../proto/metadata/topic-name.ts';
import type { BackupStatus } from '../../../proto/model/cluster/backup-status.ts';
import { type CoordinatorFailure } from '../../../proto/model/cluster/coordinator-failure.ts';
import type { StorageFindings } from '../../../proto/model/cluster/storage-findings.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { failureToError } from '../../../proto/model/failure.ts';
import { type NodeId, partitionNumber, type TopicId } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { formatHostPort } from '../../../proto/model/network/host-port.ts';
import type { Revision, Term } from '../../../proto/model/offset.ts';
import type { SettingDescription } from '../../../proto/model/settings/setting.ts';
import {
  describeTopicSettings,
  noDefaults,
  type TopicConfigSources,
  topicDefaultSettings,
} from '../../../proto/model/settings/topic-defaults.ts';
import { kafkaTopicSettings } from '../../../proto/model/settings/topic-settings.ts';
import { viaListener } from '../../cluster/broker-addresses.ts';
import type { MetadataSource, PartitionImage } from '../../cluster/metadata-source.ts';
import type { HoldingQueue } from '../../queue/queue-holds.ts';
import {
  type MeasurementDeadline,
  measureLagBytes,
  measureLargestLags,
} from '../../replication/lag-measurement.ts';
import type { Partition } from '../../replication/partition.ts';
import type { ReplicaProgress } from '../../replication/replica-status.ts';
import { type HostedPartitions, noTopicId } from '../hosted-partitions.ts';

export interface ClusterDescription {
  readonly clusterId: string;
  readonly revision: Revision;
  readonly controller: NodeId | undefined;
  readonly term: Term;
  readonly brokers: readonly BrokerDescription[];
  readonly voters: readonly VoterDescription[];
  readonly featureLevel: number;
  readonly partitions: number;
  readonly offlinePartitions: number;
  readonly underReplicatedPartitions: number;
  readonly underMinIsrPartitions: number;
  readonly colocatedPartitions: number;
  readonly displacedPartitions: number;
  readonly poorlySpreadPartitions: number;
  /** Refers to the responding broker only. */
  readonly isDiskFull: boolean;
  /** The partitions that the responding broker fails to upload, if any. */
  readonly failingUploads?: number | undefined;
  /** The coordinators that the responding broker cannot load. */
  readonly failedCoordinators: readonly CoordinatorFailure[];
  readonly holdingQueues: readonly HoldingQueue[];
  readonly storage?: StorageFindings | undefined;
  /** Undefined if the responding broker has no bucket. */
  readonly backup?: BackupStatus | undefined;
}

interface BrokerDescription
  extends Pick<BrokerImage, 'nodeId' | 'rack' | 'machine' | 'brokerEpoch'> {
  /** Empty if the broker lacks the client's listener. */
  readonly address: string;
  readonly state: string;
  readonly degraded: string | undefined;
  readonly probationMs: number | undefined;
  readonly leaders: number;
  readonly replicas: number;
}

interface VoterDescription {
  readonly nodeId: NodeId;
  readonly address: string;
  readonly storageId: string;
  readonly isActive: boolean;
  readonly isLearner: boolean;
  /** The node has registered as a broker with a different storage ID than the voter's. */
  readonly hasLostStorage: boolean;
}

export interface TopicDescription {
  readonly topicId: TopicId;
  readonly name: string;
  readonly partitions: readonly PartitionDescription[];
  readonly settings: readonly SettingDescription[];
}

interface PartitionDescription extends PartitionImage {
  /** Empty unless this broker hosts the partition. Only the leader reports on followers. */
  readonly progress: readonly ReplicaProgress[];
  /** Text that completes "waiting for …", or empty if nothing is blocked. */
  readonly waitingFor: string;
}

export function describeCluster(
  metadata: MetadataSource,
  isDiskFull: boolean,
  listener?: string,
): Omit<ClusterDescription, 'failedCoordinators'> {
  const { image, activeController } = metadata;
  // An empty image would look like a healthy cluster.
  if (image.clusterId === undefined) {
    const message = 'this broker has not registered with a controller since it started';
    throw new HighwaterError('CONTROLLER_NOT_AVAILABLE', message, {
      details: { unregistered: 'true' },
    });
  }
  let underReplicatedPartitions = 0;
  let underMinIsrPartitions = 0;
  let colocatedPartitions = 0;
  const spreads = { best: 0, displaced: 0, improvable: 0 };
  for (const topic of image.topics.values()) {
    for (const partition of topic.partitions.values()) {
      if (isUnderReplicated(partition)) underReplicatedPartitions++;
      if (partition.isr.length < partitionMinIsr(topic, partition)) underMinIsrPartitions++;
      if (isColocated(image, partition)) colocatedPartitions++;
      spreads[rackSpread(image.brokers, partition)]++;
    }
  }
  return {
    clusterId: image.clusterId,
    revision: image.revision,
    controller: activeController,
    term: metadata.term,
    brokers: Array.from(image.brokers.values(), (broker) =>
      describeBroker(image, broker, listener),
    ),
    voters: image.voters.map(({ nodeId, storageId, isLearner, ...address }) => ({
      nodeId,
      address: formatHostPort(address),
      storageId,
      isActive: nodeId === activeController,
      isLearner,
      hasLostStorage: (image.brokers.get(nodeId)?.storageId ?? storageId) !== storageId,
    })),
    featureLevel: image.featureLevel,
    partitions: image.partitionCount,
    offlinePartitions: image.leaderlessCount,
    underReplicatedPartitions,
    underMinIsrPartitions,
    colocatedPartitions,
    displacedPartitions: spreads.displaced,
    poorlySpreadPartitions: spreads.improvable,
    isDiskFull,
    holdingQueues: [],
  };
}

function describeBroker(
  image: MetadataImage,
  broker: BrokerImage,
  listener: string | undefined,
): BrokerDescription {
  const { nodeId, rack, state, intent, brokerEpoch, degradation } = broker;
  const hosting = image.hosting.get(nodeId);
  const address = viaListener(broker, listener);
  return {
    nodeId,
    address: address === undefined ? '' : formatHostPort(address),
    rack,
    machine: broker.machine,
    state: intent === 'serve' ? state : `${state}, ${intent}`,
    degraded: degradation?.cause,
    probationMs: degradation?.isOnProbation ? degradation.probationMs : undefined,
    brokerEpoch,
    leaders: hosting?.leaders ?? 0,
    replicas: hosting?.replicas ?? 0,
  };
}

export async function describeTopic(
  image: MetadataImage,
  partitions: HostedPartitions,
  name: string,
  deadline: MeasurementDeadline,
): Promise<TopicDescription> {
  const topic = topicNamed(image, name);
  if (topic === undefined) {
    // `find` distinguishes an unknown topic from a broker that is still starting.
    const found = partitions.find({
      topicId: noTopicId,
      topic: name,
      partition: partitionNumber(0),
    });
    invariant(found.kind === 'failed', 'every hosted partition must be in the metadata');
    const details = new Map(found.failure.details);
    if (isTopicName(name)) details.set('topic', name);
    throw failureToError({ ...found.failure, details });
  }
  const { topicId } = topic;
  const states = [...topic.partitions.values()];
  const replicas = states.map(({ partition }) => partitions.replica(topicId, partition));
  const progress = await measureProgress(replicas, deadline);
  return {
    topicId,
    name,
    partitions: states.map((state, index) => ({
      ...state,
      progress: progress[index] ?? [],
      waitingFor:
        state.leader === undefined
          ? describeElection(image, topic, state)
          : describeReassignment(image, topic, state, state.leader),
    })),
    settings: describeTopicSettings(configSources(image, topic)).filter(isWorthListing),
  };
}

export function configSources(image: MetadataImage, topic: TopicImage): TopicConfigSources {
  const first = topic.partitions.get(partitionNumber(0));
  const replicas = first === undefined ? 1 : stableReplicaCount(first);
  return { config: topic.config, defaults: defaultsFor(image, topic), replicas };
}

/** Describes what a topic gets if it is created without any settings. */
export function describeTopicDefaults(image: MetadataImage): SettingDescription[] {
  const inherited = describeTopicSettings({
    config: noDefaults,
    defaults: image.topicDefaults,
    replicas: Infinity,
  });
  return topicDefaultSettings
    .map(
      ({ name, description }) =>
        inherited.find((setting) => setting.name === name) ?? {
          name,
          value: String(
            name === 'num.partitions' ? defaultPartitionCount(image) : defaultReplicaCount(image),
          ),
          isDefault: true,
          isClusterDefault: clusterSetting(image, name) !== undefined,
          description,
        },
    )
    .filter(isWorthListing);
}

/** Leaves out the settings that exist only for Kafka's tools, unless someone has set them. */
function isWorthListing({ name, isDefault, isClusterDefault }: SettingDescription): boolean {
  return (
    !isDefault ||
    isClusterDefault === true ||
    !kafkaTopicSettings.some((other) => other.name === name)
  );
}

/**
 * Returns each replica's progress, with follower lag in bytes for as many as the deadline allows.
 */
export async function measureProgress(
  replicas: readonly (Partition | undefined)[],
  deadline: MeasurementDeadline,
): Promise<ReplicaProgress[][]> {
  const measured = await measureLargestLags(
    replicas.map((replica) => ({ replica, rows: replica?.status.progress() ?? [] })),
    deadline,
    ({ rows: [own, ...followers] }) =>
      Math.max(0, ...followers.map(({ storedEnd }) => (own?.logEndOffset ?? 0) - storedEnd)),
    async ({ replica, rows }) => ({
      replica,
      rows: replica ? await withLagBytes(replica, rows) : [],
    }),
  );
  return measured.map(({ rows }) => rows);
}

async function withLagBytes(
  { log }: Partition,
  rows: readonly ReplicaProgress[],
): Promise<ReplicaProgress[]> {
  const behind = rows.filter(({ lagBytes }) => lagBytes === undefined);
  const bytes = await measureLagBytes(
    log,
    new Map(behind.map((row) => [row.nodeId, row.storedEnd])),
  );
  return rows.map((row) => ({ ...row, lagBytes: row.lagBytes ?? bytes.get(row.nodeId) }));
}

function describeElection(
  { brokers }: MetadataImage,
  topic: TopicImage,
  state: PartitionImage,
): string {
  const { partition, isr, elr, semiSyncMembers } = state;
  const members = new Set([...isr, ...elr, ...semiSyncMembers]);
  const down = [...members].filter((node) => brokers.get(node)?.state === 'fenced');
  const awaited = down.length === 0 ? '' : ` (broker ${down.join(', ')} down)`;
  const election = isr.length + elr.length === 0 ? 'an unclean election' : `an election${awaited}`;
  // Only the controllers have the replicas' election reports.
  return `${election}: cluster elect ${topic.name}/${partition} --dry-run shows what each replica has`;
}

function describeReassignment(
  { brokers }: MetadataImage,
  topic: TopicImage,
  state: PartitionImage,
  leader: NodeId,
): string {
  const { adding, removing, isr } = state;
  const staying = targetReplicas(state);
  // Even after the new replicas catch up, none is removed while too few remaining ones are in sync.
  const isRemovalBlocked =
    adding.length === 0 && removing.length > 0 && needsOutgoingReplicas(topic, state);
  const behind = (isRemovalBlocked ? staying : adding)
    .filter((node) => !isr.includes(node))
    .map((node) => (brokers.get(node)?.state === 'fenced' ? `${node} (fenced)` : node));
  if (behind.length > 0) return `a reassignment: broker ${behind.join(', ')} to catch up`;
  if (state.needsVerification && !removing.includes(leader))
    return `a reassignment: broker ${leader} to verify its log, and to repair any damage that health lists`;
  const inSync = staying.filter((node) => isr.includes(node));
  const areDrained = inSync.every((node) => brokers.get(node)?.intent !== 'serve');
  if (!removing.includes(leader) || !areDrained) return '';
  return `a reassignment: broker ${inSync.map((node) => `${node} (drained)`).join(' or ')} to lead`;
}
