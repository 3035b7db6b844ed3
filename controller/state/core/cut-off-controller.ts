/**
 * An active controller that its voters reach, and brokers do not, hands over (rule B4.19). The quorum sees nothing
 * wrong, so without this those brokers would stay fenced for as long as the cut lasts, be it all of them.
 *
 * Invariants: (1) only for a broker without which something takes no writes; (2) only to a standby that every broker
 * reaches which reaches this one, so none is fenced by it and the lead cannot go round and round; (3) only if two looks
 * in a row say so: a broker that comes back reaches one controller before the other.
 */
import { type MetadataImage, partitionsOn } from '../../../proto/metadata/image.ts';
import { minimumOf } from '../../../proto/metadata/partition-fault.ts';
import type { NodeId } from '../../../proto/model/ids.ts';

/** Lives in memory. */
export interface ReachState {
  /** Those of the last look. */
  better: readonly BetterStandby[];
  /** The last hand-over. Nothing is decided while one is tried, and a standby may be unable to take over. */
  tried: { readonly standby: NodeId; readonly atMs: number } | undefined;
}

export interface BetterStandby {
  readonly standby: NodeId;
  /** The brokers that are missed and reach it. */
  readonly gained: readonly NodeId[];
}

/** Which nodes reach this controller, and each standby that has answered. */
export interface Reach {
  readonly own: readonly NodeId[];
  readonly standbys: ReadonlyMap<NodeId, readonly NodeId[]>;
}

const triedAgainMs = 30_000;

export function createReach(): ReachState {
  return { better: [], tried: undefined };
}

/** Fenced brokers that do not reach this controller and are needed. Without any, no standby has to be asked. */
export function missedBrokers(image: MetadataImage, own: readonly NodeId[]): NodeId[] {
  const brokers = [...image.brokers.values()];
  const fenced = brokers.filter(({ state }) => state === 'fenced').map(({ nodeId }) => nodeId);
  const isNoneLeft = fenced.length === brokers.length;
  return fenced.filter((node) => !own.includes(node) && (isNoneLeft || isNeeded(image, node)));
}

/** Takes one look, and says who is to take over now. */
export function judgeReach(
  state: ReachState,
  image: MetadataImage,
  reach: Reach,
  nowMs: number,
): BetterStandby | undefined {
  const { better: before, tried } = state;
  state.better = reach.standbys.size === 0 ? [] : betterStandbys(image, reach);
  if (tried !== undefined && nowMs < tried.atMs + triedAgainMs) return undefined;
  const lasting = state.better.filter(({ gained }) =>
    before.some((one) => one.gained.some((node) => gained.includes(node))),
  );
  const next = lasting.findIndex(({ standby }) => standby === tried?.standby) + 1;
  const chosen = lasting[next] ?? lasting[0];
  if (chosen !== undefined) state.tried = { standby: chosen.standby, atMs: nowMs };
  return chosen;
}

/** The best first. */
function betterStandbys(image: MetadataImage, { own, standbys }: Reach): BetterStandby[] {
  const missed = missedBrokers(image, own);
  const kept = own.filter((node) => image.brokers.has(node));
  return [...standbys]
    .filter(([, callers]) => kept.every((node) => callers.includes(node)))
    .map(([standby, callers]) => ({
      standby,
      gained: missed.filter((one) => callers.includes(one)),
    }))
    .filter(({ gained }) => gained.length > 0)
    .sort((a, b) => b.gained.length - a.gained.length || a.standby - b.standby);
}

function isNeeded(image: MetadataImage, node: NodeId): boolean {
  for (const { topic, partition } of partitionsOn(image, node)) {
    if (partition.leader === undefined || partition.isr.length < minimumOf(topic, partition))
      return true;
  }
  return false;
}
