import { describe, expect, it } from 'vitest';
import { decodeAcknowledgements } from '../../../../../broker/listeners/kafka/share/acknowledgements.ts';
import { kafkaErrors } from '../../../../../proto/kafka/error-codes.ts';

const batch = (firstOffset: number, lastOffset: number, ...acknowledgeTypes: number[]) => ({
  firstOffset,
  lastOffset,
  acknowledgeTypes,
});

describe('decodeAcknowledgements', () => {
  it('merges adjacent offsets of one type, and accepts gaps', () => {
    expect(
      decodeAcknowledgements([batch(0, 9, 1), batch(10, 12, 0, 2, 4), batch(14, 14, 4)]),
    ).toEqual([
      { firstOffset: 0, lastOffset: 10, type: 'accept' },
      { firstOffset: 11, lastOffset: 11, type: 'release' },
      { firstOffset: 12, lastOffset: 12, type: 'renew' },
      { firstOffset: 14, lastOffset: 14, type: 'renew' },
    ]);
  });

  it.each([
    ['a negative offset', [batch(-1, 0, 1)]],
    ['an offset beyond 2^53', [batch(0, 2 ** 60, 1)]],
    ['a reversed range', [batch(2, 1, 1)]],
    ['overlapping ranges', [batch(0, 1, 1), batch(1, 2, 1)]],
    ['too few types', [batch(0, 2, 1, 1)]],
    ['an unknown type', [batch(0, 0, 5)]],
  ])('rejects %s', (_, batches) => {
    expect(decodeAcknowledgements(batches)).toMatchObject({
      errorCode: kafkaErrors.INVALID_REQUEST,
    });
  });
});
