/**
 * Server-side partition assignors. They are pure functions of the members' subscriptions and
 * previous targets. Members and topics are processed in name order, so every coordinator computes
 * the same result.
 *
 * An assignment is computed in one tick, so its cost must never be members × topics or members ×
 * partitions. Members with the same subscription are therefore handled together, as a cohort.
 */

import {
  type PartitionKey,
  parsePartitionKey,
  partitionKey,
  type TopicId,
} from '../../../../proto/model/ids.ts';
import { invariant } from '../../../../proto/model/invariant.ts';
import { binarySearch } from '../../../../proto/model/primitives/binary-search.ts';
import { Queue } from '../../../../proto/model/primitives/queue.ts';
import type { AssignorName } from './group-state.ts';

/** A topic that some member subscribes to. */
export interface AssignableTopic {
  readonly topicId: TopicId;
  readonly name: string;
  readonly partitions: number;
}

/** A member as the assignors see it. */
export interface Candidate {
  readonly memberId: string;
  /**
   * The static member ID, which keeps the sort position stable across restarts. Empty for a dynamic
   * member.
   */
  readonly instanceId: string;
  /** The subscribed topics, sorted by name. Members that share this array form a cohort. */
  readonly topics: readonly AssignableTopic[];
  /** The member's previous target assignment. */
  readonly target: ReadonlySet<PartitionKey>;
}

/** The target assignment by member ID. Every member has an entry. */
export type Targets = ReadonlyMap<string, ReadonlySet<PartitionKey>>;

export function isAssignor(name: string): name is AssignorName {
  return name === 'uniform' || name === 'range';
}

/** Assigns every partition of every subscribed topic to exactly one of its subscribers. */
export function assign(assignor: AssignorName, candidates: readonly Candidate[]): Targets {
  const ordered = candidates.toSorted((a, b) => (sortKey(a) < sortKey(b) ? -1 : 1));
  return assignor === 'range' ? assignRange(ordered) : assignUniform(ordered);
}

function sortKey({ instanceId, memberId }: Candidate): string {
  return instanceId === '' ? memberId : instanceId;
}

/** Lists each topic with the cohorts that subscribe to it. */
function byTopic<Cohort>(cohorts: ReadonlyMap<readonly AssignableTopic[], Cohort>) {
  const entries = new Map<
    TopicId,
    { readonly topic: AssignableTopic; readonly cohorts: Cohort[] }
  >();
  for (const [topics, cohort] of cohorts)
    for (const topic of topics) {
      entries.getOrInsert(topic.topicId, { topic, cohorts: [] }).cohorts.push(cohort);
    }
  return [...entries.values()];
}

/**
 * Splits each topic into contiguous ranges, one per subscriber. Topics with the same partition
 * count and subscribers are split identically, so co-partitioned records reach the same member.
 */
function assignRange(candidates: readonly Candidate[]): Targets {
  const targets = new Map(candidates.map(({ memberId }) => [memberId, new Set<PartitionKey>()]));
  for (const { topic, cohorts } of byTopic(Map.groupBy(candidates, ({ topics }) => topics))) {
    const subscribers = cohorts.reduce((sum, { length }) => sum + length, 0);
    let [at, earlier] = [0, 0];
    for (const cohort of cohorts) {
      for (; at < topic.partitions; at++) {
        const owner = cohort[Math.floor((at * subscribers) / topic.partitions) - earlier];
        if (owner === undefined) break;
        targets.get(owner.memberId)?.add(partitionKey(topic.topicId, at));
      }
      earlier += cohort.length;
    }
  }
  return targets;
}

/** How many topics are compared to pick one partition to move. A group may have thousands. */
const maxComparedTopics = 8;
/**
 * The topics that one assignment examines in search of moves. Only hundreds of different
 * subscriptions reach this. Every partition is still assigned, though less evenly.
 */
const maxSearchedTopics = 1_000_000;

/** A member and its assignment so far. */
interface Assignee {
  readonly candidate: Candidate;
  /** The position in name order, which breaks ties. */
  readonly rank: number;
  readonly topicIds: ReadonlySet<string>;
  /** Assigned partitions by topic ID. No queue is empty. */
  readonly assigned: Map<string, Queue<PartitionKey>>;
  /**
   * The assigned topics, in the order in which they are offered to others. These are queues because
   * repeatedly taking the first item of a Map or Set takes quadratic time.
   */
  readonly offered: Queue<string>;
  load: number;
}

