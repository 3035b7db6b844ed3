import { describe, expect, test } from 'vitest';
import {
  type ElectionInput,
  type ElectionReport,
  evaluateElection,
} from '../../../../../controller/state/core/elections/election.ts';
import { nodeId } from '../../../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset } from '../../../../../proto/model/offset.ts';

const nodes = (...ids: number[]) => ids.map(nodeId);

function report(node: number, verified: number, end: number, isSuspect = false): ElectionReport {
  return {
    nodeId: nodeId(node),
    brokerEpoch: brokerEpoch(node),
    verifiedEpoch: leaderEpoch(verified),
    storedEnd: offset(end),
    isSuspect,
    logStart: offset(0),
  };
}

function election(overrides: Partial<ElectionInput>): ElectionInput {
  return {
    unconfirmed: [],
    replicas: nodes(1, 2, 3),
    isr: nodes(1, 2, 3),
    elr: [],
    semiSyncMembers: [],
    semiSyncReplicas: 2,
    minInsyncReplicas: 2,
    suspects: [],
    reports: [],
    reachable: [],
    decidableSinceMs: undefined,
    graceMs: 100,
    hasStaleSets: false,
    mayLackHolders: false,
    uncleanRecovery: 'wait',
    ...overrides,
  };
}

describe('replicas that must report their logs before a leader is elected', () => {
  test('elects after a report from one intact ISR member', () => {
    const verdict = evaluateElection(election({ reports: [report(2, 1, 5)] }), 0);
    expect(verdict).toMatchObject({ kind: 'elected', leader: 2, isUnclean: false });
  });

  test('keeps waiting after a report from a replica with possible data loss or one outside the ISR and ELR', () => {
    const isr = nodes(1, 2);
    const outside = evaluateElection(election({ isr, reports: [report(3, 9, 9)] }), 0);
    expect(outside).toMatchObject({ kind: 'waiting', lacksAcksAll: true, waitingFor: [1, 2] });
    const suspect = evaluateElection(election({ isr, reports: [report(1, 9, 9, true)] }), 0);
    expect(suspect).toMatchObject({ kind: 'waiting', lacksAcksAll: true });
  });

  test('elects an ELR member and moves it to the ISR', () => {
    const reports = [report(3, 1, 5)];
    const verdict = evaluateElection(election({ isr: nodes(1), elr: nodes(3), reports }), 0);
    expect(verdict).toMatchObject({ kind: 'elected', leader: 3, isr: [1, 3], elr: [] });
  });

  test('waits until fewer than semi.sync.replicas semi-sync members are unreachable or may have lost data', () => {
    const semiSyncMembers = nodes(1, 2, 3);
    const single = evaluateElection(election({ semiSyncMembers, reports: [report(3, 1, 1)] }), 0);
    expect(single).toMatchObject({ kind: 'waiting', lacksSemiSync: true, waitingFor: [1, 2] });
    const reports = [report(3, 1, 1), report(2, 1, 2)];
    expect(evaluateElection(election({ semiSyncMembers, reports }), 0)).toMatchObject({
      leader: 2,
    });
    const suspects = nodes(2);
    const verdict = evaluateElection(election({ semiSyncMembers, suspects, reports }), 0);
    expect(verdict).toMatchObject({ kind: 'waiting', waitingFor: [1, 2] });
  });

  test('waits for live replicas until they all report or the grace period ends', () => {
    const reports = [report(2, 1, 5)];
    const open = election({ reports, reachable: nodes(2, 3) });
    expect(evaluateElection(open, 50)).toEqual({ kind: 'grace', sinceMs: 50, waitingFor: [3] });
    expect(evaluateElection({ ...open, decidableSinceMs: 50 }, 149).kind).toBe('grace');
    expect(evaluateElection({ ...open, decidableSinceMs: 50 }, 150)).toMatchObject({ leader: 2 });
    const all = election({ reports: [...reports, report(3, 1, 5)], reachable: nodes(2, 3) });
    expect(evaluateElection(all, 50).kind).toBe('elected');
  });
});

describe('evaluateElection: choice of winner', () => {
  test('picks the log with the highest leader epoch, then the highest end offset, even outside the ISR', () => {
    const reports = [report(1, 1, 9), report(2, 2, 3), report(3, 2, 4)];
    const verdict = evaluateElection(election({ isr: nodes(1, 2), reports }), 0);
    expect(verdict).toMatchObject({ leader: 3, isr: [1, 2, 3] });
  });

  test('breaks ties by preference order', () => {
    const reports = [report(1, 2, 4), report(3, 2, 4)];
    const verdict = evaluateElection(election({ replicas: nodes(3, 1, 2), reports }), 0);
    expect(verdict).toMatchObject({ leader: 3 });
  });

  test('adds the winner to a non-empty semi-sync set', () => {
    const reports = [report(3, 1, 1), report(1, 1, 0)];
    const used = election({ isr: nodes(1), semiSyncMembers: nodes(1, 2), reports });
    expect(evaluateElection(used, 0)).toMatchObject({ leader: 3, semiSyncMembers: [1, 2, 3] });
  });
});

describe('leader election when every replica may have lost data', () => {
  const reports = [report(1, 1, 4, true), report(2, 1, 7, true), report(3, 1, 2, true)];

  test('waits by default', () => {
    expect(evaluateElection(election({ reports }), 0).kind).toBe('waiting');
  });

  test('elects the longest log uncleanly with unclean.recovery=longest', () => {
    const verdict = evaluateElection(election({ reports, uncleanRecovery: 'longest' }), 0);
    expect(verdict).toMatchObject({ kind: 'elected', leader: 2, isr: [2], isUnclean: true });
  });

  test('waits for every replica to report even with unclean.recovery=longest', () => {
    const some = election({ reports: reports.slice(1), uncleanRecovery: 'longest' });
    expect(evaluateElection(some, 0).kind).toBe('waiting');
  });
});

describe('evaluateElection: a longest log with a lower start offset than the ISR', () => {
  const member = { ...report(2, 1, 8), logStart: offset(5) };
  const longest = { ...report(3, 1, 9), logStart: offset(4) };

  test.each<[string, Partial<ElectionInput>, number]>([
    ['is skipped, because it would restore deleted records', {}, 2],
    ['wins if it is in the ELR', { elr: nodes(3) }, 3],
    ['wins if it is a semi-sync member', { semiSyncMembers: nodes(1, 2, 3) }, 3],
    ['wins after a quorum recovery', { hasStaleSets: true }, 3],
    [
      'wins once its start offset has caught up',
      { reports: [member, { ...longest, logStart: offset(5) }] },
      3,
    ],
  ])('%s', (_, details, leader) => {
    const verdict = evaluateElection(
      election({ isr: nodes(2), reports: [member, longest], ...details }),
      0,
    );
    expect(verdict).toMatchObject({ kind: 'elected', leader });
  });
});
