/** Derives the inputs of a replica and the configuration of its log from the metadata image. */
import type { PartitionState } from '../../proto/generated/highwater/metadata/v1/records.ts';
import {
  delaysWrites,
  isServing,
  isSidelined,
  mayJoinIsr,
  partitionMinIsr,
  partitionSemiSyncReplicas,
} from '../../proto/metadata/eligibility.ts';
import type { HostedPartition, MetadataImage, TopicImage } from '../../proto/metadata/image.ts';
import { findNeighbor } from '../../proto/metadata/machines.ts';
import { transactionsTopic } from '../../proto/metadata/topic-name.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { brokerEpoch } from '../../proto/model/offset.ts';
import { defaultLogConfig, type LogConfig } from '../storage/log-config.ts';
import type { PartitionMetadata, PartitionSettings, ReplicaMetadata } from './core/metadata.ts';

/** Converts a partition's committed state to the form that the core takes. */
export function partitionMetadata(
  image: MetadataImage,
  topic: TopicImage,
  state: PartitionState,
): PartitionMetadata {
  return {
    leader: state.leader,
    leaderEpoch: state.leaderEpoch,
    partitionEpoch: state.partitionEpoch,
    replicas: sharedReplicas(image, { topic, partition: state }),
    duplicates: findDuplicates(image, state),
    degraded: findDegraded(image, { topic, partition: state }),
    isr: state.isr,
    elr: state.elr,
    semiSyncMembers: state.semiSyncMembers,
    semiSyncReplicas: state.semiSyncReplicas,
    uncleanEpoch: state.uncleanEpoch,
    settings: sharedSettings(topic, state),
  };
}

function findDegraded(
  image: MetadataImage,
  hosted: HostedPartition,
): PartitionMetadata['degraded'] {
  const nodes = hosted.partition.replicas.filter((node) => delaysWrites(image, node));
  if (nodes.length === 0) return undefined;
  return new Map(
    nodes.map((node) => [node, isSidelined(image, hosted, node) ? 'sidelined' : 'needed']),
  );
}

/**
 * Replicas that shared a machine before the reassignment are left out. They counted separately until
 * then, and the reassignment that separates them must not stop writes.
 */
function findDuplicates(
  { brokers }: MetadataImage,
  { replicas, formerReplicas }: PartitionState,
): PartitionMetadata['duplicates'] {
  if (formerReplicas.length === 0) return undefined;
  const originals = [...formerReplicas];
  const duplicates = new Map<NodeId, NodeId>();
  for (const node of replicas) {
    if (originals.includes(node)) continue;
    const original = findNeighbor(brokers, originals, node);
    if (original === undefined) originals.push(node);
    else duplicates.set(node, original);
  }
  return duplicates.size === 0 ? undefined : duplicates;
}

/**
 * Equal settings and replica lists are shared between partitions. Losing a broker updates thousands
 * of partitions in one tick, and both objects are read for every batch.
 */
const lastSettings = new WeakMap<TopicImage['settings'], PartitionSettings>();
const lastReplicas = new WeakMap<readonly NodeId[], readonly ReplicaMetadata[]>();

function sharedSettings(topic: TopicImage, state: PartitionState): PartitionSettings {
  const { settings } = topic;
  const minInsyncReplicas = partitionMinIsr(topic, state);
  const semiSyncReplicas = partitionSemiSyncReplicas(topic, state);
  const last = lastSettings.get(settings);
  if (last?.minInsyncReplicas === minInsyncReplicas && last.semiSyncReplicas === semiSyncReplicas)
    return last;
  const built = {
    minInsyncReplicas,
    semiSyncReplicas,
    semiSyncTimeoutMs: settings.semiSyncTimeoutMs,
    semiSyncOnTimeout: settings.semiSyncOnTimeout,
    maxLagTimeMs: settings.maxLagTimeMs,
    isCompacted: settings.compacts,
    isTiered: settings.isTiered,
  };
  lastSettings.set(settings, built);
  return built;
}

function sharedReplicas(image: MetadataImage, hosted: HostedPartition): readonly ReplicaMetadata[] {
  const { replicas } = hosted.partition;
  const built = replicas.map((node) => replicaMetadata(image, hosted, node));
  const last = lastReplicas.get(replicas);
  const isSame = last?.every(
    ({ brokerEpoch: epoch, isEligible }, index) =>
      epoch === built[index]?.brokerEpoch && isEligible === built[index].isEligible,
  );
  if (last !== undefined && isSame === true) return last;
  lastReplicas.set(replicas, built);
  return built;
}

/** An unregistered broker gets epoch 0, which matches no incarnation. */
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
  };
}

/** True if a broker changed in a way that affects ISRs, unlike its ever-changing storage stamp. */
export function brokersDiffer(before: MetadataImage, after: MetadataImage): boolean {
  return after.brokers
    .changesSince(before.brokers)
    .some(
      ({ key, before: previous, after: current }) =>
        isServing(before, key) !== isServing(after, key) ||
        previous?.intent !== current?.intent ||
        previous?.degradation?.cause !== current?.degradation?.cause ||
        previous?.brokerEpoch !== current?.brokerEpoch,
    );
}

const logConfigs = new WeakMap<TopicImage['settings'], LogConfig>();

/** Returns the log configuration of a topic, as one object shared by all of its logs. */
export function topicLogConfig(topic: TopicImage | undefined): LogConfig {
  if (topic === undefined) return defaultLogConfig;
  return logConfigs.getOrInsertComputed(topic.settings, () => makeLogConfig(topic));
}

function makeLogConfig({ name, settings }: TopicImage): LogConfig {
  const hasMaxLag = settings.compacts && settings.maxCompactionLagMs < Number.MAX_SAFE_INTEGER;
  const maxLagMs = hasMaxLag ? settings.maxCompactionLagMs : undefined;
  return {
    mayUseReserve: name === transactionsTopic,
    flush: settings.flush,
    segmentBytes: settings.segmentBytes,
    segmentMs: Math.min(settings.segmentMs, maxLagMs ?? Infinity),
    retentionMs: (settings.deletes ? settings.localRetentionMs : undefined) ?? -1,
    retentionBytes: (settings.deletes ? settings.localRetentionBytes : undefined) ?? -1,
    isTiered: settings.isTiered,
    producerExpiryMs: defaultLogConfig.producerExpiryMs,
    compaction: settings.compacts
      ? {
          minDirtyRatio: settings.minDirtyRatio,
          minLagMs: settings.minCompactionLagMs,
          maxLagMs,
          deleteRetentionMs: settings.deleteRetentionMs,
        }
      : undefined,
  };
}
