import { describe, expect, it } from 'vitest';
import { ProducerState } from '../../../../broker/storage/core/producer-state.ts';
import { decodeProducers, encodeProducers } from '../../../../broker/storage/log-metadata.ts';

describe('ProducerState', () => {
  const settings = { expiryMs: 1000, maxProducers: 3 };
  const sent = (baseSequence: number, baseOffset: number, producerId = 1, maxTimestamp = 10) => ({
    producerId,
    producerEpoch: 0,
    baseSequence,
    lastOffsetDelta: 4,
    baseOffset,
    maxTimestamp,
  });

  it("detects a duplicate of any of a producer's last five batches, and rejects sequence gaps", () => {
    const state = new ProducerState(settings);
    for (let at = 0; at < 7; at++) state.apply(sent(at * 5, at * 5), 0);
    for (let at = 2; at < 7; at++) {
      expect(state.check(sent(at * 5, 0))).toMatchObject({ baseOffset: at * 5 });
    }
    expect(state.check(sent(0, 0))).toMatchObject({ code: 'DUPLICATE_SEQUENCE' });
    expect(state.check(sent(35, 0))).toEqual({ kind: 'fresh' });
    expect(state.check(sent(40, 0))).toMatchObject({ code: 'OUT_OF_ORDER_SEQUENCE' });
  });

  it('wraps from the maximum sequence to 0', () => {
    const state = new ProducerState(settings);
    state.apply(sent(2 ** 31 - 5, 0), 0);
    expect(state.check(sent(0, 0))).toEqual({ kind: 'fresh' });
    state.apply(sent(0, 5), 0);
    expect(state.check(sent(2 ** 31 - 5, 0))).toMatchObject({ kind: 'duplicate' });
  });

  it('fences older epochs, and requires new producers and epochs to start at sequence 0', () => {
    const state = new ProducerState(settings);
    state.apply({ ...sent(0, 0), producerEpoch: 2 }, 0);
    expect(state.check(sent(5, 0))).toMatchObject({ code: 'PRODUCER_FENCED' });
    expect(state.check({ ...sent(5, 0), producerEpoch: 3 })).toMatchObject({ kind: 'rejected' });
    expect(state.check({ ...sent(0, 0), producerEpoch: 3 })).toEqual({ kind: 'fresh' });
    expect(state.check(sent(5, 0, 9))).toMatchObject({ code: 'UNKNOWN_PRODUCER' });
  });

  it('expires producers by log time and restores the others from a snapshot', () => {
    const state = new ProducerState(settings);
    state.apply(sent(0, 0, 1, 10), 0);
    state.apply(sent(0, 5, 2, 2000), 0);
    expect(state.check(sent(5, 0, 1))).toMatchObject({ code: 'UNKNOWN_PRODUCER' });
    const restored = new ProducerState(settings, state.snapshot(10));
    expect(restored.check(sent(0, 0, 2))).toEqual(state.check(sent(0, 0, 2)));
  });

  it('lets an expired producer resume, also after a restart', () => {
    const resuming = (producerId: number) => ({ ...sent(5, 0, producerId), mayResume: true });
    const state = new ProducerState(settings);
    state.apply(sent(0, 0, 1, 10), 0);
    state.apply(sent(0, 5, 2, 2000), 0);
    expect(state.check(resuming(1))).toEqual({ kind: 'fresh' });
    const restored = new ProducerState(
      settings,
      decodeProducers(encodeProducers(state.snapshot(10))),
    );
    expect(restored.check(resuming(1))).toEqual({ kind: 'fresh' });
    expect(restored.describe()).toMatchObject([{ producerId: 2 }]);
  });

  it('treats an expired producer that restarts as new, with or without a snapshot in between', () => {
    for (const hasSnapshot of [true, false]) {
      const state = new ProducerState(settings);
      for (const at of [0, 5, 10]) state.apply(sent(at, at), 0);
      state.apply(sent(0, 15, 2, 2000), 0);
      if (hasSnapshot) state.snapshot(20);
      expect(state.check(sent(0, 20))).toEqual({ kind: 'fresh' });
      state.apply(sent(0, 20), 0);
      expect(state.check(sent(5, 25))).toEqual({ kind: 'fresh' });
      expect(state.check(sent(0, 25))).toMatchObject({ baseOffset: 20 });
    }
  });

  it('evicts the least recently active producer when over the limit', () => {
    const state = new ProducerState(settings);
    for (const id of [1, 2, 3]) state.apply(sent(0, id * 5, id), 0);
    state.apply(sent(5, 20, 1), 0);
    // A replica that starts from a snapshot evicts the same producer.
    for (const known of [state, new ProducerState(settings, state.snapshot(25))]) {
      known.apply(sent(0, 25, 4), 0);
      expect(known.check(sent(5, 30, 2))).toMatchObject({ code: 'UNKNOWN_PRODUCER' });
      for (const id of [1, 3, 4]) expect(known.check(sent(0, 30, id)).kind).toBe('duplicate');
    }
  });

  it('keeps a producer with old record timestamps for the full expiry time', () => {
    const state = new ProducerState(settings);
    state.apply(sent(0, 5, 2, 1_000_000), 0);
    state.apply(sent(0, 6, 1, 10), 0);
    expect(state.check(sent(0, 7, 1, 10))).toMatchObject({ kind: 'duplicate' });
    expect(state.check(sent(5, 7, 1, 11))).toEqual({ kind: 'fresh' });
    state.apply(sent(5, 7, 2, 2_000_000), 0);
    expect(state.check(sent(5, 8, 1, 11))).toMatchObject({ code: 'UNKNOWN_PRODUCER' });
  });

  it('does not let a record from the far future expire other producers', () => {
    const state = new ProducerState({ ...settings, expiryMs: 86_400_000 });
    state.apply(sent(0, 0, 1, 10), 10);
    state.apply(sent(0, 5, 2, 1e15), 11);
    expect(state.check(sent(0, 10, 1, 10))).toMatchObject({ kind: 'duplicate' });
  });

  it('does not expire a recently active producer when log time jumps', () => {
    const state = new ProducerState(settings);
    state.apply(sent(0, 0, 1, 10), 1_000_000);
    state.apply(sent(0, 5, 2, 1_000_001), 1_000_001);
    const restored = new ProducerState(settings, state.snapshot(10));
    for (const known of [state, restored])
      expect(known.check(sent(0, 10, 1, 10))).toMatchObject({ kind: 'duplicate' });
    state.apply(sent(5, 10, 2, 1_001_001), 1_001_001);
    expect(state.check(sent(0, 15, 1, 10))).toEqual({ kind: 'fresh' });
  });
});
