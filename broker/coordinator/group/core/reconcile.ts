/**
 * Incremental rebalancing, as in KIP-848. A partition that changes owner is first revoked, and is
 * assigned to its new owner only after the old one has released it.
 */

import { type PartitionKey, parsePartitionKey, type TopicId } from '../../../../proto/model/ids.ts';
import { type AssignableTopic, assign, type Candidate } from './assignors.ts';
import type {
  AssignorName,
  GroupRecord,
  GroupState,
  Member,
  Ownership,
  Subscription,
} from './group-state.ts';

/** Resolves subscriptions against one metadata image. */
export interface TopicCatalog {
  /** The existing, non-internal topics that a subscription covers, sorted by name. */
  resolve(subscription: Subscription): readonly AssignableTopic[];
  nameOf(topicId: TopicId): string | undefined;
  /** Whether the pattern is still being matched. Until then, `resolve` leaves its topics out. */
  isPending(subscription: Subscription): boolean;
  /** Returns an error message if `resolve` has left out the pattern's topics because of a limit. */
  explainIgnored(subscription: Subscription): string | undefined;
  /** Returns an error message if the pattern is not acceptable. */
  validatePattern(pattern: string): string | undefined;
  /** How many of the `wanted` partitions the group's quota has room for. By default, all. */
  affordablePartitions?(wanted: number): number;
}

/** A mutable copy of a group that a decision edits, and then diffs into records. */
export interface Draft {
  readonly members: Map<string, Member>;
  assignor: AssignorName;
  /** Whether the assignor must compute new targets. */
  needsNewTargets: boolean;
}

export function createDraft(group: GroupState): Draft {
  return {
    members: new Map(group.members),
    assignor: group.assignor,
    needsNewTargets: false,
  };
}

/** Moves the draft one step towards its target assignment, and returns the changes as records. */
export function reconcile(group: GroupState, draft: Draft, catalog: TopicCatalog): GroupRecord[] {
  const generation = group.generation + 1;
  if (draft.needsNewTargets && !awaitsPatterns(draft, catalog)) computeTargets(draft, catalog);
  revokeUnwanted(draft, generation);
  assignUnheld(draft, generation, heldPartitions(draft), ({ target }) => target);
  return diffToRecords(group, draft);
}

/**
 * A cheaper `reconcile` for when the only change is that `released` were released. One join makes
 * every member release something, so this must not scan all partitions of the group.
 */
export function reassignReleased(
  group: GroupState,
  draft: Draft,
  released: readonly PartitionKey[],
): GroupRecord[] {
  const generation = group.generation + 1;
  assignUnheld(draft, generation, new Set(), ({ target }) =>
    released.filter((key) => target.has(key)),
  );
  // Other partitions may have been held back by the group's partition limit.
  if (remainingCapacity(group) <= 0 && remainingCapacity(draft) > 0)
    assignUnheld(draft, generation, heldPartitions(draft), ({ target }) => target);
  return diffToRecords(group, draft);
}

/** Whether the group must keep its targets for now. Asks about every pattern, to start them all. */
export function awaitsPatterns({ members }: Draft, catalog: TopicCatalog): boolean {
  return Array.from(members.values(), ({ subscription }) =>
    catalog.isPending(subscription),
  ).includes(true);
}

function computeTargets(draft: Draft, catalog: TopicCatalog): void {
  const candidates = Array.from(draft.members.values(), (member) => ({
    memberId: member.memberId,
    instanceId: member.instanceId,
    topics: catalog.resolve(member.subscription),
    target: member.target,
  }));
  for (const [name, target] of assign(draft.assignor, capSubscriptions(candidates, catalog))) {
    const member = draft.members.get(name);
    if (member !== undefined && !isSameSet(member.target, target))
      draft.members.set(name, { ...member, target });
  }
}

/** Revokes held partitions outside the target, and cancels the revocation of those back in it. */
function revokeUnwanted(draft: Draft, generation: number): void {
  for (const [name, member] of draft.members) {
    let held: Map<PartitionKey, Ownership> | undefined;
    for (const [key, ownership] of member.held) {
      const isWanted = member.target.has(key);
      if (isWanted === (ownership.revoked === undefined)) continue;
      held ??= new Map(member.held);
      held.set(key, {
        assignedGeneration: ownership.assignedGeneration,
        revoked: isWanted ? undefined : generation,
      });
    }
    if (held !== undefined) draft.members.set(name, { ...member, held });
  }
}

/** The partitions that cannot be assigned until their holder releases them (rule consumer-groups). */
function heldPartitions(draft: Draft): Set<PartitionKey> {
  const taken = new Set<PartitionKey>();
  for (const { held } of draft.members.values()) for (const key of held.keys()) taken.add(key);
  return taken;
}

