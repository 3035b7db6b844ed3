/** Who takes over from a leader that is to go, while everybody is well, and who of equals is elected. */
import { isServing, isStaying, mayBePlannedLeader } from '../../../proto/metadata/eligibility.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { PartitionState } from '../../../proto/metadata/records.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { compareAnswers, type RoundAnswer } from './election-round.ts';

/** Brokers that are asked and elected after others. One that has missed a move may not even be reached: it is the very last. */
export interface Shunned {
  readonly full: ReadonlySet<NodeId>;
  readonly missed: ReadonlySet<NodeId>;
}

export const noneShunned: Shunned = { full: new Set(), missed: new Set() };

const tiers = { fit: 0, full: 1, last: 2 } as const;

/**
 * The preferred leader if it can; else, among the in-sync replicas that can, the one that leads least,
 * so that the partitions of a stopped broker spread over the others. Whoever is shunned, or is
 * dropped soon, comes last. Undefined: nobody can.
 */
export function successorFor(
  image: Pick<MetadataImage, 'brokers' | 'hosting'>,
  state: PartitionState,
  shunned: Shunned,
  extraLeaders?: ReadonlyMap<NodeId, number>,
): NodeId | undefined {
  let best: { readonly node: NodeId; readonly tier: number; readonly leaders: number } | undefined;
  for (const [rank, node] of state.replicas.entries()) {
    if (node === state.leader || !state.isr.includes(node)) continue;
    if (!mayBePlannedLeader(image, state, node)) continue;
    const tier = tierOf(image, state, shunned, node);
    if (rank === 0 && tier === tiers.fit) return node;
    const leaders = (image.hosting.get(node)?.leaders ?? 0) + (extraLeaders?.get(node) ?? 0);
    const isBetter =
      best === undefined || (tier === best.tier ? leaders < best.leaders : tier < best.tier);
    if (isBetter) best = { node, tier, leaders };
  }
  return best?.node;
}

/**
 * Who takes over from a leader that stops, where there is no successor: one that is drained or to be dropped. It would
 * be elected behind the fence all the same, and then without what only the leader had. Not for a leader that runs on:
 * two that are drained would hand over to each other for ever. None of those that `missed` a move lately.
 */
export function lastResortFor(
  image: Pick<MetadataImage, 'brokers'>,
  { replicas, isr, leader }: PartitionState,
  missed?: ReadonlySet<NodeId>,
): NodeId | undefined {
  return replicas.find(
    (node) => node !== leader && isr.includes(node) && isServing(image, node) && !missed?.has(node),
  );
}

/** The time of a stop is bounded: anybody is asked before one that has missed a move is asked again. */
export function successorAtStop(
  image: Pick<MetadataImage, 'brokers'>,
  state: PartitionState,
  planned: NodeId | undefined,
  missed: ReadonlySet<NodeId>,
): NodeId | undefined {
  if (planned !== undefined && !missed.has(planned)) return planned;
  return lastResortFor(image, state, missed) ?? planned ?? lastResortFor(image, state);
}

/** The successor of a planned move first, then the assigned order; who is to go, is shunned or gave way comes last. */
export function preference(
  image: Pick<MetadataImage, 'brokers'>,
  partition: PartitionState,
  shunned: Shunned,
  formerLeader: NodeId | undefined,
): readonly NodeId[] {
  const { successor, replicas, isr } = partition;
  const gaveWay = successor !== undefined && isr.length === 0 ? formerLeader : undefined;
  const byTier: [NodeId[], NodeId[], NodeId[]] = [
    successor === undefined ? [] : [successor],
    [],
    [],
  ];
  for (const node of replicas) {
    if (node === successor) continue;
    byTier[node === gaveWay ? tiers.last : tierOf(image, partition, shunned, node)].push(node);
  }
  const [fit, full, last] = byTier;
  return [...fit, ...full, ...last];
}

/**
 * Only the two of a hand-over surely have what was acknowledged at `leader`: while both run, a round waits
 * until one of them has answered. One that hangs alone holds nothing up by this, and sessions end the wait for both.
 */
export function awaitsHolder(
  [successor, formerLeader]: readonly [NodeId | undefined, NodeId | undefined],
  able: readonly NodeId[],
  answers: readonly RoundAnswer[],
): boolean {
  const isAwaited = (node: NodeId): boolean =>
    able.includes(node) && !answers.some(({ nodeId }) => nodeId === node);
  if (successor === undefined || !isAwaited(successor)) return false;
  // A controller that began from a snapshot does not know who led.
  return formerLeader === undefined || isAwaited(formerLeader);
}

/** One that stays would win. Who is to go would be asked to hand over again, and as a rule be the quicker again. */
export function hasHeir(
  image: Pick<MetadataImage, 'brokers'>,
  state: PartitionState,
  shunned: Shunned,
  answers: readonly RoundAnswer[],
): boolean {
  const isBest = (one: RoundAnswer) => answers.every((other) => compareAnswers(one, other) >= 0);
  return answers.some(
    (one) => tierOf(image, state, shunned, one.nodeId) === tiers.fit && isBest(one),
  );
}

function tierOf(
  image: Pick<MetadataImage, 'brokers'>,
  { removing }: PartitionState,
  shunned: Shunned,
  node: NodeId,
): (typeof tiers)[keyof typeof tiers] {
  if (shunned.missed.has(node) || removing.includes(node) || !isStaying(image, node))
    return tiers.last;
  return shunned.full.has(node) ? tiers.full : tiers.fit;
}
