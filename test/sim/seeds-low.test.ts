import { expect, it } from 'vitest';
import { runSeeds } from './seeds.ts';

it('a quorum under faults keeps every invariant and comes to rest, for seeds 1 to 30', async () => {
  const reached = await runSeeds(1, 30, { of: 'quorum', workers: 1 });
  expect(reached.get('elected')).toBeGreaterThan(30);
}, 120_000);
