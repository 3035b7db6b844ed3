/**
 * Evens out how many replicas the serving brokers hold: first within each topic, then in all, where that
 * takes nothing from the evenness of a topic. One replica at a time goes from a broker to one that has at
 * least two fewer. Each such step lowers the sum of the squares, so that this ends, and what is even is left
 * alone.
 *
 * No partition is in fewer racks than before. Where racks differ in size this keeps their brokers apart.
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
    for (const topic of layout.topics) if (evenTopic(layout, topic)) isEven = false;
    if (evenAll(layout)) isEven = false;
  }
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
  { racks }: Layout,
  { described, replicas }: PartitionDraft,
  from: NodeId,
  to: NodeId,
): boolean {
  if (!described.canMove || !replicas.includes(from) || replicas.includes(to)) return false;
  const shares = (rack: string | undefined): number =>
    replicas.filter((node) => node !== from && racks.get(node) === rack).length;
  return shares(racks.get(to)) <= shares(racks.get(from));
}

/** A number that looks like chance, and is another after each replica that the broker gives or gets. */
function lotOf({ replicas }: Layout, node: NodeId): number {
  const mixed = Math.imul(Math.imul(node, 0x9e3779b1) + replicas.of(node), 0x85ebca6b);
  return Math.imul(mixed ^ (mixed >>> 15), 0xc2b2ae35) >>> 8;
}
