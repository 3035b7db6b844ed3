import { describe, expect, test } from 'vitest';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { randomConformance } from '../../../proto/runtime/random.conformance.ts';

describe('SeededRandom conformance', () => {
  randomConformance(() => new SeededRandom(7));
});

function draws(random: SeededRandom): number[] {
  return Array.from({ length: 10 }, () => random.below(2 ** 32));
}

describe('SeededRandom', () => {
  test('repeats its sequence for the same seed and differs for other seeds', () => {
    expect(draws(new SeededRandom(42))).toEqual(draws(new SeededRandom(42)));
    expect(draws(new SeededRandom(42))).not.toEqual(draws(new SeededRandom(43)));
    expect(draws(new SeededRandom(1))).not.toEqual(draws(new SeededRandom(1 + 2 ** 32)));
  });

  test('produces a pinned sequence, so that recorded seeds stay reproducible', () => {
    expect(draws(new SeededRandom(42)).slice(0, 3)).toMatchInlineSnapshot(`
      [
        3874389771,
        3849014073,
        3506772557,
      ]
    `);
    expect(new SeededRandom(42).fork('disk').uuid()).toMatchInlineSnapshot(
      `"d6db4587-1ab3-488e-abae-8d3ac523bcf7"`,
    );
  });

  test('derives child generators from their label, regardless of earlier draws', () => {
    const fresh = new SeededRandom(42);
    const used = new SeededRandom(42);
    draws(used);
    expect(draws(used.fork('disk'))).toEqual(draws(fresh.fork('disk')));
    expect(draws(fresh.fork('disk'))).not.toEqual(draws(fresh.fork('network')));
    expect(draws(fresh.fork('disk').fork('1'))).not.toEqual(draws(fresh.fork('network').fork('1')));
  });
});
