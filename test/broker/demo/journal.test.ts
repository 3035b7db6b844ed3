import { describe, expect, it } from 'vitest';
import { formatEvent, parseElection } from '../../../broker/demo/journal.ts';

function event(details: Record<string, string>, kind = 'leader-elected') {
  return {
    sequence: 1,
    timestampMs: 0,
    kind,
    subject: 'orders/0',
    reason: 'leader-lost',
    details,
    revision: 9,
  };
}

describe('parseElection', () => {
  it('parses the leader, the epoch and every election report', () => {
    const seen = parseElection(
      event({ leader: '3', leaderEpoch: '5', reports: '1: epoch 4 end 90, 3: epoch 4 end 100' }),
    );
    expect(seen).toEqual({
      leader: 3,
      epoch: 5,
      reports: [
        { node: 1, epoch: 4, end: 90, isSuspect: false },
        { node: 3, epoch: 4, end: 100, isSuspect: false },
      ],
      best: 3,
    });
  });

  it('ranks reports by epoch, then end offset, and ignores suspect replicas', () => {
    const reports = '1: epoch 4 end 90, 2: epoch 9 end 900 suspect, 3: epoch 3 end 100';
    expect(parseElection(event({ leader: '3', leaderEpoch: '5', reports }))?.best).toBe(1);
  });

  it('accepts any of the tied replicas as the winner', () => {
    const reports = '1: epoch 4 end 90, 3: epoch 4 end 90';
    for (const leader of ['1', '3'])
      expect(parseElection(event({ leader, leaderEpoch: '5', reports }))?.best).toBe(
        Number(leader),
      );
  });

  it('returns undefined for other kinds of event', () => {
    expect(parseElection(event({}, 'isr-changed'))).toBeUndefined();
  });
});

describe('formatEvent', () => {
  it('drops decimal places and empty details', () => {
    expect(formatEvent(event({ silentMs: '47.279', elr: '', isr: '1,2' }))).toBe(
      'leader-elected orders/0: leader-lost (silentMs 47; isr 1,2)',
    );
  });
});
