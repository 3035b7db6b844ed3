/**
 * Replica placement. It is deterministic given a random number, never puts two replicas of a
 * partition on one machine (rule one-replica-per-machine), and otherwise has these priorities:
 *
 * 1. Place enough replicas on healthy brokers for the partition to accept writes.
 * 2. Spread each partition over as many racks as possible, even onto brokers that are drained, full
 *    or down. Those conditions pass, but the placement stays.
 * 3. Balance leaders and replicas within the topic, then across the cluster. A new broker thus gets
 *    its share of a new topic, not all of it.
 * 4. Vary each leader's second replica. That replica wins a tied election, so this spreads a failed
 *    broker's leaderships over all the others.
 */

import { isDegraded, targetReplicas } from '../../../../proto/metadata/eligibility.ts';
import type { BrokerImage, MetadataImage } from '../../../../proto/metadata/image.ts';
import { mayHostReplica } from '../../../../proto/metadata/machines.ts';
import { PersistentMap } from '../../../../proto/metadata/persistent-map.ts';
import { countInRack, fewestRackPairs, rackPairs } from '../../../../proto/metadata/racks.ts';
import type { PartitionState } from '../../../../proto/metadata/records.ts';
import type { NodeId } from '../../../../proto/model/ids.ts';
import {
  effectiveMinIsr,
  effectiveSemiSyncReplicas,
  type TopicSettings,
} from '../../../../proto/model/settings/topic-settings.ts';
import { without } from '../partition-state.ts';

interface PlacementRequest {
  readonly partitions: number;
  readonly replicationFactor: number;
  readonly settings: TopicSettings;
  /** Partitions that the topic has already. */
  readonly existing: Iterable<PartitionState>;
  /** In [0, 1). Breaks ties between brokers. */
  readonly random: number;
  /** Brokers with a full disk. */
  readonly full?: ReadonlySet<NodeId> | undefined;
}

/** `drained` and `full` are additive. A degraded broker counts as drained. */
const penalties = { drained: 1, full: 2, down: 4 } as const;

interface Candidate {
  readonly nodeId: NodeId;
  readonly rack: string;
  /** The machine's name, or the node ID of a broker that is a machine of its own. */
  readonly machine: string | NodeId;
  /** A penalized broker is chosen only for its rack, or when there are too few others. */
  readonly penalty: number;
  /** The final tie-breaker, rotated by the random number. */
  readonly rank: number;
  leaders: number;
  replicas: number;
  /** Counts preferred leaderships, since a broker that just restarted has no actual ones. */
  clusterLeaders: number;
  clusterReplicas: number;
  /** How often each broker is the second replica behind this one, across the cluster. */
  secondReplicas: PersistentMap<NodeId, number>;
}

/** Lists the brokers that can hold new partitions: all that are not being removed. */
export function remainingBrokers(image: Pick<MetadataImage, 'brokers'>): BrokerImage[] {
  return [...image.brokers.values()].filter(({ intent }) => intent !== 'remove');
}

/** Lists the brokers that can receive reassigned replicas: neither drained nor being removed. */
export function placeableBrokers(image: Pick<MetadataImage, 'brokers'>): BrokerImage[] {
  return [...image.brokers.values()].filter(({ intent }) => intent === 'serve');
}

/**
 * Returns each partition's replicas, with the preferred leader first. Requires at least
 * `replicationFactor` machines, and an active broker.
 */
