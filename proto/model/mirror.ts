/**
 * A topic that mirrors one in another cluster has a reserved `guard.lock`. It keeps producers out, and
 * suspends retention, because the topic follows the deletions of its source instead.
 */

export const mirrorGuards = {
  /** Admits copied batches. */
  copying: '__mirroring',
  /** Shuts the mirror out too, while a promotion copies the last group offsets. */
  promoting: '__promoting',
} as const;

export function isMirrorGuard(guardLock: string | undefined): boolean {
  return guardLock === mirrorGuards.copying || guardLock === mirrorGuards.promoting;
}
