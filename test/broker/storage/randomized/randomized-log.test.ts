/**
 * Runs random appends, reads, truncations, deletions, disk faults and crashes against a reference
 * model. A log must keep everything that it reported as stored, and nothing that was not appended.
 *
 * Replay a failing seed with `SEED=n npx vitest run randomized-log`. test/system/soak runs more seeds.
 */
import { test } from 'vitest';
import { expectReached, runLogSeeds } from './seeds.ts';

const only = process.env['SEED'];

test('partition logs match the reference model under random operations and faults', {
  tags: 'slow',
  timeout: 120_000,
}, async () => {
  if (only === undefined) expectReached(await runLogSeeds(1, 32));
  else await runLogSeeds(Number(only), Number(only));
});
