import { expect, it } from 'vitest';
import { expectedSituations, runSeeds } from '../sim/seeds.ts';

it('a quorum under faults keeps every invariant and comes to rest, for seeds 31 to 500', async () => {
  const reached = await runSeeds(31, 500, { of: 'quorum' });
  const missing = expectedSituations.filter((situation) => !reached.has(situation));
  expect(missing, 'the seeds have to get everywhere').toEqual([]);
});