export function placeReplicas(
  image: Pick<MetadataImage, 'brokers' | 'hosting'>,
  request: PlacementRequest,
): NodeId[][] {
  const candidates = buildCandidates(image, request);
  const { settings, replicationFactor } = request;
  const needed = Math.max(
    effectiveMinIsr(settings, replicationFactor),
    effectiveSemiSyncReplicas(settings, replicationFactor),
  );
  const serving = poolBelow(candidates, penalties.down);
  const writable = poolBelow(candidates, penalties.full);
  const placed: NodeId[][] = [];
  for (let partition = 0; partition < request.partitions; partition++) {
    // Cluster load matters only for the last partitions, which decide who gets the remainder. Using
    // it earlier would keep grouping the same brokers together.
    const isNearEnd = request.partitions - partition <= candidates.length;
    const chosen: Candidate[] = [];
    while (chosen.length < replicationFactor) {
      const usable = chosen.length < writable.machines ? writable : serving;
      const isNeeded = chosen.length < Math.min(needed, usable.machines);
      const next = pickBest(isNeeded ? usable.candidates : candidates, chosen, isNearEnd);
      if (next === undefined) break;
      if (chosen.length === 0) {
        next.leaders++;
        next.clusterLeaders++;
      }
      next.replicas++;
      next.clusterReplicas++;
      chosen.push(next);
    }
    placed.push(orderReplicas(chosen).map(({ nodeId }) => nodeId));
  }
  return placed;
}

/**
 * Picks a broker to replace `leaving`, or to hold an additional replica. Prefers the least used
 * rack, then brokers that are healthy, then the fewest replicas. A replica that a reassignment is
 * removing qualifies, since it may be the only option. `extra` counts replicas already planned.
 */
export function chooseReplacement(
  image: Pick<MetadataImage, 'brokers' | 'hosting'>,
  state: PartitionState,
  leaving: NodeId | undefined,
  {
    extra,
    full,
  }: { readonly extra: ReadonlyMap<NodeId, number>; readonly full: ReadonlySet<NodeId> },
): NodeId | undefined {
  const staying = without(state.replicas, state.removing);
  const others = staying.filter((node) => node !== leaving);
  let best: { nodeId: NodeId; sameRack: number; replicas: number } | undefined;
  for (const { nodeId, state: brokerState } of placeableBrokers(image)) {
    if (brokerState !== 'active' || nodeId === leaving) continue;
    if (!mayHostReplica(image.brokers, others, nodeId)) continue;
    const held = (image.hosting.get(nodeId)?.replicas ?? 0) + (extra.get(nodeId) ?? 0);
    const replicas = full.has(nodeId) || isDegraded(image, nodeId) ? Infinity : held;
    const sameRack = countInRack(image.brokers, others, nodeId);
    const isBetter =
      best === undefined ||
      sameRack < best.sameRack ||
      (sameRack === best.sameRack && replicas < best.replicas);
    if (isBetter) best = { nodeId, sameRack, replicas };
  }
  return best?.nodeId;
}

/**
 * Returns the rack goal of a partition for which the controller has chosen `target` (rule restore-rack-spread). A
 * replacement aims at the spread that the partition had `before`, and anything else at the best one.
 */
export function chooseRackGoal(
  { brokers }: Pick<MetadataImage, 'brokers'>,
  target: readonly NodeId[],
  before?: PartitionState,
): number | undefined {
  const former = before === undefined ? [] : targetReplicas(before);
  const isReplacement = former.length === target.length;
  // Keep a goal that the target meets, because the reassignment may be cancelled.
  if (isReplacement && before?.rackGoal !== undefined) return before.rackGoal;
  const goal = isReplacement ? rackPairs(brokers, former) : fewestRackPairs(brokers, target.length);
  return goal < Infinity && rackPairs(brokers, target) > goal ? goal : undefined;
}

/** Appends `others` to `first`, always choosing next from the least used rack. */
export function extendByRack(
  image: Pick<MetadataImage, 'brokers'>,
  first: readonly NodeId[],
  others: readonly NodeId[],
): readonly NodeId[] {
  const sameRack = (node: NodeId) => countInRack(image.brokers, first, node);
  const [next] = without(others, first).toSorted((a, b) => sameRack(a) - sameRack(b));
  return next === undefined ? first : extendByRack(image, [...first, next], others);
}

