/** Cluster-wide decisions: producer ID blocks, the feature level and the voter set. */
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { record, type Voter } from '../../../proto/metadata/records.ts';
import { featureLevels } from '../../../proto/model/cluster/feature-levels.ts';
import { type NodeId, type ProducerId, producerId } from '../../../proto/model/ids.ts';
import type { BrokerEpoch } from '../../../proto/model/offset.ts';
import { registeredBroker } from './brokers/heartbeat.ts';
import { decided, type Outcome, rejected } from './decision.ts';

const producerIdBlockSize = 1000;

/**
 * Allocates a block of producer IDs. IDs left unused by a crash are never reissued
 * (rule producer-ids-never-reused).
 */
export function decideProducerIds(
  image: MetadataImage,
  request: { readonly nodeId: NodeId; readonly brokerEpoch: BrokerEpoch },
): Outcome<{ readonly first: ProducerId; readonly count: number }> {
  const broker = registeredBroker(image, request);
  if ('code' in broker) return broker;
  const first = image.nextProducerId;
  if (!Number.isSafeInteger(first + producerIdBlockSize)) {
    return rejected('OVERLOADED', 'the cluster has run out of producer IDs', { next: first });
  }
  const { nodeId } = request;
  const block = { nodeId, first: producerId(first), count: producerIdBlockSize };
  return decided({ first, count: producerIdBlockSize }, [record('producerIdsAllocated', block)]);
}

export interface NodeFeatureLevel {
  readonly nodeId: NodeId;
  /**
   * Undefined if the node has not connected. It is then assumed to support only the lowest level.
   */
  readonly maxFeatureLevel: number | undefined;
}

/** Raises the feature level. A `level` of 0 selects the highest one that every node supports. */
export function decideFeatureLevel(
  image: MetadataImage,
  level: number,
  voters: readonly NodeFeatureLevel[],
): Outcome<{ readonly level: number; readonly blockedReason?: string }> {
  const { to, blocker, highest } = supportedLevels([...image.brokers.values(), ...voters]);
  const wanted = level === 0 ? Math.max(to, image.featureLevel) : level;
  const response = {
    level: wanted,
    ...(level === 0 && wanted < highest && { blockedReason: blocker }),
  };
  if (wanted === image.featureLevel) return decided(response);
  if (!Number.isInteger(wanted) || wanted < image.featureLevel || wanted > to) {
    const detail = wanted > to ? `: ${blocker}` : '';
    return rejected(
      'UNSUPPORTED_VERSION',
      `cannot set feature level ${wanted}; expected ${image.featureLevel} to ${to}${detail}`,
      { level: wanted, from: image.featureLevel, to },
    );
  }
  const details = { before: image.featureLevel, level: wanted };
  const event = {
    kind: 'features-finalized',
    subject: 'cluster',
    reason: 'requested by an operator',
    details,
  } as const;
  return decided(response, [record('featureLevelFinalized', { level: wanted })], [event]);
}

/**
 * Returns the highest level that all nodes support (`to`), the highest that any supports, and a
 * description of the first node that limits `to`.
 */
function supportedLevels(nodes: readonly NodeFeatureLevel[]): {
  to: number;
  blocker: string;
  highest: number;
} {
  const levels = { to: Infinity, blocker: '', highest: 0 };
  for (const { nodeId, maxFeatureLevel } of nodes) {
    const level = maxFeatureLevel ?? featureLevels.minFeatureLevel;
    levels.highest = Math.max(levels.highest, level);
    if (level >= levels.to) continue;
    levels.to = level;
    levels.blocker =
      maxFeatureLevel === undefined
        ? `node ${nodeId} has not connected to the active controller`
        : `node ${nodeId} supported only up to level ${level} when it last started`;
  }
  return levels;
}

/**
 * Records the current Raft voter set in the metadata. Raft makes the actual change
 * (rule one-voter-change-at-a-time).
 */
export function decideVoters(
  image: MetadataImage,
  voters: readonly Voter[],
  reason: string,
): Outcome<undefined> {
  const format = (members: readonly Voter[]): string =>
    members
      .map(({ nodeId, storageId, host, port, isLearner }) =>
        [nodeId, storageId, host, port, isLearner ? 'learner' : 'voter'].join(' '),
      )
      .join(', ');
  if (format(voters) === format(image.voters)) return decided(undefined);
  if (!voters.some(({ isLearner }) => !isLearner)) {
    return rejected('INVALID_VOTERS', 'a quorum needs at least one voter');
  }
  if (new Set(voters.map(({ nodeId }) => nodeId)).size < voters.length) {
    return rejected('INVALID_VOTERS', 'the voter set contains a node twice');
  }
  const details = { before: format(image.voters), voters: format(voters) };
  const event = { kind: 'voters-changed', subject: 'cluster', reason, details } as const;
  return decided(undefined, [record('votersChanged', { voters })], [event]);
}
