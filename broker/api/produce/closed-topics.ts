/** Keeps producers out of topics whose records are being copied in at fixed offsets. */

import { createFailure, type Failure } from '../../../proto/model/failure.ts';
import { isRestoring } from '../../../proto/model/restore.ts';

/**
 * Returns the failure for a write to such a topic. Check it before a transaction adds the partition,
 * because even its abort marker would take the offset of a copied record.
 */
export function refuseIfClosed(name: string, guardLock: string | undefined): Failure | undefined {
  if (!isRestoring({ guardLock })) return undefined;
  const message = `topic "${name}" is being restored, and accepts writes once that is complete`;
  return createFailure('GUARD_REQUIRED', { message });
}
