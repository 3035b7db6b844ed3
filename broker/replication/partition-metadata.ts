/** From the metadata image to what one replica and its log want to know. */
import type { PartitionState } from '../../proto/generated/highwater/metadata/v1/records.ts';
import {
  isLeaving,
  isServing,
  mayJoinIsr,
  partitionMinIsr,
  partitionSemiSyncReplicas,
} from '../../proto/metadata/eligibility.ts';
import type { HostedPartition, MetadataImage, TopicImage } from '../../proto/metadata/image.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { brokerEpoch } from '../../proto/model/offset.ts';
import { defaultLogConfig, type LogConfig } from '../storage/log-config.ts';
import type { LogKey } from '../storage/log-key.ts';
import type { PartitionMetadata, PartitionSettings, ReplicaMetadata } from './core/metadata.ts';

/** The log of a replica that is hosted here. */
export function toLogKey({ topic, partition }: HostedPartition): LogKey {
  return { topicId: topic.topicId, partition: partition.partition };
}

/** What is committed about a partition, as the replica's core takes it. */
export function partitionMetadata(
  image: MetadataImage,
  topic: TopicImage,
  state: PartitionState,
): PartitionMetadata {
  return {
    leader: state.leader,
    leaderEpoch: state.leaderEpoch,
    partitionEpoch: state.partitionEpoch,
    replicas: replicasOf(image, { topic, partition: state }),
    isr: state.isr,
    elr: state.elr,
    semiSyncMembers: state.semiSyncMembers,
    semiSyncReplicas: state.semiSyncReplicas,
    uncleanEpoch: state.uncleanEpoch,
    settings: settingsOf(topic, state),
  };
}

/**
 * What thousands of partitions have alike is one object: a lost broker changes all of them in one turn, and every
 * batch asks for both. Of each topic, and of each list of nodes, the last one is remembered.
 */
const lastSettings = new WeakMap<TopicImage['settings'], PartitionSettings>();
const lastReplicas = new WeakMap<readonly NodeId[], readonly ReplicaMetadata[]>();

function settingsOf(topic: TopicImage, state: PartitionState): PartitionSettings {
  const { settings } = topic;
  const minInsyncReplicas = partitionMinIsr(topic, state);
  const semiSyncReplicas = partitionSemiSyncReplicas(topic, state);
  const last = lastSettings.get(settings);
  if (last?.minInsyncReplicas === minInsyncReplicas && last.semiSyncReplicas === semiSyncReplicas)
    return last;
  const made = {
    minInsyncReplicas,
    semiSyncReplicas,
    semiSyncTimeoutMs: settings.semiSyncTimeoutMs,
    semiSyncOnTimeout: settings.semiSyncOnTimeout,
    lagTimeMaxMs: settings.maxLagTimeMs,
    isCompacted: settings.compacts,
  };
  lastSettings.set(settings, made);
  return made;
}

function replicasOf(image: MetadataImage, hosted: HostedPartition): readonly ReplicaMetadata[] {
  const { replicas } = hosted.partition;
  const made = replicas.map((node) => replicaMetadata(image, hosted, node));
  const last = lastReplicas.get(replicas);
  const isSame = last?.every(
    ({ brokerEpoch: epoch, isEligible, isLeaving: leaves }, at) =>
      epoch === made[at]?.brokerEpoch &&
      isEligible === made[at].isEligible &&
      leaves === made[at].isLeaving,
  );
  if (last !== undefined && isSame === true) return last;
  lastReplicas.set(replicas, made);
  return made;
}

/** A broker that is not registered has no incarnation that could be proposed. */
function replicaMetadata(
  image: MetadataImage,
  hosted: HostedPartition,
  node: NodeId,
): ReplicaMetadata {
  const broker = image.brokers.get(node);
  return {
    nodeId: node,
    brokerEpoch: broker?.brokerEpoch ?? brokerEpoch(0),
    isEligible: mayJoinIsr(image, hosted, node),
    isLeaving: isLeaving(hosted.partition, node),
  };
}

/** True if replicas have to be told of the brokers anew; not of their storage stamps, which change all the time. */
export function brokersDiffer(before: MetadataImage, after: MetadataImage): boolean {
  return after.brokers
    .changesSince(before.brokers)
    .some(
      ({ key, before: was, after: is }) =>
        isServing(before, key) !== isServing(after, key) || was?.brokerEpoch !== is?.brokerEpoch,
    );
}

const logConfigs = new WeakMap<TopicImage['settings'], LogConfig>();

/** The settings that a topic's logs obey: one object for all of them, which every batch asks. */
export function topicLogConfig(topic: TopicImage | undefined): LogConfig {
  if (topic === undefined) return defaultLogConfig;
  const config = logConfigs.get(topic.settings) ?? makeLogConfig(topic);
  logConfigs.set(topic.settings, config);
  return config;
}

function makeLogConfig({ settings }: TopicImage): LogConfig {
  return {
    flush: settings.flush,
    segmentBytes: settings.segmentBytes,
    segmentMs: settings.segmentMs,
    retentionMs: (settings.deletes ? settings.retentionMs : undefined) ?? -1,
    retentionBytes: (settings.deletes ? settings.retentionBytes : undefined) ?? -1,
    producerExpiryMs: defaultLogConfig.producerExpiryMs,
    compaction: settings.compacts
      ? {
          minDirtyRatio: settings.minDirtyRatio,
          minLagMs: settings.minCompactionLagMs,
          deleteRetentionMs: settings.deleteRetentionMs,
        }
      : undefined,
  };
}
