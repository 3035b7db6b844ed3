/** A short run of `npm run suite -- fuzz calls`. */
import { expect, test } from 'vitest';
import { fuzzApi } from '../../faults/fuzz/calls/api-fuzzer.ts';
import { publicMethods } from '../../support/public-methods.ts';

test('fuzzed API requests reach nearly every method and cause no internal error, crash or data loss', async () => {
  let missed = publicMethods;
  for (let seed = 1; seed <= 5; seed++) {
    // The last seeds concentrate on the methods that the first ones did not reach.
    const report = await fuzzApi(seed, seed > 3 && missed.length > 0 ? missed : publicMethods);
    expect({ seed, violations: report.violations }).toEqual({ seed, violations: [] });
    missed = missed.filter(({ path }) => !report.succeeded.has(path));
  }
  const paths = missed.map(({ path }) => path);
  expect(paths.length, `never succeeded: ${paths.join(', ')}`).toBeLessThanOrEqual(2);
});
