/** Resolves member subscriptions, which are topic names and a pattern, to topics. */
import { type MetadataImage, type TopicImage, topicNamed } from '../../../proto/metadata/image.ts';
import {
  type PartitionKey,
  parsePartitionKey,
  partitionKey,
  type TopicId,
} from '../../../proto/model/ids.ts';
import { indexOfAcls, parseRole } from '../../security/core/acl-index.ts';
import type { AssignableTopic } from './core/assignors.ts';
import { classicTopics } from './core/classic.ts';
import { consumerProtocolType, decodeAssignment } from './core/consumer-protocol.ts';
import type { ClassicMember, GroupState, Subscription } from './core/group-state.ts';
import type { TopicCatalog } from './core/reconcile.ts';
import { compilePattern, type PatternMatcher } from './patterns.ts';

/** The topics that a group's different pattern subscriptions may match together. A rebalance visits each. */
const maxPatternMatches = 50_000;

interface CatalogPatterns extends Pick<PatternMatcher, 'match'> {
  /** Called when the first pattern is ignored because of `maxPatternMatches`. */
  onLimit?(): void;
}

/**
 * Creates a catalog for one decision about one group. Members whose subscriptions and rights are equal
 * get the same array, which is resolved once. Without `patterns`, it resolves only topic names.
 */
export function topicCatalog(image: MetadataImage, patterns?: CatalogPatterns): TopicCatalog {
  const resolved = new Map<string, readonly AssignableTopic[]>();
  const ignored = new Set<string>();
  let matchCount = 0;
  const match = ({ pattern }: Subscription) => (pattern === '' ? [] : patterns?.match(pattern));
  const keyOf = ({ topics, pattern, subscriber }: Subscription): string =>
    JSON.stringify([
      topics,
      pattern,
      subscriber?.roles,
      subscriber && indexOfAcls(image.acls).classOf(subscriber),
    ]);
  const matchWithinLimit = (subscription: Subscription, key: string): TopicId[] => {
    if (subscription.pattern !== '' && matchCount >= maxPatternMatches) {
      if (ignored.add(key).size === 1) patterns?.onLimit?.();
      return [];
    }
    const matched = [...(match(subscription) ?? [])];
    matchCount += matched.length;
    return matched;
  };
  return {
    nameOf: (topicId) => image.topics.get(topicId)?.name,
    isPending: (subscription) => match(subscription) === undefined,
    resolve(subscription) {
      const key = keyOf(subscription);
      return resolved.getOrInsertComputed(key, () =>
        subscribedTopics(subscription, matchWithinLimit(subscription, key), image),
      );
    },
    explainIgnored: (subscription) =>
      ignored.has(keyOf(subscription))
        ? `the group's other patterns already match ${matchCount} topics in total, and the limit is ${maxPatternMatches}; use the same pattern and principal as another member`
        : undefined,
    validatePattern(pattern) {
      const compiled = pattern === '' ? undefined : compilePattern(pattern);
      return compiled?.kind === 'invalid' ? `invalid topic pattern: ${compiled.reason}` : undefined;
    },
  };
}

/** The part of a metadata change that can affect subscriptions. */
export interface TopicChange {
  /** The topics that were created, deleted or resized. */
  readonly topics: readonly TopicImage[];
  /** ACLs decide what a pattern matches, and the matcher cannot tell what matched a deleted topic. */
  readonly affectsAllPatterns: boolean;
}

/** Returns undefined if no group needs a rebalance, as after a change of leaders or ISRs. */
export function findTopicChange(
  before: MetadataImage,
  after: MetadataImage,
): TopicChange | undefined {
  const changes = after.topics
    .changesSince(before.topics)
    .filter((change) => change.before?.partitions.size !== change.after?.partitions.size);
  const affectsAllPatterns =
    before.acls !== after.acls || changes.some((change) => change.after === undefined);
  if (changes.length === 0 && !affectsAllPatterns) return undefined;
  return {
    topics: changes.flatMap((change) => change.after ?? change.before ?? []),
    affectsAllPatterns,
  };
}

/** Returns a test for the groups whose topics may have changed. */
export function affectedByTopicChanges(
  changes: readonly TopicChange[],
  patterns: PatternMatcher,
): (group: GroupState) => boolean {
  const topics = changes.flatMap((change) => change.topics);
  const names = new Set(topics.map(({ name }) => name));
  // Testing many topics for each member would cost more than the rebalance.
  const affectsAllPatterns =
    topics.length > 100 || changes.some((change) => change.affectsAllPatterns);
  const affectsPattern = (pattern: string): boolean => {
    const matched = affectsAllPatterns ? undefined : patterns.match(pattern);
    return matched === undefined || topics.some(({ topicId }) => matched.has(topicId));
  };
  return ({ members }) =>
    members
      .values()
      .some(
        ({ subscription }) =>
          subscription.topics.some((name) => names.has(name)) ||
          (subscription.pattern !== '' && affectsPattern(subscription.pattern)),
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

function subscribedTopics(
  subscription: Subscription,
  matched: readonly TopicId[],
  image: MetadataImage,
): AssignableTopic[] {
  const named = subscription.topics.map((name) => topicNamed(image, name));
  const found = new Map<string, AssignableTopic>();
  for (const topic of [...named, ...visibleTopics(subscription, matched, image)]) {
    if (topic === undefined || topic.isInternal) continue;
    const { topicId, name } = topic;
    found.set(name, { topicId, name, partitions: topic.partitions.size });
  }
  return [...found.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

function visibleTopics(
  { subscriber }: Subscription,
  ids: readonly TopicId[],
  image: MetadataImage,
): TopicImage[] {
  const topics = ids.map((id) => image.topics.get(id)).filter((topic) => topic !== undefined);
  if (subscriber === undefined) return topics;
  const acls = indexOfAcls(image.acls);
  const subject = {
    ...subscriber,
    roles: subscriber.roles.flatMap((text) => parseRole(text) ?? []),
  };
  return topics.filter(({ name }) => acls.allows(subject, 'describe', 'topic', name));
}