/**
 * Revoked but unreleased partitions count too, or a member's record could grow too large to load.
 */
function remainingCapacity({ members }: GroupState | Draft): number {
  let capacity = maxGroupPartitions;
  for (const { held } of members.values()) capacity -= held.size;
  return capacity;
}

/** Assigns unheld partitions to their target members, up to the group's partition limit. */
function assignUnheld(
  draft: Draft,
  generation: number,
  taken: Set<PartitionKey>,
  wantedBy: (member: Member) => Iterable<PartitionKey>,
): void {
  let capacity = remainingCapacity(draft);
  for (const [name, member] of draft.members) {
    let held: Map<PartitionKey, Ownership> | undefined;
    for (const key of wantedBy(member)) {
      if (capacity <= 0) break;
      if (taken.has(key) || member.held.has(key)) continue;
      capacity--;
      taken.add(key);
      held ??= new Map(member.held);
      held.set(key, { assignedGeneration: generation, revoked: undefined });
    }
    if (held !== undefined) draft.members.set(name, { ...member, held });
  }
}

/** Returns the records that turn `group` into `draft` in the next generation, if they differ. */
export function diffToRecords(group: GroupState, draft: Draft): GroupRecord[] {
  const generation = group.generation + 1;
  const records: GroupRecord[] = [];
  const name = group.group;
  for (const memberId of group.members.keys())
    if (!draft.members.has(memberId))
      records.push({ kind: 'member-removed', group: name, memberId });
  for (const [key, member] of draft.members)
    if (group.members.get(key) !== member) records.push({ kind: 'member', group: name, member });
  if (records.length === 0 && draft.assignor === group.assignor) return [];
  return [{ kind: 'head', group: name, generation, assignor: draft.assignor }, ...records];
}

function isSameSet(a: ReadonlySet<PartitionKey>, b: ReadonlySet<PartitionKey>): boolean {
  if (a.size !== b.size) return false;
  for (const key of a) if (!b.has(key)) return false;
  return true;
}

/**
 * The most partitions a group can consume. A rebalance may rewrite every member, listing each
 * partition twice (held and target), and must fit in one batch.
 */
export const maxGroupPartitions = 40_000;

/** Counts the distinct partitions that the candidates subscribe to. */
export function countSubscribedPartitions(
  candidates: readonly Pick<Candidate, 'topics'>[],
): number {
  let count = 0;
  for (const { partitions } of distinctTopics(candidates).values()) count += partitions;
  return count;
}

/** Trims subscriptions to the group's limits, preferring partitions that are already assigned. */
function capSubscriptions(
  candidates: readonly Candidate[],
  catalog: TopicCatalog,
): readonly Candidate[] {
  const subscribed = countSubscribedPartitions(candidates);
  const wanted = Math.min(subscribed, maxGroupPartitions);
  let capacity = catalog.affordablePartitions?.(wanted) ?? wanted;
  if (subscribed <= capacity) return candidates;
  const targeted = new Map<TopicId, number>();
  for (const { target } of candidates) {
    for (const key of target) {
      const { topicId } = parsePartitionKey(key);
      targeted.set(topicId, (targeted.get(topicId) ?? 0) + 1);
    }
  }
  const taken = new Map<TopicId, AssignableTopic>();
  const take = (topic: AssignableTopic, upTo: number): void => {
    const before = taken.get(topic.topicId)?.partitions ?? 0;
    const partitions = Math.min(upTo, before + capacity);
    capacity -= partitions - before;
    taken.set(topic.topicId, { ...topic, partitions });
  };
  const topics = distinctTopics(candidates);
  for (const topic of topics.values())
    take(topic, Math.min(topic.partitions, targeted.get(topic.topicId) ?? 0));
  for (const topic of topics.values()) take(topic, topic.partitions);
  return [...Map.groupBy(candidates, (candidate) => candidate.topics)].flatMap(
    ([wanted, alike]) => {
      const trimmed = wanted.map((topic) => taken.get(topic.topicId) ?? topic);
      return alike.map((candidate) => ({ ...candidate, topics: trimmed }));
    },
  );
}

function distinctTopics(
  candidates: readonly Pick<Candidate, 'topics'>[],
): ReadonlyMap<TopicId, AssignableTopic> {
  const topics = new Map<TopicId, AssignableTopic>();
  for (const subscribed of new Set(candidates.map((candidate) => candidate.topics)))
    for (const topic of subscribed) topics.set(topic.topicId, topic);
  return topics;
}
