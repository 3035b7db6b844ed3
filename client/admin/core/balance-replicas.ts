/**
 * Balances replica counts across the active brokers: within each topic first, and then across the
 * cluster as far as that keeps the topics balanced. Each step moves one replica to a broker that
 * has at least two fewer. This lowers the sum of squared counts, so the loop terminates and leaves
 * a balanced cluster unchanged.
 *
 * Replicas that share a machine are separated first, and no move brings two together. Rack
 * diversity comes next, so brokers on machines or in racks of different sizes may remain unequal.
 *
 * Ties are broken by a hash. A fixed order would put the same brokers together in every moved
 * partition, and a failed leader's load would then fall on only those few.
 */

import { colocatedReplicas, mayHostReplica } from '../../../proto/metadata/machines.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import {
  assignReplicas,
  type Counts,
  type Layout,
  type PartitionDraft,
  type TopicDraft,
} from './layout.ts';

export function balanceReplicas(layout: Layout): void {
  for (const topic of layout.topics)
    for (const partition of topic.partitions) separateColocated(layout, topic, partition);
  // Repeat until stable, because one move may lift a rack constraint on another.
  for (let isStable = false; !isStable;) {
    isStable = true;
    if (balanceRacks(layout)) isStable = false;
    for (const topic of layout.topics) if (balanceTopic(layout, topic)) isStable = false;
    if (balanceCluster(layout)) isStable = false;
  }
}

/** Moves replicas off shared machines, to the least used rack and then the least loaded broker. */
function separateColocated(layout: Layout, topic: TopicDraft, partition: PartitionDraft): void {
  const { machines, serving } = layout;
  if (!partition.described.canMove) return;
  for (;;) {
    const { replicas } = partition;
    const from = colocatedReplicas(machines, replicas).at(-1);
    if (from === undefined) return;
    const others = replicas.filter((node) => node !== from);
    const [to] = serving
      .filter((node) => mayHostReplica(machines, others, node))
      .toSorted(
        (a, b) =>
          countInRack(layout, others, a) - countInRack(layout, others, b) ||
          layout.replicas.get(a) - layout.replicas.get(b),
      );
    if (to === undefined) return;
    assignReplicas(layout, topic, partition, replicas.with(replicas.indexOf(from), to));
  }
}

/**
 * Spreads each partition across racks. Skips brokers without a rack, whose failure domain is
 * unknown.
 */
function balanceRacks(layout: Layout): boolean {
  const brokers = layout.serving.filter((node) => layout.racks.get(node) !== '');
  let hasMoved = false;
  for (const topic of layout.topics) {
    for (const partition of topic.partitions)
      while (moveToOtherRack(layout, topic, partition, brokers)) hasMoved = true;
  }
  return hasMoved;
}

/**
 * Moves one replica to a rack that has fewer of the partition's replicas, from the most loaded
 * broker to the least loaded.
 */
function moveToOtherRack(
  layout: Layout,
  topic: TopicDraft,
  partition: PartitionDraft,
  brokers: readonly NodeId[],
): boolean {
  const { described, replicas } = partition;
  if (!described.canMove) return false;
  const inRack = (node: NodeId): number => countInRack(layout, replicas, node);
  const order = (a: NodeId, b: NodeId): number =>
    inRack(a) - inRack(b) ||
    topic.replicas.get(a) - topic.replicas.get(b) ||
    layout.replicas.get(a) - layout.replicas.get(b) ||
    tieBreaker(layout, a) - tieBreaker(layout, b);
  const from = replicas
    .filter((node) => inRack(node) > 1 && brokers.includes(node))
    .toSorted(order)
    .at(-1);
  if (from === undefined) return false;
  const [to] = brokers
    .filter((node) => inRack(node) < inRack(from) - 1 && mayMove(layout, partition, from, node))
    .toSorted(order);
  if (to === undefined) return false;
  assignReplicas(
    layout,
    topic,
    partition,
    replicas.map((node) => (node === from ? to : node)),
  );
  return true;
}

function balanceTopic(layout: Layout, topic: TopicDraft): boolean {
  return balanceCounts(layout, topic.replicas, (from, to) => moveReplica(layout, topic, from, to));
}

