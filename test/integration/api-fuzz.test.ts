/** A short run of `npm run fuzz -- calls`. */
import { expect, test } from 'vitest';
import { fuzzApi } from '../fuzz/calls/api-fuzzer.ts';
import { publicMethods } from '../support/public-methods.ts';

test('fuzzed API requests reach nearly every method and cause no internal error, crash or data loss', async () => {
  const succeeded = new Set<string>();
  for (let seed = 1; seed <= 8; seed++) {
    const report = await fuzzApi(seed);
    expect({ seed, violations: report.violations }).toEqual({ seed, violations: [] });
    for (const path of report.succeeded) succeeded.add(path);
  }
  const missed = publicMethods.map(({ path }) => path).filter((path) => !succeeded.has(path));
  expect(missed.length, `never succeeded: ${missed.join(', ')}`).toBeLessThanOrEqual(2);
});
