/**
 * Decides when an active controller that brokers cannot reach should transfer leadership
 * (rule isolated-controller-yields). Raft sees nothing wrong in that case, so those brokers would stay
 * fenced for as long as the network partition lasts.
 *
 * A transfer requires all of the following:
 * 1. A fenced broker is needed for some partition to accept writes, and can reach the standby.
 * 2. Every broker that reaches this controller also reaches the standby, so leadership cannot
 *    cycle.
 * 3. Two consecutive checks agree, since a returning broker connects to one controller at a time.
 */

import { partitionMinIsr } from '../../../proto/metadata/eligibility.ts';
import { type MetadataImage, partitionsOn } from '../../../proto/metadata/image.ts';
import type { NodeId } from '../../../proto/model/ids.ts';

interface ReachabilityState {
  /** The candidates found by the previous check. */
  candidates: readonly BetterStandby[];
  /** The last transfer attempt. Attempts are spaced out, because each blocks metadata changes. */
  lastAttempt: { readonly standby: NodeId; readonly atMs: number } | undefined;
}

export interface BetterStandby {
  readonly standby: NodeId;
  /** The needed brokers that reach this standby but not the active controller. */
  readonly gained: readonly NodeId[];
}

/** The nodes connected to this controller, and to each standby that responded. */
export interface Reachability {
  readonly own: readonly NodeId[];
  readonly standbys: ReadonlyMap<NodeId, readonly NodeId[]>;
}

const retryDelayMs = 30_000;

export function createReachabilityState(): ReachabilityState {
  return { candidates: [], lastAttempt: undefined };
}

/** Lists the fenced brokers that are needed and not connected to this controller. */
export function missingBrokers(image: MetadataImage, own: readonly NodeId[]): NodeId[] {
  const brokers = [...image.brokers.values()];
  const fenced = brokers.filter(({ state }) => state === 'fenced').map(({ nodeId }) => nodeId);
  const areAllFenced = fenced.length === brokers.length;
  return fenced.filter((node) => !own.includes(node) && (areAllFenced || isNeeded(image, node)));
}

/** Records one check, and returns the standby that should take over, if any. */
export function checkReachability(
  state: ReachabilityState,
  image: MetadataImage,
  reach: Reachability,
  nowMs: number,
): BetterStandby | undefined {
  const { candidates: before, lastAttempt } = state;
  state.candidates = reach.standbys.size === 0 ? [] : betterStandbys(image, reach);
  if (lastAttempt !== undefined && nowMs < lastAttempt.atMs + retryDelayMs) return undefined;
  const confirmed = state.candidates.filter(({ gained }) =>
    before.some((other) => other.gained.some((node) => gained.includes(node))),
  );
  const next = confirmed.findIndex(({ standby }) => standby === lastAttempt?.standby) + 1;
  const chosen = confirmed[next] ?? confirmed[0];
  if (chosen !== undefined) state.lastAttempt = { standby: chosen.standby, atMs: nowMs };
  return chosen;
}

/** Returns the suitable standbys, best first. */
function betterStandbys(image: MetadataImage, { own, standbys }: Reachability): BetterStandby[] {
  const missing = missingBrokers(image, own);
  const kept = own.filter((node) => image.brokers.has(node));
  return [...standbys]
    .filter(([, connected]) => kept.every((node) => connected.includes(node)))
    .map(([standby, connected]) => ({
      standby,
      gained: missing.filter((other) => connected.includes(other)),
    }))
    .filter(({ gained }) => gained.length > 0)
    .sort((a, b) => b.gained.length - a.gained.length || a.standby - b.standby);
}

function isNeeded(image: MetadataImage, node: NodeId): boolean {
  for (const { topic, partition } of partitionsOn(image, node)) {
    if (partition.leader === undefined || partition.isr.length < partitionMinIsr(topic, partition))
      return true;
  }
  return false;
}
