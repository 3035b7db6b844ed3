/**
 * Balances the bytes on the active brokers without unbalancing their replica counts. Each step
 * exchanges a large replica of a heavy broker for a smaller one of a light broker, or for nothing if
 * the counts allow it. This lowers the sum of the squared loads, so the loop terminates.
 *
 * Sizes keep changing, so it takes twice as much to start balancing as to continue. A cluster that
 * was just balanced is then left alone.
 */

import type { NodeId } from '../../../proto/model/ids.ts';
import { binarySearch } from '../../../proto/model/primitives/binary-search.ts';
import { mayMove } from './balance-replicas.ts';
import { assignReplicas, type Layout, type PartitionDraft, type TopicDraft } from './layout.ts';

interface Thresholds {
  /** Two brokers are balanced if they differ by less than this, or by this share of the mean load. */
  readonly gapBytes: number;
  readonly gapShare: number;
  /** An exchange must gain this share of the bytes that it copies, and this share of the gap. */
  readonly gainPerCopy: number;
  readonly gainPerGap: number;
}

const toStart: Thresholds = { gapBytes: 2e6, gapShare: 0.2, gainPerCopy: 0.1, gainPerGap: 0.002 };
const toContinue: Thresholds = {
  gapBytes: 1e6,
  gapShare: 0.1,
  gainPerCopy: 0.05,
  gainPerGap: 0.001,
};

interface Move {
  readonly topic: TopicDraft;
  readonly partition: PartitionDraft;
  readonly from: NodeId;
  readonly to: NodeId;
  readonly bytes: number;
}

/** Returns whether anything moved. */
export function balanceBytes(layout: Layout): boolean {
  if (nextExchange(layout, toStart, new Set()) === undefined) return false;
  const exhausted = new Set<string>();
  for (;;) {
    const moves = nextExchange(layout, toContinue, exhausted);
    if (moves === undefined) return true;
    for (const { topic, partition, from, to } of moves) {
      const { replicas } = partition;
      assignReplicas(layout, topic, partition, replicas.with(replicas.indexOf(from), to));
    }
  }
}

/** Tries the most unequal brokers first. Pairs without an exchange are added to `exhausted`. */
function nextExchange(
  layout: Layout,
  thresholds: Thresholds,
  exhausted: Set<string>,
): readonly Move[] | undefined {
  const { serving, bytes } = layout;
  const mean = serving.reduce((sum, node) => sum + bytes.get(node), 0) / serving.length;
  const minGap = Math.max(thresholds.gapBytes, thresholds.gapShare * mean);
  const lightestFirst = serving.toSorted((a, b) => bytes.get(a) - bytes.get(b));
  for (const heavy of lightestFirst.toReversed())
    for (const light of lightestFirst) {
      const pair = `${heavy} ${light}`;
      if (bytes.get(heavy) - bytes.get(light) < minGap || exhausted.has(pair)) continue;
      const moves = bestExchange(layout, heavy, light, thresholds);
      if (moves !== undefined) return moves;
      exhausted.add(pair);
    }
  return undefined;
}

/** Finds the exchange that most lowers the larger load of two brokers. */
function bestExchange(
  layout: Layout,
  heavy: NodeId,
  light: NodeId,
  { gainPerCopy, gainPerGap }: Thresholds,
): readonly Move[] | undefined {
  const gap = layout.bytes.get(heavy) - layout.bytes.get(light);
  const room = (layout.maxBytes.get(light) ?? Infinity) - layout.bytes.get(light);
  let best: readonly Move[] | undefined;
  let bestGain = gainPerGap * gap;
  for (const moves of exchanges(layout, heavy, light, gap / 2)) {
    const [sent, returned] = [moves[0]?.bytes ?? 0, moves[1]?.bytes ?? 0];
    const gain = Math.min(sent - returned, gap - (sent - returned));
    if (sent > room || gain <= bestGain || gain < gainPerCopy * (sent + returned)) continue;
    best = moves;
    bestGain = gain;
  }
  return best;
}

/**
 * Yields, for each replica that may leave `heavy`, the exchanges that come closest to shifting
 * `idealBytes` and keep the counts as balanced as they are, per topic and in total.
 */
function* exchanges(
  layout: Layout,
  heavy: NodeId,
  light: NodeId,
  idealBytes: number,
): Generator<readonly Move[]> {
  const returns = possibleMoves(layout, light, heavy).sort((a, b) => a.bytes - b.bytes);
  const byTopic = Map.groupBy(returns, ({ topic }) => topic);
  const spare = returns.filter(isSpareInTopic);
  for (const move of possibleMoves(layout, heavy, light)) {
    const wanted = move.bytes - idealBytes;
    for (const back of nearest(byTopic.get(move.topic) ?? [], wanted)) yield [move, back];
    if (!isSpareInTopic(move)) continue;
    if (layout.replicas.get(heavy) > layout.replicas.get(light)) yield [move];
    for (const back of nearest(spare, wanted)) yield [move, back];
  }
}

function possibleMoves(layout: Layout, from: NodeId, to: NodeId): Move[] {
  const moves: Move[] = [];
  for (const topic of layout.topics)
    for (const partition of topic.partitions)
      if (mayMove(layout, partition, from, to))
        moves.push({ topic, partition, from, to, bytes: partition.described.bytes ?? 0 });
  return moves;
}

function isSpareInTopic({ topic, from, to }: Move): boolean {
  return topic.replicas.get(from) > topic.replicas.get(to);
}

/** Returns the moves just below and above `bytes`, from a list that is sorted by size. */
function nearest(sorted: readonly Move[], bytes: number): readonly Move[] {
  const above = binarySearch(sorted.length, (at) => (sorted[at]?.bytes ?? 0) < bytes);
  return sorted.slice(Math.max(0, above - 1), above + 1);
}
