/**
 * Deletions of records that wait one behind the other are made as one. Each takes several flushes: one by one
 * they would pile up without a bound, in front of every cut and checkpoint, and go on through a pause (rule B3.4).
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { deleteBelow } from './log-cut.ts';
import type { LogLifecycle } from './log-lifecycle.ts';

export interface WaitingDeletion {
  to: Offset;
  readonly done: Promise<Offset>;
}

/** Resolves to the log start, which may lie beyond what was asked for. */
export async function deleteInTurn(life: LogLifecycle, to: Offset): Promise<Offset> {
  const { state } = life;
  // It may be refused, and nobody else with it.
  if (to > state.highWatermark) return life.operation(() => deleteBelow(life, to));
  // Its records were deleted before, whatever becomes of those that others ask for, or of files that are left.
  const onlyWaits = to <= state.logStartOffset;
  life.waitingDeletion ??= enqueue(life, to);
  const deletion = life.waitingDeletion;
  if (to > deletion.to) deletion.to = to;
  try {
    return await deletion.done;
  } catch (error) {
    // A full disk lets go of what is in the files, which is all that some have asked for.
    const isFull = error instanceof HighwaterError && error.code === 'DISK_FULL';
    if (onlyWaits || (isFull && to <= state.logStartOffset)) return offset(state.logStartOffset);
    throw error;
  }
}

function enqueue(life: LogLifecycle, to: Offset): WaitingDeletion {
  const deletion: WaitingDeletion = {
    to,
    done: life.operation(() => {
      if (life.waitingDeletion === deletion) life.waitingDeletion = undefined;
      return deleteBelow(life, deletion.to);
    }),
  };
  return deletion;
}
