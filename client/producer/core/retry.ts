/** What to do with a batch whose attempt failed, by the error table and its place in the sequence. */
import { type HighwaterError, isUnknownTopicOrPartition } from '../../../proto/model/errors.ts';
import type { QueuedBatch } from './queued-batch.ts';

/** `sequence-lost`: the log does not hold what came before; this sequence cannot go on. */
export type RetryVerdict = 'again' | 'halve' | 'fail' | 'sequence-lost';

/** Decides; `again` keeps the batch's bytes and sequence. `isFirst`: none before it waits to be sent again. */
export function decideRetry(
  failure: HighwaterError,
  batch: Pick<QueuedBatch<unknown>, 'sequence' | 'mayBeHalved'>,
  isFirst: boolean,
): RetryVerdict {
  const { code } = failure;
  if (code === 'PRODUCER_FENCED') return 'sequence-lost';
  if (isOutOfSequence(failure)) {
    // Behind a batch that was refused this is only the echo of it.
    return isFirst ? 'sequence-lost' : 'again';
  }
  // The metadata has the partition: this broker has not caught up yet. One that is deleted leaves the
  // metadata, and that ends its queue.
  if (isUnknownTopicOrPartition(failure)) return 'again';
  if (code === 'RECORD_TOO_LARGE' && batch.mayBeHalved) return 'halve';
  if (!failure.retriable) return 'fail';
  // Without a sequence a second copy of what was perhaps written would be another record.
  return batch.sequence !== undefined || !failure.mayHaveBeenApplied ? 'again' : 'fail';
}

/** The log lacks what came before the batch. */
export function isOutOfSequence({ code }: HighwaterError): boolean {
  return code === 'OUT_OF_ORDER_SEQUENCE' || code === 'UNKNOWN_PRODUCER';
}
