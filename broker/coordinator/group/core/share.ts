/**
 * Membership and assignment of share groups (KIP-932), whose members are the workers of a queue.
 *
 * Partition leaders lock each record, so an assignment only spreads load, and a stale one is harmless.
 * Nothing is revoked or fenced, and a join or leave writes one record, however large the group is.
 */

import { type PartitionNumber, partitionNumber } from '../../../../proto/model/ids.ts';
import type { GroupState, ShareMember } from './group-state.ts';
import {
  checkGroupType,
  type Decided,
  decided,
  maxMembers,
  type Rejection,
  rejected,
  unknownMember,
  validateTopicNames,
} from './membership.ts';

export interface ShareHeartbeat extends Omit<ShareMember, 'topics'> {
  /** Whether an unknown member joins, instead of being rejected. */
  readonly mayJoin: boolean;
  /** Undefined keeps the member's subscription. */
  readonly topics: ShareMember['topics'] | undefined;
}

/** The members that subscribe to each topic, numbered from 0. */
export type SubscriberRanks = ReadonlyMap<string, ReadonlyMap<string, number>>;

/** Pairs of a member and a topic in one group. This limits its memory and its description. */
const maxSubscriptions = 20_000;
/** In a topic up to this size, every member has every partition, so any idle one can take any record. */
const minPartitionsPerMember = 32;
/** A partition keeps moving when some of its members are slow, or have died and not yet timed out. */
const minMembersPerPartition = 3;

/** Adds or updates a member. An ordinary heartbeat writes nothing. */
export function decideShareHeartbeat(
  group: GroupState,
  heartbeat: ShareHeartbeat,
): Decided | Rejection {
  const conflict = checkGroupType(group, 'share');
  if (conflict !== undefined) return conflict;
  const known = group.shareMembers.get(heartbeat.memberId);
  const { mayJoin, topics = known?.topics, ...identity } = heartbeat;
  if (known === undefined && !mayJoin) return unknownMember;
  if (topics === undefined || (mayJoin && topics.length === 0))
    return rejected('INVALID_REQUEST', 'the first heartbeat must list the subscribed topics');
  const member = { ...identity, topics };
  if (known !== undefined && isUnchanged(known, member)) return decided([]);
  const problem = validateTopicNames(topics);
  if (problem !== undefined) return rejected('INVALID_REQUEST', problem);
  return (
    checkSize(group, member) ?? decided([{ kind: 'share-member', group: group.group, member }])
  );
}

function isUnchanged(before: ShareMember, after: ShareMember): boolean {
  return (
    before.sessionTimeoutMs === after.sessionTimeoutMs &&
    before.topics.length === after.topics.length &&
    before.topics.every((topic, index) => topic === after.topics[index])
  );
}

function checkSize(
  { group, shareMembers }: GroupState,
  { memberId, topics }: ShareMember,
): Rejection | undefined {
  if (!shareMembers.has(memberId) && shareMembers.size >= maxMembers)
    return rejected(
      'GROUP_MAX_SIZE_REACHED',
      `queue "${group}" has reached the limit of ${maxMembers} workers`,
    );
  let subscriptions = topics.length;
  for (const other of shareMembers.values())
    if (other.memberId !== memberId) subscriptions += other.topics.length;
  if (subscriptions <= maxSubscriptions) return undefined;
  return rejected(
    'GROUP_MAX_SIZE_REACHED',
    `the workers of queue "${group}" would have ${subscriptions} topic subscriptions in total; the limit is ${maxSubscriptions}`,
  );
}

export function rankSubscribers(members: Iterable<ShareMember>): SubscriberRanks {
  const byTopic = new Map<string, Map<string, number>>();
  for (const { memberId, topics } of members)
    for (const topic of topics) {
      const ranks = byTopic.get(topic) ?? new Map<string, number>();
      byTopic.set(topic, ranks.set(memberId, ranks.size));
    }
  return byTopic;
}

/** Assigns one topic. Its partitions form a ring, and its subscribers take evenly spaced, overlapping arcs. */
export function sharedPartitions(
  rank: number,
  subscribers: number,
  partitions: number,
): PartitionNumber[] {
  const arc = Math.ceil((minMembersPerPartition * partitions) / subscribers);
  const length = Math.min(partitions, Math.max(minPartitionsPerMember, arc));
  const first = length === partitions ? 0 : Math.floor((rank * partitions) / subscribers);
  return Array.from({ length }, (_, index) => partitionNumber((first + index) % partitions));
}
