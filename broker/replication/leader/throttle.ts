/** Decides which replicas copy existing records at a limited rate, and what that rate is. */

import {
  brokerSetting,
  type HostedPartition,
  type MetadataImage,
  partitionsOn,
} from '../../../proto/metadata/image.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import {
  followerRateSetting,
  leaderRateSetting,
} from '../../../proto/model/settings/broker-settings.ts';

/**
 * True for a replica that is being added or that the topic's settings list, until it joins the ISR
 * and writes start to wait for it.
 */
export function isReplicaThrottled(
  { topic, partition: state }: HostedPartition,
  follower: NodeId,
): boolean {
  if (state.isr.includes(follower) || !state.replicas.includes(follower)) return false;
  const isListed = (list: readonly string[], node: NodeId | undefined): boolean =>
    list[0] === '*' || list.includes(`${state.partition}:${node}`);
  return (
    state.adding.includes(follower) ||
    isListed(topic.settings.throttledFollowers, follower) ||
    isListed(topic.settings.throttledLeaders, state.leader)
  );
}

/**
 * The bytes per second that `leader` may send to all its throttled replicas together.
 *
 * Leaders push records, so they also enforce each follower's limit, by splitting it evenly among the
 * leaders that it copies from. The smallest share applies, which errs on the slow side.
 */
export function throttledRate(image: MetadataImage, leader: NodeId, defaultRate: number): number {
  let rate = Number(brokerSetting(image, leader, leaderRateSetting) ?? defaultRate);
  for (const { nodeId: follower } of image.brokers.values()) {
    const limit = brokerSetting(image, follower, followerRateSetting);
    if (limit === undefined) continue;
    const copying = partitionsOn(image, follower).filter((hosted) =>
      isReplicaThrottled(hosted, follower),
    );
    const sources = new Set(copying.map(({ partition }) => partition.leader));
    if (sources.has(leader)) rate = Math.min(rate, Number(limit) / sources.size);
  }
  return rate;
}
