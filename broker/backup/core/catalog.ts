/**
 * The catalog names a bucket's owner and its recovery points. These functions compute its next
 * version, which takes effect only if a conditional write replaces exactly the previous one.
 *
 * Invariants:
 * - Only the owner adds or drops points, and only a takeover changes the owner (rule former-owner-changes-nothing).
 * - The newest point, the newest complete one, the horizon and every held point stay listed
 *   (rule keep-what-points-need).
 * - The horizon is the newest complete point older than the retention. It is never a partial point, which
 *   may not yet name a copy that was begun for it.
 * - The horizon and the lock epoch only increase.
 */

import type { Catalog, PointEntry } from '../../../proto/generated/highwater/backup/v1/copies.ts';
import { recoveryEpochJump } from '../../../proto/metadata/quorum-recovery.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { ClusterId } from '../../../proto/model/ids.ts';

/** Beyond this many, older points are spaced further apart. */
const maxPoints = 1_000;
/** How much closer together requested points may stay than the others. */
const requestedWeight = 16;
const minClockJumpMs = 600_000;
/** Exceeds the elections that a lost cluster can have held since its last point, even with a quorum recovery. */
const lockEpochJump = 2 * recoveryEpochJump;

/** The reasons for a hold that a restore takes into account. */
export const holdReasons = {
  takeover: 'a takeover without a restore',
  uncleanElection: 'an unclean election',
} as const;

export interface Publication {
  readonly entry: PointEntry;
  readonly lockEpoch: number;
  /** Set if the cluster has lost records since the previous point, which is then held. */
  readonly lossReason: string | undefined;
  /** A restore must be able to go back to this time. */
  readonly cutoffMs: number;
}

export function emptyCatalog(bucketId: string, owner: ClusterId): Catalog {
  return {
    bucketId,
    owner,
    ownerGeneration: 1,
    isRestoring: false,
    lockEpoch: 0,
    horizon: 0,
    points: [],
  };
}

/** Throws unless `cluster` may write to the bucket and delete from it. */
export function checkOwner({ owner, points }: Catalog, cluster: ClusterId): void {
  if (owner === cluster) return;
  const advice = points.some(({ clusterId }) => clusterId === cluster)
    ? 'That cluster has taken it over from this one, whose data is probably out of date, so keep applications away'
    : 'If that cluster is gone, run "highwater cluster restore --take-over", or "highwater backup take-over" to continue without its data. Otherwise give this cluster its own remote-storage';
  throw new HighwaterError(
    'INVALID_CONFIG',
    `the bucket belongs to cluster ${owner}, so this cluster writes nothing to it. ${advice}`,
  );
}

export function nextSequence({ points }: Catalog): number {
  return (points.at(-1)?.sequence ?? 0) + 1;
}

export function newestComplete(points: readonly PointEntry[]): PointEntry | undefined {
  return points.findLast(({ gapCount }) => gapCount === undefined);
}

export function countPartialPoints(catalog: Catalog): number {
  return nextSequence(catalog) - 1 - (newestComplete(catalog.points)?.sequence ?? 0);
}

/**
 * Adds a point, and drops those that have expired. The point may share objects with its predecessor,
 * and has pinned the others only against the points before it, so no other may have come between.
 */
export function publishPoint(catalog: Catalog, publication: Publication): Catalog {
  const { entry, lockEpoch, lossReason, cutoffMs } = publication;
  checkOwner(catalog, entry.clusterId);
  if (entry.sequence !== nextSequence(catalog))
    throw new HighwaterError('NOT_LEADER', 'another broker has made a recovery point first');
  const { points } = lossReason === undefined ? catalog : holdNewest(catalog, lossReason);
  const earlier = undoClockJump(points, entry.completedAtMs);
  // Another broker's clock may have been a little ahead, or this one may be behind.
  const completedAtMs = Math.max(entry.completedAtMs, (earlier.at(-1)?.completedAtMs ?? 0) + 1);
  const expired = newestComplete(earlier.filter((point) => point.completedAtMs <= cutoffMs));
  const horizon = Math.max(catalog.horizon, expired?.sequence ?? 0);
  return withoutExpired({
    ...catalog,
    horizon,
    lockEpoch: Math.max(catalog.lockEpoch, lockEpoch),
    points: thin([...earlier, { ...entry, completedAtMs }], horizon),
  });
}

