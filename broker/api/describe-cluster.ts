/** The state of the cluster in figures, counted from the image. */
import type {
  BrokerDescription,
  DescribeClusterResponse,
} from '../../proto/generated/highwater/v1/admin.ts';
import { isUnderReplicated, partitionMinIsr } from '../../proto/metadata/eligibility.ts';
import type { BrokerImage, MetadataImage } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { formatHostPort } from '../../proto/model/host-port.ts';
import type { MetadataSource } from './metadata-source.ts';

/** Brokers, voters and the health of all partitions. */
export function describeCluster(
  source: MetadataSource,
  isDiskFull: boolean,
): DescribeClusterResponse {
  const { image, activeController } = source;
  // Counted from nothing, all figures would be those of a healthy cluster.
  if (image.clusterId === undefined) {
    const text = 'no controller has registered this broker since its start';
    throw new HighwaterError('CONTROLLER_NOT_AVAILABLE', text, { facts: { unregistered: 'true' } });
  }
  return {
    clusterId: image.clusterId,
    revision: image.revision,
    controller: activeController,
    term: source.term,
    brokers: Array.from(image.brokers.values(), (broker) => describeBroker(image, broker)),
    voters: image.voters.map(({ nodeId, storageId, isLearner, ...at }) => ({
      nodeId,
      address: formatHostPort(at),
      storageId,
      isActive: nodeId === activeController,
      isLearner,
      hasLostStorage: (image.brokers.get(nodeId)?.storageId ?? storageId) !== storageId,
    })),
    featureLevel: image.featureLevel,
    partitions: image.partitionCount,
    offlinePartitions: image.leaderlessCount,
    ...countHealth(image),
    isDiskFull,
  };
}

function describeBroker(image: MetadataImage, broker: BrokerImage): BrokerDescription {
  const { nodeId, rack, state, intent, brokerEpoch } = broker;
  const hosting = image.hosting.get(nodeId);
  const wanted = intent === 'serve' ? state : `${state}, ${intent}`;
  return {
    nodeId,
    address: formatHostPort(broker),
    rack,
    state: wanted,
    brokerEpoch,
    leaders: hosting?.leaders ?? 0,
    replicas: hosting?.replicas ?? 0,
  };
}

function countHealth(image: MetadataImage): {
  underReplicatedPartitions: number;
  underMinIsrPartitions: number;
} {
  let underReplicatedPartitions = 0;
  let underMinIsrPartitions = 0;
  for (const topic of image.topics.values()) {
    for (const partition of topic.partitions.values()) {
      if (isUnderReplicated(partition)) underReplicatedPartitions++;
      if (partition.isr.length < partitionMinIsr(topic, partition)) underMinIsrPartitions++;
    }
  }
  return { underReplicatedPartitions, underMinIsrPartitions };
}
