/** A log is cut between batches, and a replica asks for an offset. */
import type { Offset } from '../../proto/model/offset.ts';
import type { PartitionLog } from '../storage/log/partition-log.ts';

/** Resolves to the end of the log if the offset lay inside a batch that was wanted: it is shorter then. */
export async function cutExactly(
  log: PartitionLog,
  to: Offset,
  keepCopy: boolean,
): Promise<Offset | undefined> {
  const isWhole = to === log.logStartOffset;
  const end = await log.truncateTo(to, { keepCopy });
  if (end === to) return undefined;
  if (end < to && !isWhole) return end;
  // The start may lie inside a batch; then nothing of that batch is wanted. Or a deletion that was under
  // way has passed the cut; then nothing is left. A log that was closed meanwhile stays as after a crash
  // here: its stores would be closed under this.
  if (log.checkAppend(0) !== 'CLOSED') await log.resetTo(to);
  return undefined;
}
