import { test } from 'vitest';
import { expectReached, runLogSeeds } from '../../broker/storage/randomized/seeds.ts';

test('the partition log matches a reference model over 84,000 random operations', {
  timeout: 600_000,
}, async () => {
  expectReached(await runLogSeeds(33, 200));
});
