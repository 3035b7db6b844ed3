/**
 * Creates a topic that continues a lost cluster's topic in the bucket. It keeps the topic ID, so its
 * leaders find the old manifests, and it must not reuse any number that those contain.
 */

import type { MetadataImage } from '../../../../proto/metadata/image.ts';
import { recoveryEpochJump } from '../../../../proto/metadata/quorum-recovery.ts';
import {
  type MetadataRecord,
  type PartitionState,
  record,
} from '../../../../proto/metadata/records.ts';
import { isUuid, producerId, type TopicId } from '../../../../proto/model/ids.ts';
import { leaderEpoch } from '../../../../proto/model/offset.ts';
import type { TopicSettings } from '../../../../proto/model/settings/topic-settings.ts';
import { type Rejection, rejected } from '../decision.ts';

export interface Takeover {
  readonly topicId: TopicId;
  /** The highest leader epoch in the topic's manifests. */
  readonly leaderEpoch: number;
  /** The next producer ID of the lost cluster, as far as the bucket knows it. */
  readonly nextProducerId: number;
  readonly tierEpoch?: number | undefined;
}

/**
 * A cluster issues all its producer IDs from one range of this size. It can move to a later range
 * only before it issues the first, so comparing ranges proves that two clusters share no ID.
 */
const producerIdRange = 2 ** 40;
/** These leave space for the restored cluster's own epochs and IDs. */
const maxLeaderEpoch = 2 ** 30;
const maxProducerId = 2 ** 52;
const maxTierEpoch = 2 ** 52;

/** Returns the records that must precede the topic's creation. */
export function prepareTakeover(
  image: MetadataImage,
  takeover: Takeover,
  settings: TopicSettings,
): MetadataRecord[] | Rejection {
  const { topicId, nextProducerId } = takeover;
  if (!settings.isTiered)
    return rejected('INVALID_CONFIG', 'only a tiered topic can take over records in the bucket');
  if (!isUuid(topicId) || takeover.leaderEpoch > maxLeaderEpoch || nextProducerId > maxProducerId)
    return rejected(
      'INVALID_REQUEST',
      `a takeover needs a UUID as its topic ID, a leader epoch up to ${maxLeaderEpoch} and a producer ID up to ${maxProducerId}`,
    );
  if ((takeover.tierEpoch ?? 0) > maxTierEpoch)
    return rejected(
      'INVALID_REQUEST',
      `the tier epoch of a takeover must not exceed ${maxTierEpoch}`,
    );
  if (image.topics.has(topicId))
    return rejected('TOPIC_EXISTS', `a topic with ID ${topicId} already exists`);
  const firstSafeId = (Math.floor(nextProducerId / producerIdRange) + 1) * producerIdRange;
  if (image.nextProducerId >= firstSafeId) return [];
  if (image.nextProducerId === 0)
    return [record('producerIdsAllocated', { first: producerId(0), count: firstSafeId })];
  return rejected(
    'INVALID_REQUEST',
    'this cluster has already issued producer IDs that may occur in the bucket, so new records could be mistaken for duplicates; restore into a new cluster before starting producers, or run "highwater backup take-over" and restore without --take-over',
  );
}

/**
 * Starts a partition above every epoch of the lost cluster, which may have held elections that the
 * bucket never saw. The records that were not uploaded are gone, as after an unclean election.
 */
export function aboveLostCluster(fresh: PartitionState, takeover: Takeover): PartitionState {
  const epoch = leaderEpoch(takeover.leaderEpoch + recoveryEpochJump);
  return { ...fresh, leaderEpoch: epoch, uncleanEpoch: epoch };
}
