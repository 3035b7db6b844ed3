/**
 * Ranks replicas as leaders: the successor for a transfer, and the tie-break order for elections.
 */
import {
  isDegraded,
  isServing,
  isStaying,
  mayReceiveLeadership,
} from '../../../../proto/metadata/eligibility.ts';
import type { MetadataImage } from '../../../../proto/metadata/image.ts';
import type { PartitionState } from '../../../../proto/metadata/records.ts';
import type { NodeId } from '../../../../proto/model/ids.ts';
import { compareReports, type ElectionReport } from './election.ts';

/** Brokers to choose as leader only when there is no better one. */
export interface AvoidedBrokers {
  /** Brokers with a full disk. */
  readonly full: ReadonlySet<NodeId>;
  /** Brokers that failed a transfer or yielded. They may be unreachable, so they rank last. */
  readonly failedTargets: ReadonlySet<NodeId>;
}

export const noAvoidedBrokers: AvoidedBrokers = { full: new Set(), failedTargets: new Set() };

const tiers = { fit: 0, impaired: 1, last: 2 } as const;

/**
 * Picks the preferred leader if possible, or else the suitable ISR member with the fewest
 * leaderships, which spreads a stopping broker's partitions. Avoided brokers and replicas that are
 * being removed rank last.
 */
export function chooseSuccessor(
  image: Pick<MetadataImage, 'brokers' | 'hosting'>,
  state: PartitionState,
  avoided: AvoidedBrokers,
  extraLeaders?: ReadonlyMap<NodeId, number>,
): NodeId | undefined {
  let best: { readonly node: NodeId; readonly tier: number; readonly leaders: number } | undefined;
  for (const [rank, node] of state.replicas.entries()) {
    if (node === state.leader || !state.isr.includes(node)) continue;
    if (!mayReceiveLeadership(image, state, node)) continue;
    const tier = tierOf(image, state, avoided, node);
    if (rank === 0 && tier === tiers.fit) return node;
    const leaders = (image.hosting.get(node)?.leaders ?? 0) + (extraLeaders?.get(node) ?? 0);
    const isBetter =
      best === undefined || (tier === best.tier ? leaders < best.leaders : tier < best.tier);
    if (isBetter) best = { node, tier, leaders };
  }
  return best?.node;
}

/**
 * Picks a successor for a degraded leader. It must be healthy, or two degraded brokers would pass
 * leadership back and forth forever.
 */
export function chooseHealthySuccessor(
  image: Pick<MetadataImage, 'brokers' | 'hosting'>,
  state: PartitionState,
  avoided: AvoidedBrokers,
  extraLeaders: ReadonlyMap<NodeId, number>,
): NodeId | undefined {
  const isr = state.isr.filter((node) => !isImpaired(image, avoided, node));
  return chooseSuccessor(image, { ...state, isr }, avoided, extraLeaders);
}

/** Whether the broker is degraded or has a full disk. */
export function isImpaired(
  image: Pick<MetadataImage, 'brokers'>,
  { full }: AvoidedBrokers,
  node: NodeId,
): boolean {
  return full.has(node) || isDegraded(image, node);
}

/**
 * Picks any active ISR member, even a drained one, for a leader that is shutting down. It would be
 * elected after the fence anyway, but without the records that only the leader has. This is not
 * used for drains, where two drained brokers would pass leadership back and forth forever.
 */
export function chooseFallbackSuccessor(
  image: Pick<MetadataImage, 'brokers'>,
  { replicas, isr, leader }: PartitionState,
  failedTargets?: ReadonlySet<NodeId>,
): NodeId | undefined {
  return replicas.find(
    (node) =>
      node !== leader && isr.includes(node) && isServing(image, node) && !failedTargets?.has(node),
  );
}

/**
 * Shutdown has a deadline, so try every other replica before one that already failed a transfer.
 */
export function chooseShutdownSuccessor(
  image: Pick<MetadataImage, 'brokers'>,
  state: PartitionState,
  planned: NodeId | undefined,
  failedTargets: ReadonlySet<NodeId>,
): NodeId | undefined {
  if (planned !== undefined && !failedTargets.has(planned)) return planned;
  return (
    chooseFallbackSuccessor(image, state, failedTargets) ??
    planned ??
    chooseFallbackSuccessor(image, state)
  );
}

/**
 * Returns the tie-break order of an election: the successor, then the assigned order, with
 * departing and avoided brokers and a leader that yielded at the end.
 */
export function preferenceOrder(
  image: Pick<MetadataImage, 'brokers'>,
  partition: PartitionState,
  avoided: AvoidedBrokers,
  formerLeader: NodeId | undefined,
): readonly NodeId[] {
  const { successor, replicas, isr } = partition;
  const yielder = successor !== undefined && isr.length === 0 ? formerLeader : undefined;
  const byTier: [NodeId[], NodeId[], NodeId[]] = [
    successor === undefined ? [] : [successor],
    [],
    [],
  ];
  for (const node of replicas) {
    if (node === successor) continue;
    byTier[node === yielder ? tiers.last : tierOf(image, partition, avoided, node)].push(node);
  }
  const [fit, impaired, last] = byTier;
  return [...fit, ...impaired, ...last];
}

/**
 * Whether the old leader and the successor are both alive and neither has reported. Only these two
 * are sure to have all writes acknowledged at `leader`, so the election waits for either one.
 */
export function awaitsLeaderOrSuccessor(
  [successor, formerLeader]: readonly [NodeId | undefined, NodeId | undefined],
  live: readonly NodeId[],
  reports: readonly ElectionReport[],
): boolean {
  const isAwaited = (node: NodeId): boolean =>
    live.includes(node) && !reports.some(({ nodeId }) => nodeId === node);
  if (successor === undefined || !isAwaited(successor)) return false;
  // A controller restored from a snapshot does not know the old leader.
  return formerLeader === undefined || isAwaited(formerLeader);
}

/**
 * Whether a suitable broker has a winning report. If a departing broker won instead, it would have
 * to transfer again, and would probably win again.
 */
export function hasSuitableWinner(
  image: Pick<MetadataImage, 'brokers'>,
  state: PartitionState,
  avoided: AvoidedBrokers,
  reports: readonly ElectionReport[],
): boolean {
  const isBest = (candidate: ElectionReport) =>
    reports.every((other) => compareReports(candidate, other) >= 0);
  return reports.some(
    (candidate) =>
      tierOf(image, state, avoided, candidate.nodeId) === tiers.fit && isBest(candidate),
  );
}

function tierOf(
  image: Pick<MetadataImage, 'brokers'>,
  { removing }: PartitionState,
  avoided: AvoidedBrokers,
  node: NodeId,
): (typeof tiers)[keyof typeof tiers] {
  if (avoided.failedTargets.has(node) || removing.includes(node) || !isStaying(image, node))
    return tiers.last;
  return isImpaired(image, avoided, node) ? tiers.impaired : tiers.fit;
}
