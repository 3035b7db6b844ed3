/**
 * Where the replicas of new partitions go: leaders and replicas evenly over the brokers, the replicas of
 * one partition over as many racks as there are.
 *
 * A broker is drained, full or down for a while, and the racks of a partition stay. So they count for more than
 * who is there at present, once the partition has replicas enough to take writes.
 *
 * Evenness inside the topic comes first, that of the whole cluster decides between equals: a broker that
 * has just joined gets its share of a new topic, not all of it. Deterministic: chance arrives as a number.
 *
 * Of equal logs an election takes the first in the order of the replicas, so the second replica, the deputy,
 * leads when the first is lost. Where evenness leaves a choice, a broker gets the followers that are its deputy
 * least often: what it leads then falls to all others, and not to one.
 */
import type { BrokerImage, MetadataImage } from '../../../proto/metadata/image.ts';
import { PersistentMap } from '../../../proto/metadata/persistent-map.ts';
import type { PartitionState } from '../../../proto/metadata/records.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import {
  effectiveMinIsr,
  effectiveSemiSyncReplicas,
  type TopicSettings,
} from '../../../proto/model/topic-settings.ts';
import { without } from './partition-step.ts';

export interface PlacementRequest {
  readonly partitions: number;
  readonly replicationFactor: number;
  readonly settings: TopicSettings;
  /** Partitions that the topic has already. */
  readonly existing: Iterable<PartitionState>;
  /** In [0, 1): where to begin among equals. */
  readonly random: number;
  /** Brokers whose disk has no room. */
  readonly full?: ReadonlySet<NodeId> | undefined;
}

/** What speaks against a broker; the first two add up. */
const reserves = { drained: 1, full: 2, down: 4 } as const;

interface Candidate {
  readonly nodeId: NodeId;
  readonly rack: string;
  /** Above 0 it is taken only for its rack, or when there are not enough others before it. */
  readonly reserve: number;
  /** Order among equals; turned by the random number. */
  readonly rank: number;
  leaders: number;
  replicas: number;
  /** By preference: a broker that has just come back leads nothing yet. */
  clusterLeaders: number;
  clusterReplicas: number;
  /** In the whole cluster. */
  deputies: PersistentMap<NodeId, number>;
}

/** Replicas of a topic for which no number was said, if there are as many brokers. */
export const replicasDefault = 3;

/** Brokers that can hold new partitions. One that is drained leads nothing for a while, and stays. */
export function lastingBrokers(image: Pick<MetadataImage, 'brokers'>): BrokerImage[] {
  return [...image.brokers.values()].filter(({ intent }) => intent !== 'remove');
}

/** Brokers that replicas are moved to: registered and not to be removed or drained. */
export function placeableBrokers(image: Pick<MetadataImage, 'brokers'>): BrokerImage[] {
  return [...image.brokers.values()].filter(({ intent }) => intent === 'serve');
}

/** Replicas of each partition, the preferred leader first. There are enough brokers, one serving. */
export function placeReplicas(
  image: Pick<MetadataImage, 'brokers' | 'hosting'>,
  request: PlacementRequest,
): NodeId[][] {
  const candidates = candidatesOf(image, request);
  const { settings, replicationFactor } = request;
  const needed = Math.max(
    effectiveMinIsr(settings, replicationFactor),
    effectiveSemiSyncReplicas(settings, replicationFactor),
  );
  const serving = candidates.filter(({ reserve }) => reserve < reserves.down);
  const writing = serving.filter(({ reserve }) => reserve < reserves.full);
  const placed: NodeId[][] = [];
  for (let partition = 0; partition < request.partitions; partition++) {
    // The last partitions settle who has one more of the topic. Before them the load of the cluster would only
    // bring the same brokers together again and again.
    const isNearEnd = request.partitions - partition <= candidates.length;
    const chosen: Candidate[] = [];
    while (chosen.length < replicationFactor) {
      const able = chosen.length < writing.length ? writing : serving;
      const isNeeded = chosen.length < Math.min(needed, able.length);
      const next = least(isNeeded ? able : candidates, chosen, isNearEnd);
      if (next === undefined) break;
      if (chosen.length === 0) {
        next.leaders++;
        next.clusterLeaders++;
      }
      next.replicas++;
      next.clusterReplicas++;
      chosen.push(next);
    }
    placed.push(withDeputy(chosen).map(({ nodeId }) => nodeId));
  }
  return placed;
}

/**
 * The broker that a replica moves to, or one more is made on; undefined: none can take it. One that a
 * reassignment drops can: it may be all that is left. Of brokers in equally good racks those whose disk is `full` come last.
 */
