/** Keeps producers out of topics whose records are being copied in at fixed offsets. */

import { createFailure, type Failure } from '../../../proto/model/failure.ts';
import { topicState } from '../../../proto/model/settings/topic-state.ts';

/**
 * Returns the failure for a write to such a topic. Check it before a transaction adds the partition,
 * because even its abort marker would take the offset of a copied record.
 */
export function refuseIfClosed(name: string, guardLock: string | undefined): Failure | undefined {
  const { kind } = topicState(guardLock);
  if (kind === 'open' || kind === 'locked') return undefined;
  const message =
    kind === 'mirroring'
      ? `topic "${name}" is a mirror; write to its source, or run "highwater mirror promote"`
      : `topic "${name}" is being restored, and accepts writes once that is complete`;
  return createFailure('GUARD_REQUIRED', { message });
}

/** Returns the failure for a request that expects another `guard.lock`. That fences a mirror after a promotion. */
export function refuseOtherGuard(
  expected: string | undefined,
  guardLock: string | undefined,
): Failure | undefined {
  if (expected === undefined || expected === guardLock) return undefined;
  const message = `the topic has guard.lock=${guardLock ?? ''}, but the request expects another`;
  return createFailure('GUARD_REQUIRED', { message });
}
