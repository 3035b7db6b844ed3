import { test } from 'vitest';
import { expectReached, runLogSeeds } from '../broker/storage/randomized/seeds.ts';

test('walks of 84,000 further steps agree with the model of the log', {
  timeout: 600_000,
}, async () => {
  expectReached(await runLogSeeds(33, 200));
});
