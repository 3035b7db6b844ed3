/** The pure decisions of the log. */
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import {
  type EpochHistory,
  trimEpochs,
  truncateEpochs,
} from '../../../../broker/storage/core/epoch-history.ts';
import { planFlush, stickyJournalRounds } from '../../../../broker/storage/core/flush-plan.ts';
import { retentionStart, shouldRoll } from '../../../../broker/storage/core/log-policies.ts';
import { ProducerState } from '../../../../broker/storage/core/producer-state.ts';
import { SparseIndex } from '../../../../broker/storage/core/sparse-index.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';

function history(...entries: readonly (readonly [number, number])[]): EpochHistory {
  return entries.map(([epoch, start]) => ({
    epoch: leaderEpoch(epoch),
    startOffset: offset(start),
  }));
}

describe('the epoch history', () => {
  test('drops an epoch that began at the end and wrote nothing (KAFKA-10706)', () => {
    const cut = truncateEpochs(history([1, 0], [3, 8]), offset(8));
    expect(cut).toEqual(history([1, 0]));
  });

  test('trimming the beginning keeps the epoch that goes on there', () => {
    expect(trimEpochs(history([1, 0], [2, 5], [4, 9]), offset(7))).toEqual(history([2, 7], [4, 9]));
    expect(trimEpochs(history([1, 3], [2, 5]), offset(2))).toEqual(history([1, 3], [2, 5]));
    expect(trimEpochs(history([1, 0], [2, 5]), offset(5))).toEqual(history([2, 5]));
  });
});