function buildCandidates(
  image: Pick<MetadataImage, 'brokers' | 'hosting'>,
  { existing, random, full }: PlacementRequest,
): Candidate[] {
  const brokers = remainingBrokers(image);
  const rotation = Math.floor(random * brokers.length);
  const candidates = brokers.map(({ nodeId, rack, machine, state, intent }, i): Candidate => {
    const hosting = image.hosting.get(nodeId);
    const penalty =
      (intent === 'serve' && !isDegraded(image, nodeId) ? 0 : penalties.drained) +
      (full?.has(nodeId) ? penalties.full : 0);
    return {
      nodeId,
      rack,
      machine: machine ?? nodeId,
      penalty: state === 'active' ? penalty : penalties.down,
      rank: (i + rotation) % brokers.length,
      leaders: 0,
      replicas: 0,
      clusterLeaders: hosting?.preferred ?? 0,
      clusterReplicas: hosting?.replicas ?? 0,
      secondReplicas: hosting?.secondReplicas ?? PersistentMap.empty(),
    };
  });
  const byId = new Map(candidates.map((candidate) => [candidate.nodeId, candidate]));
  for (const { replicas } of existing) {
    for (const [rank, node] of replicas.entries()) {
      const candidate = byId.get(node);
      if (candidate === undefined) continue;
      candidate.replicas++;
      if (rank === 0) candidate.leaders++;
    }
  }
  return candidates;
}

/** Selects the candidates with a penalty below `limit`, and counts their machines. */
function poolBelow(all: readonly Candidate[], limit: number) {
  const candidates = all.filter(({ penalty }) => penalty < limit);
  return { candidates, machines: new Set(candidates.map(({ machine }) => machine)).size };
}

function pickBest(
  candidates: readonly Candidate[],
  chosen: readonly Candidate[],
  isNearEnd: boolean,
): Candidate | undefined {
  let best: Candidate | undefined;
  for (const candidate of candidates) {
    if (chosen.some(({ machine }) => machine === candidate.machine)) continue;
    if (best === undefined || compare(candidate, best, chosen, isNearEnd) < 0) best = candidate;
  }
  return best;
}

function compare(
  a: Candidate,
  b: Candidate,
  chosen: readonly Candidate[],
  isNearEnd: boolean,
): number {
  const byRack = countInSameRack(a, chosen) - countInSameRack(b, chosen) || a.penalty - b.penalty;
  if (byRack !== 0) return byRack;
  const leader = chosen[0];
  const byLeaders =
    leader === undefined ? a.leaders - b.leaders || a.clusterLeaders - b.clusterLeaders : 0;
  // Prefer followers that already have their leaderships. The rest will gain a replica as leaders.
  const byClusterLoad = isNearEnd
    ? a.clusterReplicas - b.clusterReplicas || b.leaders - a.leaders
    : 0;
  return (
    byLeaders ||
    a.replicas - b.replicas ||
    byClusterLoad ||
    (leader === undefined ? 0 : timesSecond(a, leader) - timesSecond(b, leader)) ||
    a.rank - b.rank
  );
}

/** Orders the followers by preference and records the chosen second replica. */
function orderReplicas([leader, ...followers]: readonly Candidate[]): Candidate[] {
  if (leader === undefined) return [];
  followers.sort(
    (a, b) => a.penalty - b.penalty || timesSecond(a, leader) - timesSecond(b, leader),
  );
  const [second] = followers;
  if (second !== undefined)
    leader.secondReplicas = leader.secondReplicas.set(
      second.nodeId,
      timesSecond(second, leader) + 1,
    );
  return [leader, ...followers];
}

function timesSecond({ nodeId }: Candidate, leader: Candidate): number {
  return leader.secondReplicas.get(nodeId) ?? 0;
}

function countInSameRack(candidate: Candidate, chosen: readonly Candidate[]): number {
  let sameRack = 0;
  for (const { rack } of chosen) if (rack === candidate.rack) sameRack++;
  return sameRack;
}
