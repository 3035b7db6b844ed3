import { test } from 'vitest';
import { expectReached, runLogSeeds } from '../broker/storage/randomized/seeds.ts';

test('the partition log matches its model over 84,000 further random steps', {
  timeout: 600_000,
}, async () => {
  expectReached(await runLogSeeds(33, 200));
});