/**
 * Balances partition counts while moving as few partitions as possible. With identical
 * subscriptions, the counts differ by at most one.
 *
 * 1. Members keep the partitions they still subscribe to.
 * 2. Each unassigned partition goes to its least loaded subscriber.
 * 3. Partitions move from the most to the least loaded members while that narrows the gap. Each
 *    move lowers the sum of squared loads, so this terminates.
 */
function assignUniform(candidates: readonly Candidate[]): Targets {
  const idSets = new Map<Candidate['topics'], ReadonlySet<string>>();
  const assignees = candidates.map((candidate, rank): Assignee => {
    const { topics } = candidate;
    const topicIds = idSets.getOrInsertComputed(
      topics,
      () => new Set(topics.map(({ topicId }) => topicId)),
    );
    return { candidate, rank, topicIds, assigned: new Map(), offered: new Queue(), load: 0 };
  });
  const cohorts = Map.groupBy(assignees, ({ candidate }) => candidate.topics);
  const topics = byTopic(cohorts);
  const counts = new Map(topics.map(({ topic }) => [topic.topicId, topic.partitions]));
  const retained = retainPrevious(assignees, counts);
  for (const cohort of cohorts.values()) cohort.sort(leastLoadedFirst);
  for (const {
    topic: { topicId },
    cohorts: subscribers,
  } of topics) {
    const taken = retained.get(topicId);
    const count = counts.get(topicId) ?? 0;
    if (taken?.size === count) continue;
    subscribers.sort(byFirstMember);
    for (let at = 0; at < count; at++)
      if (taken?.has(at) !== true) giveToLeastLoaded(subscribers, topicId, at);
  }
  balance(assignees);
  return new Map(
    assignees.map(({ candidate, assigned }) => [
      candidate.memberId,
      new Set([...assigned.values()].flatMap((keys) => keys.slice())),
    ]),
  );
}

function addPartition(to: Assignee, topicId: string, key: PartitionKey): void {
  if (!to.assigned.has(topicId)) {
    to.assigned.set(topicId, new Queue());
    to.offered.push(topicId);
  }
  to.assigned.get(topicId)?.push(key);
  to.load++;
}

function takePartition(from: Assignee, topicId: string): PartitionKey {
  const keys = from.assigned.get(topicId);
  const key = keys?.shift();
  invariant(key !== undefined, 'an assigned topic must have at least one partition');
  if (keys?.length === 0) {
    from.assigned.delete(topicId);
    withdraw(from.offered, topicId);
  }
  from.load--;
  return key;
}

/** Removes a topic, in time proportional to its distance from the front. */
function withdraw(offered: Queue<string>, topicId: string): void {
  let carried = offered.shift();
  for (let at = 0; carried !== undefined && carried !== topicId; at++) {
    const next = offered.at(at);
    offered.set(at, carried);
    carried = next;
  }
}

/** Restores each member's previous partitions that it still subscribes to, and returns them by topic. */
function retainPrevious(
  assignees: readonly Assignee[],
  partitionCounts: ReadonlyMap<TopicId, number>,
): Map<TopicId, Set<number>> {
  const retained = new Map<TopicId, Set<number>>();
  for (const assignee of assignees)
    for (const key of assignee.candidate.target) {
      const { topicId, partition } = parsePartitionKey(key);
      const taken = retained.get(topicId) ?? new Set();
      const isFree = partition < (partitionCounts.get(topicId) ?? 0) && !taken.has(partition);
      if (!isFree || !assignee.topicIds.has(topicId)) continue;
      retained.set(topicId, taken.add(partition));
      addPartition(assignee, topicId, key);
    }
  return retained;
}

const leastLoadedFirst = (a: Assignee, b: Assignee): number => a.load - b.load || a.rank - b.rank;
const mostLoadedFirst = (a: Assignee, b: Assignee): number => b.load - a.load || a.rank - b.rank;
const byFirstMember = (a: Assignee[], b: Assignee[]): number =>
  a[0] && b[0] ? leastLoadedFirst(a[0], b[0]) : 0;

