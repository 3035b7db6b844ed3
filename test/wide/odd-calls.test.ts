/**
 * Goal: no well-formed call, refused or obeyed, is a defect, ends a node or leaves a log that cannot be read.
 * Method: random calls to a simulated cluster; `npm run fuzz -- calls` goes on longer.
 */
import { expect, test } from 'vitest';
import { callOddly } from '../fuzz/calls/odd-calls.ts';
import { publicMethods } from '../support/public-methods.ts';

test('odd calls harm nothing that they do not name, and most methods obey some of them', async () => {
  const obeyed = new Set<string>();
  for (let seed = 1; seed <= 8; seed++) {
    const report = await callOddly(seed);
    expect({ seed, faults: report.faults }).toEqual({ seed, faults: [] });
    for (const path of report.obeyed) obeyed.add(path);
  }
  expect(obeyed.size).toBeGreaterThanOrEqual(publicMethods.length - 2);
});
