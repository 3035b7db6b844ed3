import { describe, expect, it } from 'vitest';
import { ProducerState } from '../../../../broker/storage/core/producer-state.ts';
import { AbortedRanges } from '../../../../broker/storage/core/transaction-index.ts';
import { decodeProducers, encodeProducers } from '../../../../broker/storage/log-metadata.ts';
import { setAttributes } from '../../../../proto/records/batch-header.ts';
import { attributeBits } from '../../../../proto/records/batch-layout.ts';
import { encodeMarker } from '../../../../proto/records/control-batch.ts';
import { emptyBatch } from '../../../../proto/records/empty-batch.ts';
import { firstHeader, TransactionScript } from '../transaction-script.ts';

const settings = { expiryMs: 1000, maxProducers: 3 };
const transactional = {
  producerId: 1,
  producerEpoch: 0,
  baseSequence: 1,
  lastOffsetDelta: 0,
  baseOffset: 0,
  maxTimestamp: 1,
  attributes: attributeBits.transactional,
};

function batchesOf(steps: string): Buffer[] {
  const script = new TransactionScript();
  return steps.split(' ').map((step, at) => script.batch(step, at));
}

function replay(batches: readonly Buffer[], state = new ProducerState(settings)): ProducerState {
  for (const batch of batches) state.applyBatch(batch, firstHeader(batch), 0);
  return state;
}

function reload(state: ProducerState): ProducerState {
  return new ProducerState(settings, decodeProducers(encodeProducers(state.snapshot(100))));
}

describe('TransactionIndex', () => {
  it.each([
    ['k=a 1:k=b k=c 1:commit', [0, 1, 1, 1, 4]],
    ['1:k=a 2:k=b 1:abort 2:commit', [0, 0, 0, 1, 4]],
    ['1:k=a 2:k=b 2:commit 1:commit', [0, 0, 0, 0, 4]],
    ['1:k=a 1:commit 1:abort 1:k=b', [0, 0, 2, 3, 3]],
  ])('holds the LSO of "%s" until the high watermark passes each marker', (steps, expected) => {
    const state = replay(batchesOf(steps));
    for (const { transactions } of [state, reload(state)])
      expect(expected.map((_, watermark) => transactions?.lastStableOffset(watermark))).toEqual(
        expected,
      );
  });

  it('finds the aborted batches of any range, even if their marker follows other aborts', () => {
    const batches = batchesOf('1:k=a 2:k=b 2:abort 2:k=c 2:commit 2:abort 1:abort 1:k=d 1:commit');
    const aborts = replay(batches).transactions?.unsavedAborts ?? [];
    const aborted = batches
      .map(firstHeader)
      .filter((header, at) => new AbortedRanges(aborts, at, at + 1).find(header));
    expect(aborted.map(({ baseOffset }) => baseOffset)).toEqual([0, 1]);
  });
});

describe('ProducerState with transactions', () => {
  it("continues a producer's sequence across a marker", () => {
    const state = replay(batchesOf('1:k=a 1:commit'));
    expect(state.check(transactional)).toEqual({ kind: 'fresh' });
    expect(state.check({ ...transactional, baseSequence: 0 })).toMatchObject({ kind: 'duplicate' });
  });

  it('fences the old epoch and restarts the sequence when a marker raises the epoch', () => {
    const marker = encodeMarker(
      { producerId: 1, producerEpoch: 1, coordinatorEpoch: 0, outcome: 'abort' },
      1,
    );
    const state = reload(replay([...batchesOf('1:k=a'), marker]));
    expect(state.check(transactional)).toMatchObject({ code: 'PRODUCER_FENCED' });
    expect(state.check({ ...transactional, producerEpoch: 1 })).toMatchObject({
      code: 'OUT_OF_ORDER_SEQUENCE',
    });
    expect(state.check({ ...transactional, producerEpoch: 1, baseSequence: 0 })).toEqual({
      kind: 'fresh',
    });
  });

  it('rejects plain batches and later epochs while a transaction is open', () => {
    const state = replay(batchesOf('1:k=a'));
    expect(state.check({ ...transactional, attributes: 0 })).toMatchObject({
      code: 'INVALID_TRANSACTION_STATE',
    });
    expect(state.check({ ...transactional, producerEpoch: 1, baseSequence: 0 })).toMatchObject({
      code: 'CONCURRENT_TRANSACTIONS',
    });
  });

  it('neither expires nor evicts a producer with an open transaction', () => {
    const state = reload(replay(batchesOf('1:k=a')));
    for (let producerId = 2; producerId < 10; producerId++)
      state.apply({ ...transactional, producerId, attributes: 0, maxTimestamp: 1e9 }, 0);
    expect(reload(state).check({ ...transactional, baseSequence: 0 })).toMatchObject({
      kind: 'duplicate',
    });
    expect(state.describe().at(-1)).toMatchObject({
      producerId: 1,
      lastSequence: 0,
      transactionStart: 0,
    });
  });

  it('does not end a transaction with a control batch that is not a marker', () => {
    const state = replay(batchesOf('1:k=a'));
    const forged = setAttributes(
      new TransactionScript().batch('1:k=b', 1),
      attributeBits.transactional | attributeBits.control,
    );
    expect(state.applyBatch(forged, firstHeader(forged), 0)).toBe(false);
    expect(state.transactions?.open.size).toBe(1);
  });

  it('does not reopen a transaction from a snapshot that predates the removal of its marker', () => {
    const span = emptyBatch({
      baseOffset: 1,
      lastOffset: 1,
      leaderEpoch: 0,
      maxTimestamp: 1,
      hadMarkers: true,
    });
    const state = replay([span], reload(replay(batchesOf('1:k=a'))));
    expect(state.transactions?.lastStableOffset(2)).toBe(2);
  });
});
