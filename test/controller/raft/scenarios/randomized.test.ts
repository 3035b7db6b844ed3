import { describe, expect, test } from 'vitest';
import { importMutant } from '../../../faults/mutants/mutants.ts';
import type * as Randomized from './randomized.ts';
import { runRandomizedQuorum } from './randomized.ts';

/** Set `WALKS=100000` for a longer search. */
const runs = Number(process.env['WALKS'] ?? '80');

describe('randomized Raft test', { tags: 'slow' }, () => {
  test.each([
    ['5 voters', { voters: 5, spares: 0, steps: 200 }],
    ['3 voters, 2 spares', { voters: 3, spares: 2, steps: 300 }],
    ['2 voters, 3 spares', { voters: 2, spares: 3, steps: 300 }],
    ['5 voters, bare majorities', { voters: 5, spares: 0, steps: 200, isThin: true }],
    ['3 voters, 2 spares, with reads', { voters: 3, spares: 2, steps: 300, reads: true }],
  ] as const)('preserves the safety properties with %s', (name, options) => {
    let [terms, committed, changes, reads] = [0, 0, 0, 0];
    for (let seed = 1; seed <= runs; seed++) {
      try {
        const result = runRandomizedQuorum(seed, options);
        terms += result.terms;
        committed += result.committed;
        changes += result.configurations;
        reads += result.reads;
      } catch (error) {
        throw new Error(`seed ${seed} of "${name}" breaks an invariant`, { cause: error });
      }
    }
    // Check that the runs exercised elections, commits and voter changes.
    expect(terms).toBeGreaterThan(3 * runs);
    expect(committed).toBeGreaterThan(runs / 2);
    if (options.spares > 0) expect(changes).toBeGreaterThan(runs);
    if ('reads' in options) expect(reads).toBeGreaterThan(5 * runs);
  });

  test('detects a stale read when ReadIndex skips the majority check', async () => {
    const patched = await importMutant<typeof Randomized>(
      'raft/read-without-majority',
      'test/controller/raft/scenarios/randomized.ts',
    );
    const options = { voters: 3, spares: 0, steps: 300, reads: true };
    expect(() => patched.runRandomizedQuorum(1, options)).toThrow('fresh-read');
  });

  test('is deterministic for a given seed', () => {
    const options = { voters: 3, spares: 2, steps: 300 };
    expect(runRandomizedQuorum(7, options)).toEqual(runRandomizedQuorum(7, options));
  });
});
