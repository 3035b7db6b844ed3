import { describe, expect, it } from 'vitest';
import { measureFailover } from '../../../../tools/demo/recorder/failover-phases.ts';
import { election, failoverFacts } from '../../../support/lesson-facts.ts';

describe('phases of a failover', () => {
  it('run from the fault to the acknowledgement of a write that was waiting', () => {
    const writes = [
      { sentMs: 80, atMs: 101, leaderEpoch: 1 },
      { sentMs: 95, atMs: 190, leaderEpoch: 2 },
    ];
    const failover = measureFailover(election, failoverFacts.toReversed(), writes);
    expect(failover).toMatchObject({ atMs: 100, formerLeader: 1, leader: 2 });
    expect(failover?.phases.map(({ endMs }) => endMs)).toEqual([130, 140, 150, 155, 190]);
  });

  it('end with the takeover if no write was waiting', () => {
    const failover = measureFailover(election, failoverFacts, [
      { sentMs: 900, atMs: 905, leaderEpoch: 2 },
    ]);
    expect(failover?.phases.at(-1)).toEqual({ name: 'Taking over', endMs: 155 });
  });

  it('are not reported for an election that no fault caused', () => {
    const facts = failoverFacts.filter(({ kind }) => kind !== 'node');
    expect(measureFailover(election, facts, [])).toBeUndefined();
  });
});
