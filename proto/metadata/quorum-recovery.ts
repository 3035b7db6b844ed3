/**
 * Detects that the controller quorum was rebuilt from one survivor (`cluster recover`).
 *
 * Recovery loses the changes committed beyond the survivor's log, although brokers may have acted
 * on them and may hold data because of them. It leaves a large jump in revisions and epochs.
 */

/** An image or a history. */
interface AtRevision {
  readonly revision: number;
}

/** Recovery adds this to the revision. It exceeds the length of any lost history. */
export const recoveryRevisionJump = 1_000_000_000;

/** Recovery adds this to terms and epochs. It exceeds the number of any lost elections. */
export const recoveryEpochJump = 1_000_000;

/** Whether a recovery lies between the images, so that missing items may be lost, not deleted. */
export function spansQuorumRecovery(before: AtRevision, after: AtRevision): boolean {
  // Use half the jump, because `before` may itself be ahead of the survivor.
  return after.revision - before.revision > recoveryRevisionJump / 2;
}

/** Whether elections between these leader epochs, including unclean ones, may have been lost. */
export function epochsSpanQuorumRecovery(earlier: number, later: number): boolean {
  return later - earlier > recoveryEpochJump / 2;
}

/**
 * Returns an epoch above those of any partition created in a lost history, or 0 if there is none.
 */
export function recoveryEpochFloor({ revision }: AtRevision): number {
  return Math.floor(revision / recoveryRevisionJump) * recoveryEpochJump;
}