export function replacementFor(
  image: Pick<MetadataImage, 'brokers' | 'hosting'>,
  state: PartitionState,
  leaving: NodeId | undefined,
  {
    extra,
    full,
  }: { readonly extra: ReadonlyMap<NodeId, number>; readonly full: ReadonlySet<NodeId> },
): NodeId | undefined {
  const staying = without(state.replicas, state.removing);
  const racks = staying
    .filter((node) => node !== leaving)
    .map((node) => image.brokers.get(node)?.rack);
  let best: { nodeId: NodeId; shares: number; replicas: number } | undefined;
  for (const { nodeId, rack, state: life } of placeableBrokers(image)) {
    if (life !== 'active' || staying.includes(nodeId)) continue;
    const held = (image.hosting.get(nodeId)?.replicas ?? 0) + (extra.get(nodeId) ?? 0);
    const replicas = full.has(nodeId) ? Infinity : held;
    const shares = racks.filter((one) => one === rack).length;
    const isBetter =
      best === undefined ||
      shares < best.shares ||
      (shares === best.shares && replicas < best.replicas);
    if (isBetter) best = { nodeId, shares, replicas };
  }
  return best?.nodeId;
}

/** The `first`, and then the `others`: always one of a rack that has fewest so far. */
export function continuedByRack(
  image: Pick<MetadataImage, 'brokers'>,
  first: readonly NodeId[],
  others: readonly NodeId[],
): readonly NodeId[] {
  const rackOf = (node: NodeId) => image.brokers.get(node)?.rack;
  const shares = (node: NodeId) => first.filter((one) => rackOf(one) === rackOf(node)).length;
  const [next] = without(others, first).toSorted((a, b) => shares(a) - shares(b));
  return next === undefined ? first : continuedByRack(image, [...first, next], others);
}

function candidatesOf(
  image: Pick<MetadataImage, 'brokers' | 'hosting'>,
  { existing, random, full }: PlacementRequest,
): Candidate[] {
  const brokers = lastingBrokers(image);
  const turn = Math.floor(random * brokers.length);
  const candidates = brokers.map(({ nodeId, rack, state, intent }, i): Candidate => {
    const hosting = image.hosting.get(nodeId);
    const reserve =
      (intent === 'serve' ? 0 : reserves.drained) + (full?.has(nodeId) ? reserves.full : 0);
    return {
      nodeId,
      rack,
      reserve: state === 'active' ? reserve : reserves.down,
      rank: (i + turn) % brokers.length,
      leaders: 0,
      replicas: 0,
      clusterLeaders: hosting?.preferred ?? 0,
      clusterReplicas: hosting?.replicas ?? 0,
      deputies: hosting?.deputies ?? PersistentMap.empty(),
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

/** The best next replica. */
function least(
  candidates: readonly Candidate[],
  chosen: readonly Candidate[],
  isNearEnd: boolean,
): Candidate | undefined {
  let best: Candidate | undefined;
  for (const candidate of candidates) {
    if (chosen.includes(candidate)) continue;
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
  const byPlace = rackShares(a, chosen) - rackShares(b, chosen) || a.reserve - b.reserve;
  if (byPlace !== 0) return byPlace;
  const leader = chosen[0];
  const byLead =
    leader === undefined ? a.leaders - b.leaders || a.clusterLeaders - b.clusterLeaders : 0;
  // Who is still to lead gets a replica with that: as a follower too, it would end with one too many.
  const byEnd = isNearEnd ? a.clusterReplicas - b.clusterReplicas || b.leaders - a.leaders : 0;
  return (
    byLead ||
    a.replicas - b.replicas ||
    byEnd ||
    (leader === undefined ? 0 : timesDeputy(a, leader) - timesDeputy(b, leader)) ||
    a.rank - b.rank
  );
}

/** The chosen in their order of preference; counts the deputy. */
function withDeputy([leader, ...followers]: readonly Candidate[]): Candidate[] {
  if (leader === undefined) return [];
  followers.sort(
    (a, b) => a.reserve - b.reserve || timesDeputy(a, leader) - timesDeputy(b, leader),
  );
  const [deputy] = followers;
  if (deputy !== undefined)
    leader.deputies = leader.deputies.set(deputy.nodeId, timesDeputy(deputy, leader) + 1);
  return [leader, ...followers];
}

function timesDeputy({ nodeId }: Candidate, leader: Candidate): number {
  return leader.deputies.get(nodeId) ?? 0;
}

/** How many of the chosen are in the same rack. */
function rackShares(candidate: Candidate, chosen: readonly Candidate[]): number {
  let shares = 0;
  for (const { rack } of chosen) if (rack === candidate.rack) shares++;
  return shares;
}
