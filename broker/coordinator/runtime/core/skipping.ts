/** Decides whether a repair may skip the damaged ranges of a coordinator's log (rule skip-only-lost-state). */
import type { Obstacle } from '../../../replication/core/batch-repair.ts';
import { describeOffsets, type OffsetSpan } from '../../../storage/core/damaged-ranges.ts';

/** Returns the reason why it may not, as a clause. `epochStart` is where this leader's records begin. */
export function whyNotSkip(
  ranges: readonly (OffsetSpan & { readonly obstacle: Obstacle | undefined })[],
  epochStart: number,
): string | undefined {
  if (ranges.length === 0) return 'the broker has not found a damaged range that it could skip';
  for (const range of ranges) {
    const offsets = describeOffsets(range);
    if (range.obstacle === 'unreachable')
      return `a replica that may have ${offsets} does not respond`;
    if (range.obstacle !== 'lost')
      return `${offsets} may still be repaired; see log-repair-waiting in the broker's log`;
    // Only a new epoch keeps a lock's token, for example, from being given out twice.
    if (range.to > epochStart)
      return `this leader wrote ${offsets} itself; restart the broker first`;
  }
  return undefined;
}
