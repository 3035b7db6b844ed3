/** Resolves member subscriptions, which are topic names and a pattern, to topics. */
import { type MetadataImage, type TopicImage, topicNamed } from '../../../proto/metadata/image.ts';
import type { TopicId } from '../../../proto/model/ids.ts';
import { AclIndex, parseRole } from '../../security/core/acl-index.ts';
import type { AssignableTopic } from './core/assignors.ts';
import { classicTopics } from './core/classic.ts';
import { consumerProtocolType, decodeAssignment } from './core/consumer-protocol.ts';
import {
  type ClassicMember,
  type GroupState,
  type PartitionKey,
  parsePartitionKey,
  partitionKey,
  type Subscription,
} from './core/group-state.ts';
import type { TopicCatalog } from './core/reconcile.ts';
import { compilePattern, type PatternMatcher } from './patterns.ts';

/**
 * Creates a catalog that resolves each distinct subscription once, however many members share it.
 * Without `patterns`, it resolves only topic names.
 */
export function topicCatalog(
  image: MetadataImage,
  patterns?: Pick<PatternMatcher, 'match'>,
): TopicCatalog {
  const resolved = new Map<string, readonly AssignableTopic[]>();
  let acls: AclIndex | undefined;
  const match = ({ pattern }: Subscription) => (pattern === '' ? [] : patterns?.match(pattern));
  const matchVisible = (subscription: Subscription): TopicImage[] => {
    const matched = [...(match(subscription) ?? [])].flatMap((id) => image.topics.get(id) ?? []);
    const { subscriber } = subscription;
    if (subscriber === undefined) return matched;
    acls ??= new AclIndex(image.acls.values());
    const subject = {
      ...subscriber,
      roles: subscriber.roles.flatMap((text) => parseRole(text) ?? []),
    };
    return matched.filter(({ name }) => acls?.allows(subject, 'describe', 'topic', name));
  };
  return {
    nameOf: (topicId) => image.topics.get(topicId)?.name,
    isPending: (subscription) => match(subscription) === undefined,
    resolve(subscription) {
      const key = JSON.stringify(subscription);
      const topics =
        resolved.get(key) ?? subscribedTopics(subscription, matchVisible(subscription), image);
      resolved.set(key, topics);
      return topics;
    },
    validatePattern(pattern) {
      const compiled = pattern === '' ? undefined : compilePattern(pattern);
      return compiled?.kind === 'invalid' ? `invalid topic pattern: ${compiled.reason}` : undefined;
    },
  };
}

/**
 * Returns a test for groups that may subscribe to a topic created, deleted, resized, hidden or
 * revealed between images.
 */
export function affectedByTopicChange(
  before: MetadataImage,
  after: MetadataImage,
  patterns: PatternMatcher,
): (group: GroupState) => boolean {
  const [previous, current] = [topicCatalog(before, patterns), topicCatalog(after, patterns)];
  // The matcher knows only current topics, so any pattern may have matched a deleted one.
  const hasDeletion = after.topics
    .changesSince(before.topics)
    .some((change) => change.after === undefined);
  return ({ members }) =>
    [...members.values()].some(
      ({ subscription }) =>
        (hasDeletion && subscription.pattern !== '') ||
        current.isPending(subscription) ||
        !areSameTopics(previous.resolve(subscription), current.resolve(subscription)),
    );
}

/** The topics that a group's members subscribe to. Undefined if a subscription is opaque. */
export function groupTopics(group: GroupState, image: MetadataImage): Set<TopicId> | undefined {
  const subscriptions = Array.from(group.members.values(), ({ subscription }) => subscription);
  for (const member of group.classicMembers.values()) {
    const topics =
      group.classic?.protocolType === consumerProtocolType ? classicTopics(member) : undefined;
    if (topics === undefined) return undefined;
    subscriptions.push({ topics, pattern: '' });
  }
  // Equal subscriptions resolve to the same array, so the set visits each only once.
  const catalog = topicCatalog(image);
  const resolved = new Set(subscriptions.map((subscription) => catalog.resolve(subscription)));
  const ids = new Set([...resolved].flatMap((topics) => topics.map(({ topicId }) => topicId)));
  // What a pattern has matched shows in the target assignment.
  for (const { subscription, target } of group.members.values())
    if (subscription.pattern !== '')
      for (const key of target) ids.add(parsePartitionKey(key).topicId);
  return ids;
}

/** The existing partitions in a classic member's assignment. Empty if the assignment is opaque. */
export function classicPartitions(
  group: GroupState,
  member: ClassicMember,
  image: MetadataImage,
): Set<PartitionKey> {
  const keys = new Set<PartitionKey>();
  if (group.classic?.protocolType !== consumerProtocolType) return keys;
  for (const { topic: name, partitions } of decodeAssignment(member.assignment) ?? []) {
    const topic = topicNamed(image, name);
    for (const partition of partitions)
      if (topic !== undefined && partition < topic.partitions.size)
        keys.add(partitionKey(topic.topicId, partition));
  }
  return keys;
}

function areSameTopics(a: readonly AssignableTopic[], b: readonly AssignableTopic[]): boolean {
  if (a.length !== b.length) return false;
  return a.every(
    ({ topicId, partitions }, index) =>
      topicId === b[index]?.topicId && partitions === b[index].partitions,
  );
}

function subscribedTopics(
  subscription: Subscription,
  matched: readonly TopicImage[],
  image: MetadataImage,
): AssignableTopic[] {
  const named = subscription.topics.map((name) => topicNamed(image, name));
  const found = new Map<string, AssignableTopic>();
  for (const topic of [...named, ...matched]) {
    if (topic === undefined || topic.isInternal) continue;
    const { topicId, name } = topic;
    found.set(name, { topicId, name, partitions: topic.partitions.size });
  }
  return [...found.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}
