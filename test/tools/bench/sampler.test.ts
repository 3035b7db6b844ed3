import { expect, it } from 'vitest';
import { checkReadBack } from '../../../tools/bench/sampler.ts';

it.each([
  ['all', 'none', 9, 'but 9 were read back'],
  ['leader', 'none', 9, 'but 9 were read back'],
  ['leader', 'pause-leader', 9, 'but 9 were read back'],
  ['semi-sync', 'kill-leader', 9, 'but 9 were read back'],
  ['semi-sync', 'cut-off', 9, 'but 9 were read back'],
  ['all', 'cut-off', 9, 'but 9 were read back'],
  ['leader', 'kill-leader', 11, 'but 11 were read back'],
  ['leader', 'kill-leader', 10, 'are not those that were acknowledged'],
] as const)(
  'a sample at acks=%s with fault %s is invalid if %i other records come back',
  (acks, fault, records, error) => {
    expect(checkReadBack({ acks, fault }, { records: 10, sum: 1 }, { records, sum: 2 })).toContain(
      error,
    );
  },
);

it.each([
  { acks: 'leader', fault: 'kill-leader' },
  { acks: 'leader', fault: 'cut-off' },
  { acks: 'none', fault: 'none' },
] as const)('a sample at acks=$acks with fault $fault may lose records', (scenario) => {
  expect(checkReadBack(scenario, { records: 10, sum: 2 }, { records: 9, sum: 1 })).toBeUndefined();
});