function balanceCluster(layout: Layout): boolean {
  const { topics, replicas } = layout;
  // Resume where the last search ended, since earlier topics are mostly exhausted.
  let cursor = 0;
  return balanceCounts(layout, replicas, (from, to) => {
    for (let tried = 0; tried < topics.length; tried++) {
      const topic = topics[cursor];
      const isHeavier = topic !== undefined && topic.replicas.get(from) > topic.replicas.get(to);
      cursor = (cursor + 1) % topics.length;
      if (isHeavier && moveReplica(layout, topic, from, to)) return true;
    }
    return false;
  });
}

/** Calls `step` for broker pairs whose counts differ by two or more, until none succeeds. */
function balanceCounts(
  layout: Layout,
  counts: Counts,
  step: (from: NodeId, to: NodeId) => boolean,
): boolean {
  const { serving, replicas } = layout;
  let hasMoved = false;
  const failedPairs = new Map(serving.map((node) => [node, new Set<NodeId>()]));
  for (;;) {
    // Break ties by the cluster-wide replica count.
    const brokers = serving.toSorted(
      (a, b) =>
        counts.get(b) - counts.get(a) ||
        replicas.get(b) - replicas.get(a) ||
        tieBreaker(layout, a) - tieBreaker(layout, b),
    );
    const pair = findUnbalancedPair(brokers, counts, failedPairs);
    if (pair === undefined) return hasMoved;
    const [from, to] = pair;
    if (step(from, to)) hasMoved = true;
    else failedPairs.get(from)?.add(to);
  }
}

function findUnbalancedPair(
  heaviestFirst: readonly NodeId[],
  counts: Counts,
  failedPairs: ReadonlyMap<NodeId, ReadonlySet<NodeId>>,
): readonly [NodeId, NodeId] | undefined {
  for (const from of heaviestFirst) {
    const to = heaviestFirst.findLast((node) => failedPairs.get(from)?.has(node) === false);
    if (to !== undefined && counts.get(from) - counts.get(to) > 1) return [from, to];
  }
  return undefined;
}

/** Moves one replica of the topic if any may move, choosing a preferred leader when that helps. */
function moveReplica(layout: Layout, topic: TopicDraft, from: NodeId, to: NodeId): boolean {
  const isLeaderWanted = topic.leaders.get(from) > topic.leaders.get(to);
  let found: PartitionDraft | undefined;
  const { partitions } = topic;
  const start = tieBreaker(layout, to);
  for (let tried = 0; tried < partitions.length; tried++) {
    const partition = partitions[(start + tried) % partitions.length];
    if (partition === undefined || !mayMove(layout, partition, from, to)) continue;
    found = partition;
    if ((partition.replicas[0] === from) === isLeaderWanted) break;
  }
  if (found === undefined) return false;
  const replicas = found.replicas.map((node) => (node === from ? to : node));
  assignReplicas(layout, topic, found, replicas);
  return true;
}

/** Whether a replica may move without breaking the machine rule or lowering rack diversity. */
export function mayMove(
  layout: Layout,
  { described, replicas }: PartitionDraft,
  from: NodeId,
  to: NodeId,
): boolean {
  if (!described.canMove || !replicas.includes(from) || replicas.includes(to)) return false;
  const others = replicas.filter((node) => node !== from);
  if (!mayHostReplica(layout.machines, others, to)) return false;
  return countInRack(layout, others, to) <= countInRack(layout, others, from);
}

/** Counts the replicas in the same rack as `broker`. */
function countInRack({ racks }: Layout, replicas: readonly NodeId[], broker: NodeId): number {
  return replicas.filter((node) => racks.get(node) === racks.get(broker)).length;
}

/** A deterministic hash that changes whenever the broker gains or loses a replica. */
function tieBreaker({ replicas }: Layout, node: NodeId): number {
  const mixed = Math.imul(Math.imul(node, 0x9e3779b1) + replicas.get(node), 0x85ebca6b);
  return Math.imul(mixed ^ (mixed >>> 15), 0xc2b2ae35) >>> 8;
}
