/**
 * Resolves member subscriptions, which are topic names and a pattern, to topics.
 *
 * Patterns come from clients, and a short one can keep a backtracking engine such as JavaScript's
 * busy for minutes. They are matched with RE2, whose running time is linear in the name's length.
 */
import { RE2JS, RE2JSException } from 're2js';
import {
  emptyImage,
  type MetadataImage,
  type TopicImage,
  topicNamed,
} from '../../../proto/metadata/image.ts';
import type { TopicId } from '../../../proto/model/ids.ts';
import { AclIndex, parseRole } from '../../security/core/acl-index.ts';
import type { AssignableTopic } from './core/assignors.ts';
import { classicTopics } from './core/classic.ts';
import { consumerProtocolType, decodeAssignment } from './core/consumer-protocol.ts';
import {
  type ClassicMember,
  type GroupState,
  type PartitionKey,
  partitionKey,
  type Subscription,
} from './core/group-state.ts';
import type { TopicCatalog } from './core/reconcile.ts';

const maxPatternLength = 1_000;
/** Length alone is no limit: a short pattern with `{n}` can expand to 200,000 instructions. */
const maxPatternCost = 500;
/** Unicode classes and case-folded ranges beyond ASCII take milliseconds each to compile. */
const unicodeSyntax = /\\[pP]|-(?:\\x\{|\\?\P{ASCII})/gu;
const unicodeCost = 100;
/** Quoted text, an escape, a character class, a repetition count, or any other character. */
const patternToken =
  /\\Q.*?(?:\\E|$)|\\[pPx]\{\^?\w*\}|\\.|\[\^?\]?(?:\[:\^?\w+:\]|\\.|[^\]])*\]?|\{(\d+),?(\d*)\}|\(\?[a-zA-Z-]*\)|./gs;

/**
 * Creates a catalog that resolves each distinct subscription once, however many members share it.
 */
export function topicCatalog(image: MetadataImage): TopicCatalog {
  const resolved = new Map<string, readonly AssignableTopic[]>();
  let acls: AclIndex | undefined;
  const matchVisible = (subscription: Subscription): TopicImage[] => {
    const matched = matchTopics(subscription, image.topics);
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
 * Returns a test for groups that subscribe to a topic created, deleted, resized, hidden or revealed
 * between images.
 */
export function affectedByTopicChange(
  before: MetadataImage,
  after: MetadataImage,
): (group: GroupState) => boolean {
  const [previous, current] = [topicCatalog(before), topicCatalog(after)];
  return ({ members }) =>
    [...members.values()].some(
      ({ subscription }) =>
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
  return new Set([...resolved].flatMap((topics) => topics.map(({ topicId }) => topicId)));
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

type Topics = MetadataImage['topics'];

const matchCache = new WeakMap<Subscription, { topics: Topics; matched: Set<TopicId> }>();

/**
 * Returns the topics that match the subscription's pattern. Every rebalance, topic creation and
 * group description needs this for all members, so the pattern only runs on names that differ from
 * the previous call's. The cache never changes the result, in whatever order images are passed.
 */
function matchTopics(subscription: Subscription, topics: Topics): TopicImage[] {
  if (subscription.pattern === '') return [];
  const cached = matchCache.get(subscription);
  const matched = cached?.matched ?? new Set<TopicId>();
  // The compiled pattern is not cached, because its DFA can grow to megabytes.
  let pattern: CompiledPattern | undefined;
  for (const { key, before, after } of topics.changesSince(cached?.topics ?? emptyImage.topics)) {
    const name = after?.name;
    if (name === before?.name) continue;
    pattern ??= compilePattern(subscription.pattern);
    if (name !== undefined && pattern.kind === 'pattern' && pattern.matches(name)) matched.add(key);
    else matched.delete(key);
  }
  matchCache.set(subscription, { topics, matched });
  return [...matched].flatMap((id) => topics.get(id) ?? []);
}

type CompiledPattern =
  | { readonly kind: 'pattern'; matches(name: string): boolean }
  | { readonly kind: 'invalid'; readonly reason: string };

/** Compiles a pattern that must match a whole topic name. */
export function compilePattern(text: string): CompiledPattern {
  if (text.length > maxPatternLength)
    return { kind: 'invalid', reason: `longer than ${maxPatternLength} characters` };
  if (patternCost(text) > maxPatternCost)
    return {
      kind: 'invalid',
      reason: `too complex: it expands to more than ${maxPatternCost} terms; use smaller {n} counts or fewer Unicode classes`,
    };
  try {
    const regex = RE2JS.compile(text);
    return { kind: 'pattern', matches: (name) => regex.testExact(name) };
  } catch (error) {
    if (error instanceof RE2JSException) return { kind: 'invalid', reason: error.message };
    throw error;
  }
}

/** Estimates a pattern's size with its repetitions written out, without the cost of compiling it. */
function patternCost(text: string): number {
  let cost = unicodeCost * (text.match(unicodeSyntax)?.length ?? 0);
  /** The cost at each open parenthesis, and at the start of the term that a count would repeat. */
  const groupStarts: number[] = [];
  let termStart = cost;
  for (const [token, min, max] of text.matchAll(patternToken)) {
    if (min !== undefined)
      cost += Math.max(1, cost - termStart) * (Math.max(1, Number(max || min)) - 1);
    else if (token === '(') groupStarts.push(cost++);
    else if (token === ')') termStart = groupStarts.pop() ?? 0;
    // These start no term, so a count after them still applies to the one before.
    else if (/^(?:[*+?]|\(\?|\\Q\\E)/.test(token)) cost++;
    else {
      termStart = cost;
      cost += token.startsWith('\\Q') ? token.length : 1;
    }
    if (cost > maxPatternCost) break;
  }
  return cost;
}
