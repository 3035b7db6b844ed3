import { describe, expect, it } from 'vitest';
import { SequenceGaps } from '../../../../broker/listeners/kafka/sequence-gaps.ts';
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';

const { OUT_OF_ORDER_SEQUENCE_NUMBER: outOfOrder, REQUEST_TIMED_OUT: retry } = kafkaErrors;

/** The errors of five out-of-order batches to a partition, after partition 0 failed with `errorCode`. */
function errorsAfter(errorCode: number, index: number): number[] {
  const gaps = new SequenceGaps();
  gaps.explain('orders', { index: 0, errorCode });
  return Array.from(
    { length: 5 },
    () => gaps.explain('orders', { index, errorCode: outOfOrder }).errorCode,
  );
}

describe('SequenceGaps', () => {
  it('asks for a retry of the batches in flight behind a refusal, and reports later gaps', () => {
    const errors = errorsAfter(kafkaErrors.NOT_ENOUGH_REPLICAS, 0);
    expect(errors).toEqual([retry, retry, retry, retry, outOfOrder]);
  });

  it('reports a gap in another partition', () => {
    expect(errorsAfter(kafkaErrors.NOT_ENOUGH_REPLICAS, 1)).not.toContain(retry);
  });

  it('reports the gap behind a batch that can never be written', () => {
    expect(errorsAfter(kafkaErrors.MESSAGE_TOO_LARGE, 0)).not.toContain(retry);
  });
});
