/** A short run of `npm run suite -- fuzz network`. */
import { expect, test } from 'vitest';
import { fuzzNetwork } from '../../faults/fuzz/network/network-fuzzer.ts';

const kinds = 9;

test('a node fuzzed on all ports stays ready, keeps its memory bounded and loses no record', async () => {
  const seed = Number(process.env['FUZZ_SEED'] ?? 1);
  const report = await fuzzNetwork({ seed, seconds: 12 });
  expect({ seed, violations: report.violations }).toEqual({ seed, violations: [] });
  expect(report.attacks.size).toBe(kinds);
  expect(report.acknowledged).toBeGreaterThan(100);
});
