import type {
  MetadataRecord,
  PartitionState,
} from '../../../proto/generated/highwater/metadata/v1/records.ts';
import { emptyImage, type MetadataImage } from '../../../proto/metadata/image.ts';
import { record } from '../../../proto/metadata/records.ts';
import { replay } from '../../../proto/metadata/replay.ts';
import { featureLevels } from '../../../proto/model/cluster/feature-levels.ts';
import {
  clusterId,
  incarnationId,
  type NodeId,
  nodeId,
  partitionNumber,
  storageId,
  topicId,
} from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, partitionEpoch, revision } from '../../../proto/model/offset.ts';

/** A UUID made of a number. */
export function uuid(n: number): string {
  return `00000000-0000-4000-8000-${n.toString(16).padStart(12, '0')}`;
}

export const theCluster = clusterId(uuid(1));
export const theTopic = topicId(uuid(77));

/** Returns the image after one more change. Throws if the change is invalid. */
export function after(image: MetadataImage, ...records: MetadataRecord[]): MetadataImage {
  const { image: next, rejected } = replay(image, revision(image.revision + 1), records);
  if (rejected !== undefined) throw new Error(rejected.reason);
  return next;
}

/** Returns the reason why replay rejects a change, if it does. */
export function replayError(
  image: MetadataImage,
  ...records: MetadataRecord[]
): string | undefined {
  return replay(image, revision(image.revision + 1), records).rejected?.reason;
}

export function nodes(...ids: number[]): NodeId[] {
  return ids.map(nodeId);
}

export function registered(id: number, incarnation = 1): MetadataRecord {
  return record('brokerRegistered', {
    nodeId: nodeId(id),
    brokerEpoch: brokerEpoch(0),
    incarnationId: incarnationId(uuid(id * 1000 + incarnation)),
    storageId: storageId(uuid(id)),
    storageStamp: 0,
    rack: `rack-${id}`,
    host: 'localhost',
    port: 9000 + id,
    listeners: [],
    peerHost: 'localhost',
    peerPort: 9100 + id,
    ...featureLevels,
  });
}

/** A bootstrapped cluster with these brokers registered and active. */
export function clusterOf(...ids: number[]): MetadataImage {
  let image = after(
    emptyImage,
    record('clusterFormed', {
      clusterId: theCluster,
      voters: [],
      featureLevel: featureLevels.maxFeatureLevel,
    }),
  );
  for (const id of ids) {
    image = after(image, registered(id));
    const epoch = brokerEpoch(image.revision);
    image = after(image, record('brokerUnfenced', { nodeId: nodeId(id), brokerEpoch: epoch }));
  }
  return image;
}

/** A partition led by its first replica, all in sync. */
export function state(replicas: number[], change: Partial<PartitionState> = {}): PartitionState {
  return {
    partition: partitionNumber(0),
    leader: nodeId(replicas[0] ?? 1),
    leaderEpoch: leaderEpoch(1),
    partitionEpoch: partitionEpoch(1),
    replicas: nodes(...replicas),
    isr: nodes(...replicas),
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
    ...change,
  };
}

export function topicWith(...partitions: PartitionState[]): MetadataRecord {
  return record('topicCreated', {
    topicId: theTopic,
    name: 'orders',
    isInternal: false,
    config: new Map(),
    partitions,
  });
}