/**
 * Dates points back to now if a clock jumped far ahead before them, and has returned. They would otherwise
 * neither expire nor be found by their time. A clock that is behind leaves no such gap between two points.
 */
function undoClockJump(points: readonly PointEntry[], nowMs: number): readonly PointEntry[] {
  const first = points.findIndex(({ completedAtMs }) => completedAtMs > nowMs);
  const [before, after] = [points[first - 1], points[first]];
  if (before === undefined || after?.sequence !== before.sequence + 1) return points;
  if (after.completedAtMs - nowMs < minClockJumpMs) return points;
  return points.map((point, index) =>
    index < first
      ? point
      : { ...point, startedAtMs: before.startedAtMs, completedAtMs: nowMs + index - first },
  );
}

/**
 * Passes the bucket to `owner`. Without a restore, the new owner's points lack the old data, so the
 * last point that has it is held.
 */
export function takeOver(catalog: Catalog, owner: ClusterId, isRestoring: boolean): Catalog {
  const isNewOwner = catalog.owner !== owner;
  const givesUpData = !isRestoring && (isNewOwner || catalog.isRestoring);
  return {
    ...(givesUpData ? holdNewest(catalog, holdReasons.takeover) : catalog),
    owner,
    isRestoring,
    ownerGeneration: catalog.ownerGeneration + (isNewOwner ? 1 : 0),
    lockEpoch: restoredLockEpoch(catalog),
  };
}

/** A lock epoch above every token that an owner of the bucket can have issued (rule restored-tokens-are-higher). */
export function restoredLockEpoch({ lockEpoch }: Catalog): number {
  return lockEpoch + lockEpochJump;
}

/** Holds a point or, without a reason, releases it. A released point that has expired is dropped. */
export function setHold(catalog: Catalog, sequence: number, reason: string | undefined): Catalog {
  const points = catalog.points.map((point) =>
    point.sequence === sequence
      ? { ...point, holdReason: reason && (point.holdReason ?? reason) }
      : point,
  );
  return withoutExpired({ ...catalog, points });
}

/** The points that decide what may be removed: the horizon, which is last, and held points before it. */
export function anchorsOf({ points, horizon }: Catalog): PointEntry[] {
  return points.filter(({ sequence }) => sequence <= horizon);
}

function holdNewest(catalog: Catalog, reason: string): Catalog {
  return setHold(catalog, nextSequence(catalog) - 1, reason);
}

function withoutExpired(catalog: Catalog): Catalog {
  const points = catalog.points.filter(
    ({ sequence, holdReason }) => sequence >= catalog.horizon || holdReason !== undefined,
  );
  return { ...catalog, points };
}

/** Drops the point whose neighbors are closest for its age. */
function thin(points: readonly PointEntry[], horizon: number): readonly PointEntry[] {
  if (points.filter(({ sequence }) => sequence >= horizon).length <= maxPoints) return points;
  const nowMs = points.at(-1)?.completedAtMs ?? 0;
  const complete = newestComplete(points);
  let cheapest = { index: -1, cost: Infinity };
  for (const [index, point] of points.entries()) {
    const [before, after] = [points[index - 1], points[index + 1]];
    const isKept =
      point.sequence <= horizon || point.holdReason !== undefined || point === complete;
    if (before === undefined || after === undefined || isKept) continue;
    const gapMs = after.completedAtMs - before.completedAtMs;
    const cost =
      (gapMs / (nowMs - before.completedAtMs)) * (point.isRequested ? requestedWeight : 1);
    if (cost < cheapest.cost) cheapest = { index, cost };
  }
  return points.filter((_, index) => index !== cheapest.index);
}
