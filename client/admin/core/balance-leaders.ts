/**
 * Balances preferred leaders by reordering replicas, which copies no data. Each topic is balanced
 * first, and then the cluster as far as that keeps the topics balanced.
 *
 * An overloaded and an underloaded broker may have no partition in common. Leadership is then
 * shifted along a chain of brokers, found like a shortest augmenting path in a flow network.
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import { assignReplicas, type Layout, type PartitionDraft, type TopicDraft } from './layout.ts';

/** A step in the search: `node` has one surplus leadership in `topic`, or else cluster-wide. */
interface PathStep {
  readonly nodeId: NodeId;
  readonly topic: TopicDraft | undefined;
  /** The partition whose leadership moves from the previous step's broker to this one. */
  readonly partition?: PartitionDraft;
  readonly previous?: PathStep;
}

export function balanceLeaders(layout: Layout): void {
  // Repeat until stable, because a reordering may open new paths.
  for (let isStable = false; !isStable;) {
    isStable = true;
    for (const topic of [...layout.topics, undefined])
      while (shiftOneLeadership(layout, topic)) isStable = false;
  }
}

/** Shifts one leadership between brokers that differ by two or more, in `topic` or cluster-wide. */
function shiftOneLeadership(layout: Layout, topic: TopicDraft | undefined): boolean {
  const { leaders } = topic ?? layout;
  const heaviestFirst = layout.serving.toSorted((a, b) => leaders.get(b) - leaders.get(a) || a - b);
  for (const nodeId of heaviestFirst) {
    const isLighter = (other: NodeId): boolean => leaders.get(nodeId) - leaders.get(other) > 1;
    if (!layout.serving.some(isLighter)) return false;
    let end = findPath(layout, { nodeId, topic }, isLighter);
    if (end === undefined) continue;
    for (; end !== undefined; end = end.previous) applyStep(layout, end);
    return true;
  }
  return false;
}

/** Searches breadth-first for a broker that can take the surplus. Returns the path's last step. */
function findPath(
  layout: Layout,
  start: PathStep,
  canTake: (nodeId: NodeId) => boolean,
): PathStep | undefined {
  const seen = new Map<TopicDraft | undefined, Set<NodeId>>();
  const queue = [start];
  for (const step of queue) {
    for (const next of nextSteps(layout, step, start.topic === undefined)) {
      const nodes = seen.get(next.topic) ?? new Set();
      if (nodes.has(next.nodeId)) continue;
      seen.set(next.topic, nodes.add(next.nodeId));
      if (next.topic === start.topic && canTake(next.nodeId)) return next;
      queue.push(next);
    }
  }
  return undefined;
}

/** A cluster-wide surplus may pass through any topic in which the broker has one to spare. */
function* nextSteps(layout: Layout, step: PathStep, isClusterWide: boolean): Generator<PathStep> {
  const { nodeId, topic } = step;
  if (topic !== undefined) yield* stepsWithinTopic(layout, { ...step, topic }, isClusterWide);
  else
    for (const other of layout.topics)
      if (other.leaders.get(nodeId) > Math.floor(fairShare(layout, other)))
        yield* stepsWithinTopic(layout, { nodeId, topic: other, previous: step }, true);
}

/**
 * Yields the followers that could take one of the broker's leaderships in the topic. In a
 * cluster-wide search, a follower below its share of the topic may also keep that leadership and
 * pass the surplus on through another topic.
 */
function* stepsWithinTopic(
  layout: Layout,
  step: PathStep & { readonly topic: TopicDraft },
  isClusterWide: boolean,
): Generator<PathStep> {
  const { nodeId: from, topic } = step;
  for (const partition of topic.partitions) {
    if (partition.replicas[0] !== from || !partition.described.canMove) continue;
    for (const nodeId of partition.replicas) {
      if (nodeId === from || !layout.serving.includes(nodeId)) continue;
      const next = { nodeId, topic, partition, previous: step };
      if (isClusterWide && topic.leaders.get(nodeId) < Math.ceil(fairShare(layout, topic)))
        yield { nodeId, topic: undefined, previous: next };
      yield next;
    }
  }
}

function fairShare({ serving }: Layout, { leaders }: TopicDraft): number {
  return serving.reduce((sum, nodeId) => sum + leaders.get(nodeId), 0) / serving.length;
}

function applyStep(layout: Layout, { nodeId, topic, partition }: PathStep): void {
  const first = partition?.replicas[0];
  if (partition === undefined || topic === undefined || first === undefined) return;
  const swapped = partition.replicas.map((id) =>
    id === nodeId ? first : id === first ? nodeId : id,
  );
  assignReplicas(layout, topic, partition, swapped);
}
