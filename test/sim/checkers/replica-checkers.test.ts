import { describe, expect, it } from 'vitest';
import { resetLog } from '../../../broker/replication/core/follower.ts';
import type { Role } from '../../../broker/replication/core/state.ts';
import { nodeId, partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { BatchBuilder, unsequenced } from '../../../proto/records/batch-builder.ts';
import { stampBatch } from '../../../proto/records/batch-header.ts';
import {
  applyInput,
  leader,
  metadata,
  nodes,
  replica,
} from '../../broker/replication/core/builders.ts';
import { World } from '../world.ts';
import {
  AckLevelChecker,
  AcknowledgedRecordsChecker,
  CommittedRecordsChecker,
  DeletedRecordsChecker,
} from './durability.ts';
import { LossTracker } from './losses.ts';
import type { ReplicaChange, SeenReplica } from './replica-watch.ts';
import {
  CandidateChecker,
  MaximalIsrChecker,
  SingleLeaderChecker,
  TruncationChecker,
  WatermarkChecker,
} from './replication.ts';

const partitionKey = 't/0';

function seen(node: number, overrides: Partial<SeenReplica> = {}): SeenReplica {
  const state = overrides.driver?.state ?? replica(overrides.end ?? 0);
  return {
    partitionKey,
    node: nodeId(node),
    start: 1,
    boot: 0,
    disk: 1,
    driver: {
      topicId: topicId('00000000-0000-4000-8000-000000000001'),
      partition: partitionNumber(0),
      state,
      log: { integrity: { isDamaged: false }, metadata: { hasTransactions: false } },
      reader: { read: () => ({ buffers: [] }) },
    },
    role: state.role,
    watermark: 0,
    stored: overrides.end ?? 0,
    end: 0,
    logStart: 0,
    verifiedEpoch: state.verifiedEpoch,
    ...overrides,
  };
}

function change(observed: SeenReplica, overrides: Partial<ReplicaChange> = {}): ReplicaChange {
  return { replica: observed, before: undefined, earlier: undefined, ...overrides };
}

function leading(): Role {
  return leader().role;
}

const fullIsr = {
  leader: nodeId(1),
  leaderEpoch: leaderEpoch(1),
  isr: nodes(1, 2, 3),
  elr: nodes(),
  electionCause: 'unspecified' as const,
};

describe('simulation check that leaders wait for the whole ISR', () => {
  it('passes when the leader waits for the whole committed ISR', () => {
    const checker = new MaximalIsrChecker(() => ({ ...fullIsr, isr: nodes(1, 2) }));
    expect(() => checker.changed(change(seen(1, { role: leading() })))).not.toThrow();
  });

  it('fails when the leader does not wait for an ISR member', () => {
    const checker = new MaximalIsrChecker(() => ({ ...fullIsr, isr: nodes(1, 2, 3, 4) }));
    expect(() => checker.changed(change(seen(1, { role: leading() })))).toThrow(
      'node 4 is in sync',
    );
  });

  it('ignores a leader of an older epoch', () => {
    const checker = new MaximalIsrChecker(() => ({
      ...fullIsr,
      leaderEpoch: leaderEpoch(2),
      isr: nodes(4),
    }));
    expect(() => checker.changed(change(seen(1, { role: leading() })))).not.toThrow();
  });
});

describe('simulation check that electable replicas have all committed records', () => {
  const candidates = (stored: number, isRegistered: boolean): CandidateChecker =>
    new CandidateChecker(() => ({ ...fullIsr, isr: nodes(1), elr: nodes(2) }), {
      latest: (_, node) => seen(node, { end: node === 2 ? stored : 9 }),
      isRegistered: () => isRegistered,
    });
  const rises = change(seen(1, { watermark: 5 }));

  it('passes when an ELR member stores all committed records', () => {
    expect(() => candidates(5, true).changed(rises)).not.toThrow();
  });

  it('fails when an ELR member lacks a committed record', () => {
    expect(() => candidates(4, true).changed(rises)).toThrow('node 2 may be elected');
  });

  it('fails when an ISR member recreates its log, even without new commits', () => {
    let stored = 5;
    const checker = new CandidateChecker(() => fullIsr, {
      latest: (_, node) => seen(node, { end: node === 2 ? stored : 9 }),
      isRegistered: () => true,
    });
    checker.changed(rises);
    stored = 0;
    const recreated = change(seen(2, { end: 0 }), { earlier: seen(2, { end: 5 }) });
    expect(() => checker.changed(recreated)).toThrow('node 2 may be elected');
  });

  it('ignores a process that has not registered yet', () => {
    expect(() => candidates(0, false).changed(rises)).not.toThrow();
  });
});

describe('TruncationChecker', () => {
  const before = { role: replica().role, watermark: 5, stored: 7, end: 7, logStart: 0 };

  it('allows truncating to the high watermark', () => {
    const checker = new TruncationChecker(new World(1), () => true);
    expect(() => checker.changed(change(seen(1, { end: 5 }), { before }))).not.toThrow();
  });

  it('fails on truncation below the high watermark', () => {
    const checker = new TruncationChecker(new World(1), () => true);
    expect(() => checker.changed(change(seen(1, { end: 4 }), { before }))).toThrow('truncation');
  });

  it('fails when a restart loses stored records', () => {
    const checker = new TruncationChecker(new World(1), () => true);
    const earlier = seen(1, { end: 7 });
    expect(() => checker.changed(change(seen(1, { end: 6 }), { earlier }))).toThrow(
      'stored-survives',
    );
  });

  it('allows losing stored records when the disk was replaced', () => {
    const checker = new TruncationChecker(new World(1), () => false);
    const earlier = seen(1, { end: 7 });
    expect(() => checker.changed(change(seen(1, { end: 0 }), { earlier }))).not.toThrow();
  });
});

describe('AckLevelChecker', () => {
  it('reports acks=all for an uncommitted offset', () => {
    const checker = new AckLevelChecker(2);
    checker.changed(change(seen(1, { watermark: 5, end: 9 })));
    expect(checker.acknowledged(partitionKey, 4, 'all')).toBeUndefined();
    expect(checker.acknowledged(partitionKey, 5, 'all')).toContain(
      'offset 5 acknowledged at acks=all',
    );
  });

  it('reports acks=semi-sync for a record stored on too few replicas', () => {
    const checker = new AckLevelChecker(2);
    checker.changed(change(seen(1, { end: 9 })));
    expect(checker.acknowledged(partitionKey, 8, 'semi-sync')).toContain('stored by 1 of 2');
    checker.changed(change(seen(2, { end: 9 })));
    expect(checker.acknowledged(partitionKey, 8, 'semi-sync')).toBeUndefined();
  });
});

describe('invariant checks on a newly elected leader', () => {
  it('fail when two processes lead the same epoch', () => {
    const checker = new SingleLeaderChecker(new World(1));
    checker.changed(change(seen(1, { role: leading() })));
    expect(() => checker.changed(change(seen(2, { role: leading() })))).toThrow('one-leader');
  });

  it('fail when the leader holds a deleted record', () => {
    const checker = new DeletedRecordsChecker();
    checker.acknowledged(partitionKey, 3);
    const leadFrom = (logStart: number) =>
      checker.changed(change(seen(1, { role: leading(), logStart })));
    expect(() => leadFrom(3)).not.toThrow();
    expect(() => leadFrom(2)).toThrow('deleted-stays-deleted');
  });

  it('fail when the leader lacks an acknowledged record', () => {
    const checker = new AcknowledgedRecordsChecker();
    checker.acknowledged(partitionKey, 6);
    expect(() => checker.changed(change(seen(1, { role: leading(), end: 7 })))).not.toThrow();
    expect(() => checker.changed(change(seen(1, { role: leading(), end: 6 })))).toThrow(
      'leader-has-acknowledged',
    );
  });
});

describe('simulation check for data loss', () => {
  /**
   * Becomes leader of `epoch` holding only records of epoch 1. The election of epoch 2 was unclean.
   */
  const becomeLeader = (epoch: number, end: number, logStart = 0): ReplicaChange => {
    const state = leader();
    const { role, metadata } = state;
    if (role.kind !== 'leader' || metadata === undefined) throw new Error('expected a leader');
    state.role = { ...role, epoch: leaderEpoch(epoch), epochStart: offset(end) };
    state.metadata = { ...metadata, uncleanEpoch: epoch > 1 ? leaderEpoch(2) : undefined };
    state.verifiedEpoch = leaderEpoch(epoch);
    state.log.epochs = [{ epoch: leaderEpoch(1), startOffset: offset(0) }];
    return change(seen(1, { driver: { ...seen(1).driver, state }, end, logStart }));
  };
  /** Offset 9 is acknowledged and lost, then offset 5 is acknowledged. */
  const thenLeads = (end: number, logStart: number) => () => {
    const losses = new LossTracker();
    const promised = new AcknowledgedRecordsChecker(losses);
    const notify = (observed: ReplicaChange) =>
      [losses, promised].forEach((to) => to.changed(observed));
    notify(becomeLeader(1, 0));
    promised.acknowledged(partitionKey, 9);
    notify(becomeLeader(2, 5));
    expect([1, 2].map((epoch) => losses.lostFrom(partitionKey, epoch))).toEqual([5, Infinity]);
    promised.acknowledged(partitionKey, 5);
    notify(becomeLeader(3, end, logStart));
  };

  it('tolerates records lost in an unclean election, but none acknowledged afterwards', () => {
    expect(thenLeads(6, 0)).not.toThrow();
    expect(thenLeads(5, 0)).toThrow('leader-has-acknowledged');
    expect(thenLeads(6, 6)).toThrow('acknowledged-not-deleted');
  });
});

describe('WatermarkChecker', () => {
  const withoutPeers = new WatermarkChecker({ latest: () => undefined });
  const before = { role: replica().role, watermark: 5, stored: 7, end: 7, logStart: 0 };

  it('fails when the high watermark exceeds the log end offset or decreases', () => {
    expect(() => withoutPeers.changed(change(seen(1, { watermark: 8, end: 7 })))).toThrow('above');
    expect(() =>
      withoutPeers.changed(change(seen(1, { watermark: 4, end: 7 }), { before })),
    ).toThrow('back from 5 to 4');
  });

  it.each([
    ['pending', 5],
    ['stored', 3],
  ])('lets only an empty follower lower its high watermark in a %s reset', (_, storedStart) => {
    const state = replica();
    applyInput(state, { kind: 'metadata', metadata: metadata({ leader: nodeId(2) }) });
    resetLog(state, offset(3), []);
    const driver = { ...seen(1).driver, state };
    const recreated = seen(1, { driver, watermark: 3, logStart: storedStart, end: 3 });
    const from = (logStart: number) => () =>
      withoutPeers.changed(change(recreated, { before: { ...before, logStart, end: 5 } }));
    expect(from(5)).not.toThrow();
    expect(from(4)).toThrow('back from 5 to 3');
  });

  it("fails when the high watermark exceeds an ISR member's stored offset", () => {
    const role = leading();
    const checker = new WatermarkChecker({
      latest: (_, node) => seen(node, { end: node === 3 ? 5 : 7 }),
    });
    const rises = change(seen(1, { role, watermark: 6, end: 7 }), { before: { ...before, role } });
    expect(() => checker.changed(rises)).toThrow('node 3 stored 5');
  });

  it('lets a removed replica count towards the high watermark only until the leader learns of the removal', () => {
    const role = leading();
    const rise = (wasMoved: boolean, hadStored: number) => () => {
      const recreated = seen(3, { end: 0 });
      const latest = (_: string, node: number) => (node === 3 ? recreated : seen(node, { end: 7 }));
      const checker = new WatermarkChecker({ latest }, () => wasMoved);
      checker.changed(change(recreated, { earlier: seen(3, { end: hadStored }) }));
      const leader = seen(1, { role, watermark: 6, end: 7 });
      checker.changed(change(leader, { before: { ...before, role } }));
    };
    expect(rise(true, 6)).not.toThrow();
    expect(rise(true, 5)).toThrow('node 3 stored 0');
    expect(rise(false, 6)).toThrow('node 3 stored 0');
  });
});

describe('CommittedRecordsChecker', () => {
  const batch = (value: string, epoch = 1): Buffer => {
    const builder = new BatchBuilder({ maxBytes: 1000 });
    builder.append(1, null, Buffer.from(value));
    const bytes = builder.seal(unsequenced);
    stampBatch(bytes, 0, { baseOffset: offset(0), leaderEpoch: leaderEpoch(epoch) });
    return bytes;
  };
  const holding = (node: number, bytes: Buffer): ReplicaChange => {
    const observed = seen(node, { watermark: 1, end: 1 });
    return change({
      ...observed,
      driver: { ...observed.driver, reader: { read: () => ({ buffers: [bytes] }) } },
    });
  };

  it('fails when replicas differ in the bytes or epoch of a committed batch', () => {
    const checker = new CommittedRecordsChecker(new World(1));
    checker.changed(holding(1, batch('v')));
    expect(() => checker.changed(holding(2, batch('v')))).not.toThrow();
    expect(() => checker.changed(holding(3, batch('w')))).toThrow('committed-records');
    expect(() => checker.changed(holding(4, batch('v', 2)))).toThrow('epoch 2');
  });

  it('fails when a new leader lacks a committed record', () => {
    const checker = new CommittedRecordsChecker(new World(1));
    checker.changed(holding(1, batch('v')));
    const late = change(seen(2, { role: leading(), end: 0 }));
    expect(() => checker.changed(late)).toThrow('leader-completeness');
  });
});
