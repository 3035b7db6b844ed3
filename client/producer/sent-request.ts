/** A message that waits for its answer, and how that is handed to the partitions whose batches it has carried. */
import type { ProduceResponse } from '../../proto/generated/highwater/v1/produce.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { failureToError } from '../errors.ts';
import type { PartitionProducer, WaitedBatch } from './partition-producer.ts';

export interface SentBatch {
  readonly partition: PartitionProducer;
  readonly batch: WaitedBatch;
  readonly attempt: number;
}

export interface SentRequest {
  readonly batches: readonly SentBatch[];
  readonly bytes: number;
}

/** `suspect` is called for each refusal that newer metadata may explain. */
export function tellAnswer(
  { batches }: SentRequest,
  response: ProduceResponse,
  suspect: () => void,
): void {
  batches.forEach(({ partition, batch, attempt }, index) => {
    const outcome = response.partitions[index]?.outcome;
    if (outcome?.kind === 'receipt') {
      partition.written(batch, attempt, outcome.value);
      return;
    }
    const error =
      outcome === undefined
        ? new HighwaterError('INTERNAL', 'the answer does not name this partition')
        : failureToError(outcome.value);
    partition.refused(batch, attempt, error);
    if (error.retriable) suspect();
  });
}
