import { describe, expect, it } from 'vitest';
import { ProducerState } from '../../../../broker/storage/core/producer-state.ts';
import { decodeProducers, encodeProducers } from '../../../../broker/storage/log-metadata.ts';
import { liveBufferBytes, liveHeapBytes } from '../../../support/live-heap.ts';

const settings = { expiryMs: 1_000, maxProducers: 50_000 };

function sent(producerId: number, baseSequence = 0, maxTimestamp = 0) {
  const baseOffset = producerId + baseSequence;
  return {
    producerId,
    producerEpoch: 0,
    baseSequence,
    lastOffsetDelta: 0,
    baseOffset,
    maxTimestamp,
  };
}

function fullState(): ProducerState {
  const state = new ProducerState(settings);
  for (let id = 0; id < settings.maxProducers; id++) state.apply(sent(id), 0);
  return state;
}

function reload(state: ProducerState): ProducerState {
  return new ProducerState(settings, decodeProducers(encodeProducers(state.snapshot(0))));
}

describe('ProducerState with many producers', { tags: 'slow' }, () => {
  it('uses under 80 heap bytes per producer, before and after a reload', () => {
    const before = liveHeapBytes();
    const state = fullState();
    const states = [state, reload(state)];
    expect((liveHeapBytes() - before) / settings.maxProducers).toBeLessThan(80);
    for (const known of states) {
      for (const id of [0, 25_000, 49_999])
        expect(known.check(sent(id))).toMatchObject({
          kind: 'duplicate',
          baseOffset: id,
        });
    }
  });

  it('still detects duplicates of a long-idle producer that writes again', () => {
    const state = fullState();
    state.apply(sent(1, 1), 0);
    for (const id of [2 ** 32, 2 ** 32 + 2]) state.apply(sent(id), 0);
    for (const known of [state, reload(state)]) {
      const retries = [sent(0), sent(1), sent(1, 1), sent(2), sent(3), sent(2 ** 32)];
      expect(retries.map((retry) => known.check(retry).kind === 'duplicate')).toEqual([
        false,
        true,
        true,
        false,
        true,
        true,
      ]);
    }
  });

  it('omits expired producers from snapshots', () => {
    const state = fullState();
    state.apply(sent(7, 1, 1_000), 0);
    const alone = new ProducerState(settings);
    for (const batch of [sent(7), sent(7, 1, 1_000)]) alone.apply(batch, 0);
    expect(reload(state).check(sent(8)).kind).toBe('duplicate');
    for (const known of [state, alone]) known.apply(sent(-1, 0, 1_001), 0);
    expect(encodeProducers(state.snapshot(0))).toEqual(encodeProducers(alone.snapshot(0)));
  });

  it("does not pin a slab of Node's buffer pool after rebuilding its producer table", () => {
    const before = liveBufferBytes();
    const states = Array.from({ length: 1_000 }, () => {
      const first = new ProducerState(settings);
      for (const batch of [sent(1), sent(2, 0, 1_000)]) first.apply(batch, 0);
      const state = reload(first);
      state.apply(sent(3, 0, 1_001), 0);
      state.snapshot(0);
      // Use up the pool slab, as other work on a node would.
      for (let part = 0; part < 4; part++) Buffer.allocUnsafe(Buffer.poolSize / 4);
      return state;
    });
    expect((liveBufferBytes() - before) / states.length).toBeLessThan(500);
    for (const state of states) expect(state.check(sent(2)).kind).toBe('duplicate');
  });
});
