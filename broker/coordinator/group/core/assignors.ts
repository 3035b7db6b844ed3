/**
 * Server-side partition assignors. They are pure functions of the members' subscriptions and
 * previous targets. Members and topics are processed in name order, so every coordinator computes
 * the same result.
 */
import type { TopicId } from '../../../../proto/model/ids.ts';
import { invariant } from '../../../../proto/model/invariant.ts';
import {
  type AssignorName,
  type PartitionKey,
  parsePartitionKey,
  partitionKey,
} from './group-state.ts';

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
  /** The subscribed topics, sorted by name. */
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

/**
 * Splits each topic into contiguous ranges, one per subscriber. Topics with the same partition
 * count and subscribers are split identically, so co-partitioned records reach the same member.
 */
function assignRange(candidates: readonly Candidate[]): Targets {
  const targets = new Map<string, Set<PartitionKey>>();
  const subscribers = new Map<
    string,
    { readonly topic: AssignableTopic; readonly members: string[] }
  >();
  for (const { memberId, topics } of candidates) {
    targets.set(memberId, new Set());
    for (const topic of topics) {
      const entry = subscribers.get(topic.topicId) ?? { topic, members: [] };
      subscribers.set(topic.topicId, entry);
      entry.members.push(memberId);
    }
  }
  for (const { topic, members } of subscribers.values()) {
    members.forEach((memberId, index) => {
      const from = Math.ceil((index * topic.partitions) / members.length);
      const to = Math.ceil(((index + 1) * topic.partitions) / members.length);
      for (let at = from; at < to; at++)
        targets.get(memberId)?.add(partitionKey(topic.topicId, at));
    });
  }
  return targets;
}

/** How many topics are compared to pick one partition to move. A group may have thousands. */
const maxComparedTopics = 8;

/** A member and its assignment so far. */
interface Assignee {
  readonly candidate: Candidate;
  readonly topicIds: ReadonlySet<string>;
  /** Assigned partitions by topic ID. No set is empty. */
  assigned: Map<string, Set<PartitionKey>>;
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
  const assignees = candidates.map(
    (candidate): Assignee => ({
      candidate,
      topicIds: new Set(candidate.topics.map((topic) => topic.topicId)),
      assigned: new Map(),
      load: 0,
    }),
  );
  const free = retainPrevious(assignees);
  for (const key of free) {
    const { topicId } = parsePartitionKey(key);
    const assignee = leastLoaded(assignees, topicId);
    if (assignee !== undefined) addPartition(assignee, topicId, key);
  }
  balance(assignees);
  return new Map(
    assignees.map(({ candidate, assigned }) => [
      candidate.memberId,
      new Set([...assigned.values()].flatMap((keys) => [...keys])),
    ]),
  );
}

function addPartition(to: Assignee, topicId: string, key: PartitionKey): void {
  const keys = to.assigned.get(topicId);
  if (keys === undefined) to.assigned.set(topicId, new Set([key]));
  else keys.add(key);
  to.load++;
}

function removePartition(from: Assignee, topicId: string, key: PartitionKey): void {
  const keys = from.assigned.get(topicId);
  keys?.delete(key);
  if (keys?.size === 0) from.assigned.delete(topicId);
  from.load--;
}

/** Restores each member's previous partitions that it still subscribes to, and returns the rest. */
function retainPrevious(assignees: readonly Assignee[]): PartitionKey[] {
  // Visit each topic once, so that the cost is not partitions × members.
  const topics = new Map<string, AssignableTopic>();
  for (const { candidate } of assignees)
    for (const topic of candidate.topics) topics.set(topic.topicId, topic);
  const wanted = new Set<PartitionKey>();
  for (const { topicId, partitions } of topics.values())
    for (let at = 0; at < partitions; at++) wanted.add(partitionKey(topicId, at));
  for (const assignee of assignees) {
    for (const key of assignee.candidate.target) {
      const { topicId } = parsePartitionKey(key);
      if (assignee.topicIds.has(topicId) && wanted.delete(key))
        addPartition(assignee, topicId, key);
    }
  }
  return [...wanted];
}

function leastLoaded(assignees: readonly Assignee[], topicId: string): Assignee | undefined {
  let least: Assignee | undefined;
  for (const assignee of assignees) {
    if (least !== undefined && assignee.load >= least.load) continue;
    if (assignee.topicIds.has(topicId)) least = assignee;
  }
  return least;
}

function balance(assignees: readonly Assignee[]): void {
  // Move from large topics first. Small topics cannot be shared, and would use up the moves.
  for (const assignee of assignees)
    assignee.assigned = new Map([...assignee.assigned].sort(([, a], [, b]) => b.size - a.size));
  for (let hasMoved = true; hasMoved; ) {
    hasMoved = false;
    // A member that finds nothing to take sits out the rest of this pass. Otherwise each move would
    // be quadratic in the member count.
    for (let recipients = assignees; recipients.length > 0; ) {
      recipients = recipients
        .toSorted((a, b) => a.load - b.load)
        .filter((assignee) => moveOnePartition(assignee, assignees));
      hasMoved ||= recipients.length > 0;
    }
  }
}

/** Moves one partition to `recipient` from the most loaded member that can spare one. */
function moveOnePartition(recipient: Assignee, assignees: readonly Assignee[]): boolean {
  const donors = assignees
    .filter((donor) => donor.load >= recipient.load + 2)
    .sort((a, b) => b.load - a.load);
  for (const donor of donors) {
    const topicId = mostSkewedTopic(donor, recipient);
    if (topicId === undefined) continue;
    const [key] = donor.assigned.get(topicId) ?? [];
    invariant(key !== undefined, 'an assigned topic must have at least one partition');
    removePartition(donor, topicId, key);
    addPartition(recipient, topicId, key);
    return true;
  }
  return false;
}

/**
 * Picks the topic in which the donor's partition count most exceeds the recipient's. Moving whole
 * topics instead could leave a busy topic with a single member.
 */
function mostSkewedTopic(donor: Assignee, recipient: Assignee): string | undefined {
  const compared: [string, Set<PartitionKey>][] = [];
  for (const entry of donor.assigned) {
    if (recipient.topicIds.has(entry[0])) compared.push(entry);
    if (compared.length === maxComparedTopics) break;
  }
  let best: { readonly topicId: string; readonly surplus: number } | undefined;
  for (const [topicId, keys] of compared) {
    const surplus = keys.size - (recipient.assigned.get(topicId)?.size ?? 0);
    if (best === undefined || surplus > best.surplus) best = { topicId, surplus };
    if (surplus > 0) continue;
    // This topic is already shared. Rotate it to the end, so that the next move compares others.
    donor.assigned.delete(topicId);
    donor.assigned.set(topicId, keys);
  }
  return best?.topicId;
}