describe('producer state', () => {
  const settings = { expiryMs: 1000, maxProducers: 3 };
  const sent = (baseSequence: number, baseOffset: number, producerId = 1, maxTimestamp = 10) => ({
    producerId,
    producerEpoch: 0,
    baseSequence,
    lastOffsetDelta: 4,
    baseOffset,
    maxTimestamp,
  });

  test('answers each of the last five batches with its first offset, and refuses gaps', () => {
    const state = new ProducerState(settings);
    for (let at = 0; at < 7; at++) state.apply(sent(at * 5, at * 5), 0);
    for (let at = 2; at < 7; at++) {
      expect(state.check(sent(at * 5, 0))).toMatchObject({ batch: { baseOffset: at * 5 } });
    }
    expect(state.check(sent(0, 0))).toMatchObject({ code: 'DUPLICATE_SEQUENCE' });
    expect(state.check(sent(35, 0))).toEqual({ kind: 'append' });
    expect(state.check(sent(40, 0))).toMatchObject({ code: 'OUT_OF_ORDER_SEQUENCE' });
  });

  test('goes on at 0 after the last sequence', () => {
    const state = new ProducerState(settings);
    state.apply(sent(2 ** 31 - 5, 0), 0);
    expect(state.check(sent(0, 0))).toEqual({ kind: 'append' });
    state.apply(sent(0, 5), 0);
    expect(state.check(sent(2 ** 31 - 5, 0))).toMatchObject({ kind: 'duplicate' });
  });

  test('fences older epochs, and asks an unknown producer to begin at 0', () => {
    const state = new ProducerState(settings);
    state.apply({ ...sent(0, 0), producerEpoch: 2 }, 0);
    expect(state.check(sent(5, 0))).toMatchObject({ code: 'PRODUCER_FENCED' });
    expect(state.check({ ...sent(5, 0), producerEpoch: 3 })).toMatchObject({ kind: 'reject' });
    expect(state.check({ ...sent(0, 0), producerEpoch: 3 })).toEqual({ kind: 'append' });
    expect(state.check(sent(5, 0, 9))).toMatchObject({ code: 'UNKNOWN_PRODUCER' });
  });

  test('expires by the time in the log, and survives a snapshot unchanged', () => {
    const state = new ProducerState(settings);
    state.apply(sent(0, 0, 1, 10), 0);
    state.apply(sent(0, 5, 2, 2000), 0);
    expect(state.check(sent(5, 0, 1))).toMatchObject({ code: 'UNKNOWN_PRODUCER' });
    const again = new ProducerState(settings, state.snapshot(10));
    expect(again.check(sent(0, 0, 2))).toEqual(state.check(sent(0, 0, 2)));
  });

  test('an expired producer that begins again is new, whether a snapshot has let go of it or not', () => {
    for (const hasSnapshot of [true, false]) {
      const state = new ProducerState(settings);
      for (const at of [0, 5, 10]) state.apply(sent(at, at), 0);
      state.apply(sent(0, 15, 2, 2000), 0);
      if (hasSnapshot) state.snapshot(20);
      expect(state.check(sent(0, 20))).toEqual({ kind: 'append' });
      state.apply(sent(0, 20), 0);
      expect(state.check(sent(5, 25))).toEqual({ kind: 'append' });
      expect(state.check(sent(0, 25))).toMatchObject({ batch: { baseOffset: 20 } });
    }
  });

  test('of too many producers the one that has been silent for longest is forgotten', () => {
    const state = new ProducerState(settings);
    for (const id of [1, 2, 3]) state.apply(sent(0, id * 5, id), 0);
    state.apply(sent(5, 20, 1), 0);
    // A replica that begins with a snapshot forgets the same one.
    for (const known of [state, new ProducerState(settings, state.snapshot(25))]) {
      known.apply(sent(0, 25, 4), 0);
      expect(known.check(sent(5, 30, 2))).toMatchObject({ code: 'UNKNOWN_PRODUCER' });
      for (const id of [1, 3, 4]) expect(known.check(sent(0, 30, id)).kind).toBe('duplicate');
    }
  });

  test('a producer of old records is remembered as long as any other', () => {
    const state = new ProducerState(settings);
    state.apply(sent(0, 5, 2, 1_000_000), 0);
    state.apply(sent(0, 6, 1, 10), 0);
    expect(state.check(sent(0, 7, 1, 10))).toMatchObject({ kind: 'duplicate' });
    expect(state.check(sent(5, 7, 1, 11))).toEqual({ kind: 'append' });
    state.apply(sent(5, 7, 2, 2_000_000), 0);
    expect(state.check(sent(5, 8, 1, 11))).toMatchObject({ code: 'UNKNOWN_PRODUCER' });
  });

  test('a leap of the time in the log makes nobody forgotten who was there a moment ago', () => {
    const state = new ProducerState(settings);
    state.apply(sent(0, 0, 1, 10), 1_000_000);
    state.apply(sent(0, 5, 2, 1_000_001), 1_000_001);
    const again = new ProducerState(settings, state.snapshot(10));
    for (const known of [state, again])
      expect(known.check(sent(0, 10, 1, 10))).toMatchObject({ kind: 'duplicate' });
    state.apply(sent(5, 10, 2, 1_001_001), 1_001_001);
    expect(state.check(sent(0, 15, 1, 10))).toEqual({ kind: 'append' });
  });
});

