import { expect, it } from 'vitest';
import { runSeeds } from '../runner/seed-pool.ts';

it('cluster simulation keeps all invariants and converges for seeds 1 to 4', {
  tags: 'slow',
  timeout: 300_000,
}, async () => {
  const reached = await runSeeds(1, 4, { workers: 1 });
  for (const level of ['all', 'semi-sync', 'leader'])
    expect(reached.get(`ack ${level}`)).toBeGreaterThan(100);
});
