/**
 * The sequence check of a produced batch, and what its verdict means for the other checks.
 *
 * A batch is checked once when it is validated, and again after each wait. The verdict travels with it
 * to the replication core. Deduplication comes before every other check (rule idempotent-producers): the
 * retry of a batch that is in the log must not be refused because a setting or the clock has changed.
 */

import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import type { Partition } from '../../replication/partition.ts';
import type { SequenceVerdict } from '../../storage/core/producer-state.ts';

/** Undefined while the log's producer state is unavailable. */
export type Verdict = SequenceVerdict | undefined;

export function checkSequence(replica: Partition, header: BatchHeader): Verdict {
  return replica.log.producers.check(header);
}

/** DUPLICATE_SEQUENCE means that the batch was written, but its offset is no longer remembered. */
export function isAlreadyWritten(verdict: Verdict): boolean {
  if (verdict?.kind === 'rejected') return verdict.code === 'DUPLICATE_SEQUENCE';
  return verdict?.kind === 'duplicate';
}

/** Only a leader with loaded producer state can tell. Any other replica rejects the append itself. */
export function isCertainlyNew(replica: Partition, verdict: Verdict): boolean {
  return replica.isLeader && verdict !== undefined && !isAlreadyWritten(verdict);
}

/** Whether the batch would be appended if nothing else were wrong with it. */
export function wouldBeAppended(replica: Partition, verdict: Verdict): boolean {
  if (!replica.isLeader) return false;
  // The marker of the producer's previous transaction arrives while the next one is being verified.
  if (verdict?.kind === 'rejected') return verdict.code === 'CONCURRENT_TRANSACTIONS';
  return verdict?.kind === 'fresh';
}

/** Whether a leader is still loading its producer state, or has too much data waiting for the disk. */
export function isBusy(replica: Partition, header: BatchHeader, verdict: Verdict): boolean {
  if (!replica.isLeader) return false;
  if (verdict === undefined) return true;
  return verdict.kind === 'fresh' && !replica.log.capacity.hasCapacityFor(header.byteLength);
}