describe('the other decisions', () => {
  test('a segment rolls by size and by age, never while it is empty', () => {
    const settings = { segmentBytes: 100, segmentMs: 1000 };
    const active = { bytes: 1, firstWriteMs: 1, firstTimestamp: -1 };
    const next = { bytes: 60, timestamp: -1, nowMs: 500 };
    const huge = { ...next, bytes: 500, nowMs: 9999 };
    expect(shouldRoll(settings, { ...active, bytes: 0, firstWriteMs: undefined }, huge)).toBe(
      false,
    );
    expect(shouldRoll(settings, { ...active, bytes: 40 }, next)).toBe(false);
    expect(shouldRoll(settings, { ...active, bytes: 41 }, next)).toBe(true);
    const late = { bytes: 1, timestamp: -1, nowMs: 1500 };
    expect(shouldRoll(settings, { ...active, firstWriteMs: 500 }, late)).toBe(true);
    expect(shouldRoll(settings, { ...active, firstWriteMs: 501 }, late)).toBe(false);
    // Its age is not known: no write of this process has touched it.
    expect(shouldRoll(settings, { ...active, firstWriteMs: undefined }, late)).toBe(false);
  });

  test('a segment that an earlier process began is as old as its records are apart', () => {
    const settings = { segmentBytes: 100, segmentMs: 1000 };
    const active = { bytes: 1, firstWriteMs: undefined, firstTimestamp: 50 };
    const next = { bytes: 1, nowMs: 1_000_000 };
    expect(shouldRoll(settings, active, { ...next, timestamp: 1049 })).toBe(false);
    expect(shouldRoll(settings, active, { ...next, timestamp: 1050 })).toBe(true);
    expect(shouldRoll(settings, active, { ...next, timestamp: -1 })).toBe(false);
    // Once it is written to, records may lie as far apart as they like.
    const begun = { ...active, firstWriteMs: 999_999 };
    expect(shouldRoll(settings, begun, { ...next, timestamp: 900_000 })).toBe(false);
  });

  test('retention never passes the watermark, and size spares the active segment', () => {
    const segments = [0, 10, 20].map((baseOffset) => ({
      baseOffset,
      endOffset: baseOffset + 10,
      bytes: 100,
      largestTimestamp: baseOffset,
    }));
    const facts = { segments, highWatermark: 20, logStartOffset: 0, nowMs: 1000 };
    expect(retentionStart({ retentionMs: 10, retentionBytes: -1 }, facts)).toBe(20);
    const all = { ...facts, highWatermark: 30 };
    expect(retentionStart({ retentionMs: 10, retentionBytes: -1 }, all)).toBe(30);
    expect(retentionStart({ retentionMs: -1, retentionBytes: 0 }, all)).toBe(20);
    expect(retentionStart({ retentionMs: -1, retentionBytes: 150 }, all)).toBe(10);
    expect(retentionStart({ retentionMs: -1, retentionBytes: -1 }, all)).toBe(0);
  });

  test('few files are flushed in place, many small ones through the journal', () => {
    const share = (bytes: number) => ({ files: 1, bytes, inPlaceOnly: false, isWritten: true });
    const many = (bytes: number) => Array.from({ length: 50 }, () => share(bytes));
    expect(planFlush([share(10), share(10)], 0).method).toBe('in-place');
    expect(planFlush(many(10_000), 0).method).toBe('journal');
    expect(planFlush(many(8_000_000), 3)).toEqual({ method: 'in-place', journalRoundsLeft: 0 });
  });

  test('small rounds that follow a large one go through the journal as well, for a while', () => {
    const share = { files: 1, bytes: 10, inPlaceOnly: false, isWritten: true };
    let plan = planFlush(
      Array.from({ length: 50 }, () => share),
      0,
    );
    let rounds = 0;
    for (; plan.method === 'journal'; rounds++) plan = planFlush([share], plan.journalRoundsLeft);
    expect(rounds).toBe(1 + stickyJournalRounds);
    expect(planFlush([share], plan.journalRoundsLeft).method).toBe('in-place');
  });

  test('an index never points behind the batch that is looked for, wherever it was begun', () => {
    fc.assert(
      fc.property(
        fc.array(fc.record({ bytes: fc.integer({ min: 61, max: 90_000 }), time: fc.nat(1000) })),
        fc.nat(),
        fc.nat(1000),
        fc.nat(5),
        (batches, wanted, timestamp, begunAt) => {
          const front = new SparseIndex();
          let index = front;
          const placed: { position: number; time: number }[] = [];
          let position = 0;
          for (const [at, { bytes, time }] of batches.entries()) {
            if (at === begunAt) index = SparseIndex.startingAt(position);
            index.add({ baseOffset: at, position, bytes, maxTimestamp: time });
            placed.push({ position, time });
            position += bytes;
          }
          if (index !== front) index.prepend(front);
          expect([index.indexedFrom, index.indexedTo]).toEqual([0, position]);
          expect(index.largestTimestamp).toBe(Math.max(-1, ...placed.map(({ time }) => time)));
          const at = batches.length === 0 ? 0 : wanted % batches.length;
          const found = index.floor(at);
          if (placed[at] !== undefined)
            expect(found?.position).toBeLessThanOrEqual(placed[at].position);
          const first = placed.find(({ time }) => time >= timestamp);
          const byTime = index.floorByTimestamp(timestamp);
          if (first !== undefined) expect(byTime?.position).toBeLessThanOrEqual(first.position);
        },
      ),
    );
  });
});