/** The cohorts, and the members in each, are sorted by load and stay so. */
function giveToLeastLoaded(cohorts: Assignee[][], topicId: TopicId, partition: number): void {
  const cohort = cohorts.shift();
  const assignee = cohort?.shift();
  invariant(cohort !== undefined && assignee !== undefined, 'a subscribed topic has a subscriber');
  addPartition(assignee, topicId, partitionKey(topicId, partition));
  cohort.splice(sortedIndex(cohort, assignee, leastLoadedFirst), 0, assignee);
  cohorts.splice(sortedIndex(cohorts, cohort, byFirstMember), 0, cohort);
}

/** The position that `item` has, or should have, in a sorted list. */
function sortedIndex<Item>(
  list: readonly Item[],
  item: Item,
  compare: (a: Item, b: Item) => number,
): number {
  return binarySearch(list.length, (at) => compare(list[at] ?? item, item) < 0);
}

/** The state of the search for moves. */
interface MoveSearch {
  /** All members, most loaded first. */
  readonly donors: Assignee[];
  remainingTopics: number;
}

function balance(assignees: readonly Assignee[]): void {
  // Move from large topics first. Small topics cannot be shared, and would use up the moves.
  for (const { assigned, offered } of assignees) {
    offered.clear();
    for (const [topicId] of [...assigned].sort(([, a], [, b]) => b.length - a.length))
      offered.push(topicId);
  }
  const search = {
    donors: assignees.toSorted(mostLoadedFirst),
    remainingTopics: maxSearchedTopics,
  };
  for (let hasMoved = true; hasMoved;) {
    hasMoved = false;
    // A member that finds nothing to take sits out the rest of this pass. Otherwise each move would
    // be quadratic in the member count.
    for (let recipients = assignees; recipients.length > 0;) {
      recipients = recipients
        .toSorted((a, b) => a.load - b.load)
        .filter((assignee) => moveOnePartition(assignee, search));
      hasMoved ||= recipients.length > 0;
    }
  }
}

/** Moves one partition to `recipient` from the most loaded member that can spare one. */
function moveOnePartition(recipient: Assignee, search: MoveSearch): boolean {
  const { donors } = search;
  for (const donor of donors) {
    if (donor.load < recipient.load + 2 || search.remainingTopics <= 0) break;
    const topicId = mostSkewedTopic(donor, recipient, search);
    if (topicId === undefined) continue;
    for (const each of [donor, recipient])
      donors.splice(sortedIndex(donors, each, mostLoadedFirst), 1);
    addPartition(recipient, topicId, takePartition(donor, topicId));
    for (const each of [donor, recipient])
      donors.splice(sortedIndex(donors, each, mostLoadedFirst), 0, each);
    return true;
  }
  return false;
}

/**
 * Picks the topic in which the donor's partition count most exceeds the recipient's. Moving whole
 * topics instead could leave a busy topic with a single member.
 */
function mostSkewedTopic(
  donor: Assignee,
  recipient: Assignee,
  search: MoveSearch,
): string | undefined {
  const { assigned, offered } = donor;
  const compared: string[] = [];
  for (let at = 0; at < offered.length && compared.length < maxComparedTopics; at++) {
    const topicId = offered.at(at) ?? '';
    search.remainingTopics--;
    if (recipient.topicIds.has(topicId)) compared.push(topicId);
  }
  const shared: string[] = [];
  let best: { readonly topicId: string; readonly surplus: number } | undefined;
  for (const topicId of compared) {
    const surplus =
      (assigned.get(topicId)?.length ?? 0) - (recipient.assigned.get(topicId)?.length ?? 0);
    if (best === undefined || surplus > best.surplus) best = { topicId, surplus };
    if (surplus <= 0) shared.push(topicId);
  }
  // Rotate the topics that are already shared to the end, so that the next move compares others.
  for (const topicId of shared) {
    // One that is about to lose its last partition is cheaper to withdraw from where it is.
    if (topicId === best?.topicId && assigned.get(topicId)?.length === 1) continue;
    withdraw(offered, topicId);
    offered.push(topicId);
  }
  return best?.topicId;
}
