import { describe, expect, test } from 'vitest';
import { makeReport, renderReport } from '../../../bench/harness/report.ts';

const bench = {
  name: 'any',
  purpose: 'to be rendered',
  goals: [
    { key: 'ratio', goal: { atLeast: 2 }, meaning: 'ours ÷ theirs' },
    { key: 'other', goal: { atMost: 1 }, meaning: 'against a peer' },
  ],
  run: () => Promise.reject(new Error('it is not run here')),
};
const machine = {
  cpu: 'one',
  cores: 2,
  memoryGB: 8,
  kernel: 'any',
  node: 'v20',
  checksums: 'aws-crt',
  dataPath: 'data',
  fdatasyncMs: 1,
  loadAverage: 0,
};
const outcome = {
  figures: { ratio: 1.5 },
  samples: { ratio: [1.4, 1.5, 1.6] },
  parity: { limits: ['one machine', 'one disk'] },
};

describe('benchmark report', () => {
  test('stays valid when a target is skipped because the system to compare against is missing', () => {
    const skipped = { other: 'peer is not installed' };
    const report = makeReport(bench, { ...outcome, skipped }, { machine, invalid: [] });
    expect(report.valid).toBe(true);
    const table = renderReport(bench, report);
    expect(table).toMatch(/^other +– +<= 1 +skipped/m);
    expect(table).toContain('other: peer is not installed');
    expect(table).toMatch(/^ratio +1.5 +>= 2 +NO/m);
    expect(table).toMatch(/^ +one disk$/m);
    expect(table).toContain('--heap-growing-percent=1000');
  });

  test('is invalid when a performance target is neither measured nor skipped', () => {
    const report = makeReport(bench, outcome, { machine, invalid: [] });
    expect(report).toMatchObject({ valid: false, invalid: ['no figure for other'] });
  });
});
