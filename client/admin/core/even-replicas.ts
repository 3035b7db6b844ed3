/**
 * Evens out how many replicas the serving brokers hold: first within each topic, then in all, where that
 * takes nothing from the evenness of a topic. One replica at a time goes from a broker to one that has at
 * least two fewer. Each such step lowers the sum of the squares, so that this ends, and what is even is left
 * alone.
 *
 * Racks come before that: replicas that share one are parted where another has fewer of them, and no later step
 * undoes it. Where racks differ in size this keeps their brokers apart.
 *
 * Between equal choices a lot decides. In a fixed order the same brokers would come together in all partitions
 * that move, and what one of them leads could fall only to those few.
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import { type Counts, type Layout, type PartitionDraft, place, type TopicDraft } from './layout.ts';

export function evenReplicas(layout: Layout): void {
  // What the racks forbade may be possible once others have moved.
  for (let isEven = false; !isEven; ) {
    isEven = true;
    if (evenRacks(layout)) isEven = false;
    for (const topic of layout.topics) if (evenTopic(layout, topic)) isEven = false;
    if (evenAll(layout)) isEven = false;
  }
}

/** Of a broker without a rack nobody knows what it fails with: nothing is copied from or to it for this. */
function evenRacks(layout: Layout): boolean {
  const brokers = layout.serving.filter((node) => layout.racks.get(node) !== '');
  let hasMoved = false;
  for (const topic of layout.topics) {
    for (const partition of topic.partitions)
      while (partOne(layout, topic, partition, brokers)) hasMoved = true;
  }
  return hasMoved;
}

/** Moves one replica to a rack that has fewer of the partition, from the broker that has most to the one that has least. */
function partOne(
  layout: Layout,
  topic: TopicDraft,
  partition: PartitionDraft,
  brokers: readonly NodeId[],
): boolean {
  const { described, replicas } = partition;
  if (!described.canMove) return false;
  const held = (node: NodeId): number => sharesOf(layout, replicas, node);
  const order = (a: NodeId, b: NodeId): number =>
    held(a) - held(b) ||
    topic.replicas.of(a) - topic.replicas.of(b) ||
    layout.replicas.of(a) - layout.replicas.of(b) ||
    lotOf(layout, a) - lotOf(layout, b);
  const from = replicas
    .filter((node) => held(node) > 1 && brokers.includes(node))
    .toSorted(order)
    .at(-1);
  if (from === undefined) return false;
  const [to] = brokers
    .filter((node) => held(node) < held(from) - 1 && !replicas.includes(node))
    .toSorted(order);
  if (to === undefined) return false;
  place(
    layout,
    topic,
    partition,
    replicas.map((node) => (node === from ? to : node)),
  );
  return true;
}

function evenTopic(layout: Layout, topic: TopicDraft): boolean {
  return evenOut(layout, topic.replicas, (from, to) => moveOne(layout, topic, from, to));
}

function evenAll(layout: Layout): boolean {
  const { topics, replicas } = layout;
  // Each search goes on where the last one ended: the topics before that have mostly given what they can.
  let at = 0;
  return evenOut(layout, replicas, (from, to) => {
    for (let tried = 0; tried < topics.length; tried++) {
      const topic = topics[at];
      const isHeavier = topic !== undefined && topic.replicas.of(from) > topic.replicas.of(to);
      at = (at + 1) % topics.length;
      if (isHeavier && moveOne(layout, topic, from, to)) return true;
    }
    return false;
  });
}

/** Calls `step` with brokers that are at least two apart, until there are none with a step between them. */
function evenOut(
  layout: Layout,
  counts: Counts,
  step: (from: NodeId, to: NodeId) => boolean,
): boolean {
  const { serving, replicas } = layout;
  let hasMoved = false;
  const inVain = new Map(serving.map((node) => [node, new Set<NodeId>()]));
  for (;;) {
    // Of equals the one that has most in all gives, and the one that has least gets.
    const brokers = serving.toSorted(
      (a, b) =>
        counts.of(b) - counts.of(a) ||
        replicas.of(b) - replicas.of(a) ||
        lotOf(layout, a) - lotOf(layout, b),
    );
    const pair = firstApart(brokers, counts, inVain);
    if (pair === undefined) return hasMoved;
    const [from, to] = pair;
    if (step(from, to)) hasMoved = true;
    else inVain.get(from)?.add(to);
  }
}

function firstApart(
  heaviestFirst: readonly NodeId[],
  counts: Counts,
  inVain: ReadonlyMap<NodeId, ReadonlySet<NodeId>>,
): readonly [NodeId, NodeId] | undefined {
  for (const from of heaviestFirst) {
    const to = heaviestFirst.findLast((node) => inVain.get(from)?.has(node) === false);
    if (to !== undefined && counts.of(from) - counts.of(to) > 1) return [from, to];
  }
  return undefined;
}

/** Moves one replica of the topic, if the racks let any go; the preferred leadership goes along where that helps. */
function moveOne(layout: Layout, topic: TopicDraft, from: NodeId, to: NodeId): boolean {
  const isLeaderWanted = topic.leaders.of(from) > topic.leaders.of(to);
  let found: PartitionDraft | undefined;
  const { partitions } = topic;
  const start = lotOf(layout, to);
  for (let tried = 0; tried < partitions.length; tried++) {
    const partition = partitions[(start + tried) % partitions.length];
    if (partition === undefined || !mayMove(layout, partition, from, to)) continue;
    found = partition;
    if ((partition.replicas[0] === from) === isLeaderWanted) break;
  }
  if (found === undefined) return false;
  const replicas = found.replicas.map((node) => (node === from ? to : node));
  place(layout, topic, found, replicas);
  return true;
}

function mayMove(
  layout: Layout,
  { described, replicas }: PartitionDraft,
  from: NodeId,
  to: NodeId,
): boolean {
  if (!described.canMove || !replicas.includes(from) || replicas.includes(to)) return false;
  const others = replicas.filter((node) => node !== from);
  return sharesOf(layout, others, to) <= sharesOf(layout, others, from);
}

/** How many of the replicas are in the rack of a broker. */
function sharesOf({ racks }: Layout, replicas: readonly NodeId[], broker: NodeId): number {
  return replicas.filter((node) => racks.get(node) === racks.get(broker)).length;
}

/** A number that looks like chance, and is another after each replica that the broker gives or gets. */
function lotOf({ replicas }: Layout, node: NodeId): number {
  const mixed = Math.imul(Math.imul(node, 0x9e3779b1) + replicas.of(node), 0x85ebca6b);
  return Math.imul(mixed ^ (mixed >>> 15), 0xc2b2ae35) >>> 8;
}
