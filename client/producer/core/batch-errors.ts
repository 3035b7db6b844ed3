/** What the senders of a batch are told that has failed. */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { QueuedBatch } from './queued-batch.ts';

export function isUncertain(batch: QueuedBatch<unknown>): boolean {
  return batch.mayBeWritten || batch.state === 'in-flight';
}

export function withOutcome(error: HighwaterError, mayBeWritten: boolean): HighwaterError {
  const outcome = mayBeWritten ? 'maybe-written' : 'not-written';
  if (error.outcome === outcome) return error;
  const { code, message, facts, cause } = error;
  return new HighwaterError(code, message, { facts, cause, outcome });
}

export function deadlineError(batch: QueuedBatch<unknown>): HighwaterError {
  const last = batch.failure;
  return new HighwaterError(
    'DEADLINE_EXCEEDED',
    `not delivered in time after ${batch.attempts} attempts${last === undefined ? '' : `; the last one: ${last.message}`}`,
    {
      outcome: isUncertain(batch) ? 'maybe-written' : 'not-written',
      facts: { attempts: batch.attempts, ...(last === undefined ? {} : { lastCode: last.code }) },
      ...(last === undefined ? {} : { cause: last }),
    },
  );
}

/** Of a batch that may be written. What the broker has said of sequence numbers does not tell a sender what became of it. */
export function sequenceLostError({ failure }: QueuedBatch<unknown>): HighwaterError {
  return new HighwaterError(
    failure?.code ?? 'LEADERSHIP_LOST',
    'an attempt may be written, and the leader could no longer tell a repeat of it from a new batch: it is not sent again, since it could be there twice',
    { outcome: 'maybe-written', ...(failure && { facts: failure.facts, cause: failure }) },
  );
}
