import { describe, expect, it } from 'vitest';
import { decideAlterPartitions } from '../../../../controller/state/core/alter-partitions.ts';
import { decided } from '../../../../controller/state/core/decision.ts';
import { successorGraceMs } from '../../../../controller/state/core/elections/election-tracker.ts';
import { decideAlterTopic } from '../../../../controller/state/core/topics/topics.ts';
import type { PartitionProposal } from '../../../../proto/generated/highwater/peer/v1/control.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { nodeId, partitionNumber, storageId, topicId } from '../../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, partitionEpoch } from '../../../../proto/model/offset.ts';
import { uuid } from '../../../proto/metadata/metadata-builders.ts';
import {
  DecisionWorld,
  fourBrokers,
  leaderAfter,
  rejection,
  worldWithTopic,
} from '../decision-world.ts';

function fiveReplicas(minimum = '3'): DecisionWorld {
  const world = new DecisionWorld([1, 2, 3, 4, 5]);
  world.createTopic('orders', {
    assignment: [[1, 2, 3, 4, 5].map(nodeId)],
    config: new Map([['min.insync.replicas', minimum]]),
  });
  return world;
}

describe('AlterPartitions: ISR changes', () => {
  it('accepts a proposal once and rejects its repeat as stale', () => {
    const world = worldWithTopic();
    const shrink = world.proposal('orders', [1, 2]);
    expect(world.propose(shrink)).toMatchObject({ code: '', partitionEpoch: 2, isr: [1, 2] });
    expect(world.propose(shrink)).toMatchObject({
      code: 'STALE_PARTITION_EPOCH',
      partitionEpoch: 2,
      isr: [1, 2],
    });
  });

  it('raises the partition epoch for an unchanged ISR, invalidating earlier proposals', () => {
    const world = worldWithTopic();
    const lost = world.proposal('orders', [1, 2]);
    world.propose(world.proposal('orders', [1, 2, 3]));
    expect(world.propose(lost).code).toBe('STALE_PARTITION_EPOCH');
    expect(world.partition('orders').isr).toEqual([1, 2, 3]);
  });

  it.each<[string, Partial<PartitionProposal>, number?]>([
    ['FENCED_LEADER_EPOCH', { leaderEpoch: leaderEpoch(0) }],
    ['UNKNOWN_LEADER_EPOCH', { leaderEpoch: leaderEpoch(2) }],
    ['NOT_LEADER', {}, 2],
    ['STALE_PARTITION_EPOCH', { partitionEpoch: partitionEpoch(9) }],
    ['UNKNOWN_PARTITION', { partition: partitionNumber(7) }],
    ['UNKNOWN_TOPIC', { topicId: topicId(uuid(4444)) }],
    ['INVALID_REQUEST', { isr: [{ nodeId: nodeId(2), brokerEpoch: brokerEpoch(4) }] }],
    ['INVALID_REQUEST', { isr: [] }],
    ['STALE_PARTITION_EPOCH', { transferredTo: nodeId(2) }],
  ])('returns %s and changes nothing for %o', (code, change, as) => {
    const world = worldWithTopic();
    const before = world.image;
    expect(world.propose(world.proposal('orders', [1, 2], change), as).code).toBe(code);
    expect(world.image).toBe(before);
  });

  it('rejects an ISR with a duplicate or a non-replica', () => {
    const world = new DecisionWorld([1, 2, 3, 4]);
    world.createTopic('orders', { assignment: [[1, 2, 3].map(nodeId)] });
    expect(world.propose(world.proposal('orders', [1, 2, 2])).code).toBe('INVALID_REQUEST');
    expect(world.propose(world.proposal('orders', [1, 2, 4])).code).toBe('INVALID_REQUEST');
  });

  it('returns OUTCOME_UNKNOWN for a second proposal for the same partition', () => {
    const world = worldWithTopic();
    world.createTopic('others', { assignment: [[1, 2, 3].map(nodeId)] });
    const partitions = [
      world.proposal('orders', [1, 2, 3]),
      world.proposal('orders', [1]),
      world.proposal('others', [1, 2]),
    ];
    const request = { nodeId: nodeId(1), brokerEpoch: world.broker(1).brokerEpoch, partitions };
    expect(world.commit(decideAlterPartitions(world.image, request))).toMatchObject([
      { topicId: world.topic('orders').topicId, code: '', isr: [1, 2, 3] },
      { topicId: world.topic('orders').topicId, code: 'OUTCOME_UNKNOWN' },
      { topicId: world.topic('others').topicId, code: '', isr: [1, 2] },
    ]);
    expect(world.partition('orders').isr).toEqual([1, 2, 3]);
  });

  it('rejects the whole request when the broker epoch is stale', () => {
    const world = worldWithTopic();
    const request = { nodeId: nodeId(1), brokerEpoch: brokerEpoch(1) };
    const partitions = [world.proposal('orders', [1])];
    const error = rejection(decideAlterPartitions(world.image, { ...request, partitions }));
    expect(error.code).toBe('STALE_BROKER_EPOCH');
  });

  it('does not add a replica that restarted after the proposal was made', () => {
    const world = worldWithTopic();
    world.propose(world.proposal('orders', [1, 2]));
    const delayed = world.proposal('orders', [1, 2, 3]);
    world.restart(3, 2);
    expect(
      world.propose({ ...delayed, partitionEpoch: world.partition('orders').partitionEpoch }).code,
    ).toBe('INELIGIBLE_REPLICA');
  });

  it('does not add a replica that is fenced or stopping', () => {
    const world = worldWithTopic();
    world.propose(world.proposal('orders', [1, 2]));
    world.heartbeat(3, { diskFailing: true });
    expect(world.propose(world.proposal('orders', [1, 2, 3])).code).toBe('INELIGIBLE_REPLICA');
    const stopping = worldWithTopic();
    stopping.createTopic('led-by-3', { assignment: [[3, 1].map(nodeId)] });
    stopping.propose(stopping.proposal('orders', [1, 2]));
    stopping.heartbeat(3, { wantsShutdown: true });
    expect(stopping.broker(3).state).toBe('stopping');
    expect(stopping.propose(stopping.proposal('orders', [1, 2, 3])).code).toBe(
      'INELIGIBLE_REPLICA',
    );
  });

  it('moves replicas to the ELR below min ISR and clears it once min ISR is met', () => {
    const world = fiveReplicas('3');
    world.propose(world.proposal('orders', [1, 2, 3]));
    expect(world.partition('orders').elr).toEqual([]);
    world.propose(world.proposal('orders', [1]));
    expect(world.partition('orders').elr).toEqual([2, 3]);
    world.propose(world.proposal('orders', [1, 4]));
    expect(world.partition('orders')).toMatchObject({ isr: [1, 4], elr: [2, 3] });
    world.propose(world.proposal('orders', [1, 4, 2]));
    expect(world.partition('orders')).toMatchObject({ isr: [1, 4, 2], elr: [] });
  });

  it('emits an event with the reason and details from the leader, unless nothing changed', () => {
    const world = worldWithTopic();
    const before = world.events.length;
    const reason = { reason: 'lags', details: new Map([['lagMs', '900']]) };
    world.propose(world.proposal('orders', [1, 2], reason));
    world.propose(world.proposal('orders', [2, 1]));
    world.propose(world.proposal('orders', [1, 3]));
    world.propose(world.proposal('orders', [1, 3], { semiSync: 'open', semiSyncReplicas: 2 }));
    world.propose(world.proposal('orders', [1, 3], { resigns: true, reason: 'a write failed' }));
    expect(world.events.slice(before)).toMatchObject([
      {
        kind: 'isr-changed',
        reason: 'lags',
        details: { lagMs: '900', before: '1,2,3', isr: '1,2' },
      },
      { kind: 'isr-changed', details: { isr: '1,3' } },
      {
        kind: 'semi-sync-changed',
        reason: 'updated the replicas that elections must consult for semi-sync writes',
        details: { semiSyncMembers: '1,3', semiSyncReplicas: 2 },
      },
      { kind: 'election-started', reason: 'a write failed' },
    ]);
  });

  it('clears the possible-data-loss flag of a replica that rejoins the ISR', () => {
    const world = worldWithTopic();
    world.restart(2, 2, { storageId: storageId(uuid(999)) });
    expect(world.partition('orders').suspects).toEqual([2]);
    world.propose(world.proposal('orders', [1, 3, 2]));
    expect(world.partition('orders')).toMatchObject({ suspects: [], isr: [1, 3, 2] });
  });

  it('rejects a proposal made before min.insync.replicas changed', () => {
    const world = fiveReplicas('1');
    const shrink = world.proposal('orders', [1]);
    const set = new Map([['min.insync.replicas', '3']]);
    world.commit(decideAlterTopic(world.image, { name: 'orders', set, reset: [] }));
    expect(world.propose(shrink).code).toBe('STALE_PARTITION_EPOCH');
  });
});

describe('AlterPartitions: the semi-sync set (replicas that an election must consult)', () => {
  const members = (world: DecisionWorld) => {
    const { semiSyncMembers, semiSyncReplicas } = world.partition('orders');
    return [semiSyncMembers, semiSyncReplicas];
  };
  const open = { semiSync: 'open', semiSyncReplicas: 2 } as const;

  it('includes every replica that has been in the ISR since the set was created', () => {
    const world = fiveReplicas();
    world.propose(world.proposal('orders', [1, 2, 3]));
    expect(members(world)).toEqual([[], 0]);
    world.propose(world.proposal('orders', [1, 2, 3], open));
    expect(members(world)).toEqual([[1, 2, 3], 2]);
    world.propose(world.proposal('orders', [1, 2]));
    world.propose(world.proposal('orders', [1, 2, 4]));
    expect(members(world)).toEqual([[1, 2, 3, 4], 2]);
  });

  it('is returned with its replica count even when the proposal is rejected', () => {
    const world = worldWithTopic();
    const proposal = world.proposal('orders', [1, 2, 3], open);
    const committed = { semiSyncMembers: [1, 2, 3], semiSyncReplicas: 2 };
    expect(world.propose(proposal)).toMatchObject({ code: '', ...committed });
    expect(world.propose(proposal)).toMatchObject({ code: 'STALE_PARTITION_EPOCH', ...committed });
  });

  it.each([1, 5])(
    'can be created with replica count %i regardless of the ISR size',
    (semiSyncReplicas) => {
      const world = fiveReplicas();
      world.propose(world.proposal('orders', [1, 2, 3]));
      world.propose(world.proposal('orders', [1, 2, 3], { ...open, semiSyncReplicas }));
      expect(members(world)).toEqual([[1, 2, 3], semiSyncReplicas]);
    },
  );

  it('keeps a fenced member', () => {
    const world = fiveReplicas();
    world.propose(world.proposal('orders', [1, 2, 3, 4, 5], open));
    world.heartbeat(2, { diskFailing: true });
    expect(members(world)).toEqual([[1, 2, 3, 4, 5], 2]);
  });

  it('shrinks to the ISR or is cleared when the leader requests it', () => {
    const world = fiveReplicas();
    world.propose(world.proposal('orders', [1, 2, 3, 4, 5], open));
    world.propose(world.proposal('orders', [1, 2, 3]));
    const settle = { semiSync: 'settle', semiSyncReplicas: 3 } as const;
    world.propose(world.proposal('orders', [1, 2, 3], settle));
    expect(members(world)).toEqual([[1, 2, 3], 3]);
    world.propose(world.proposal('orders', [1, 2, 3], { semiSync: 'close' }));
    expect(members(world)).toEqual([[], 0]);
  });

  it('can lower but not raise its required replica count when created again', () => {
    const world = fiveReplicas();
    world.propose(world.proposal('orders', [1, 2, 3, 4, 5], { ...open, semiSyncReplicas: 3 }));
    world.propose(world.proposal('orders', [1, 2, 3, 4, 5], { ...open, semiSyncReplicas: 5 }));
    expect(members(world)[1]).toBe(3);
    world.propose(world.proposal('orders', [1, 2, 3, 4, 5], open));
    expect(members(world)[1]).toBe(2);
  });

  it.each([
    ['settle', 4],
    ['settle', 0],
    ['open', 6],
  ] as const)('rejects %s with replica count %i', (semiSync, semiSyncReplicas) => {
    const world = fiveReplicas();
    world.propose(world.proposal('orders', [1, 2, 3]));
    const proposal = world.proposal('orders', [1, 2, 3], { semiSync, semiSyncReplicas });
    expect(world.propose(proposal).code).toBe('INVALID_REQUEST');
  });

  it('cannot change in the same proposal as the ISR', () => {
    const world = fiveReplicas();
    for (const semiSync of ['open', 'settle', 'close'] as const) {
      const proposal = world.proposal('orders', [1, 2], { semiSync, semiSyncReplicas: 2 });
      expect(world.propose(proposal).code).toBe('INVALID_REQUEST');
    }
  });

  it('cannot be reset to a different ISR of the same size', () => {
    const world = fiveReplicas();
    world.propose(world.proposal('orders', [1, 2, 3]));
    const proposal = world.proposal('orders', [1, 2, 4], { ...open, semiSync: 'settle' });
    expect(world.propose(proposal).code).toBe('INVALID_REQUEST');
  });
});

describe('controller handling a leader that offers to step down', () => {
  /** Leader 1 shrinks the ISR and yields to `successor` (rule isolated-leader-yields). */
  function yieldTo(successor: number, kept = [1], world = fourBrokers()): DecisionWorld {
    world.propose(world.proposal('orders', kept, { offeredTo: nodeId(successor) }));
    return world;
  }

  it('elects the suggested successor when the logs are equal', () => {
    const world = yieldTo(3);
    for (const id of [1, 2, 3]) world.report('orders', id, 1, 10);
    expect(world.partition('orders')).toMatchObject({ leader: 3, isr: [3], elr: [2, 1] });
    const opened = world.events.find(({ kind }) => kind === 'election-started');
    expect(opened?.reason).toBe('broker 1 yields leadership because its followers cannot reach it');
  });

  it('elects the other follower if the successor reports its log too late', () => {
    const world = yieldTo(3);
    for (const id of [1, 2]) world.report('orders', id, 1, 10);
    expect(leaderAfter(world, successorGraceMs)).toBe(2);
  });

  it('responds to the old leader with FENCED_LEADER_EPOCH', () => {
    const world = fourBrokers();
    const result = world.propose(world.proposal('orders', [1], { offeredTo: nodeId(3) }));
    expect(result).toMatchObject({ code: 'FENCED_LEADER_EPOCH' });
  });

  it('re-elects the old leader if no other replica reports', () => {
    const world = yieldTo(3);
    world.report('orders', 1, 1, 10);
    expect(leaderAfter(world, successorGraceMs)).toBe(1);
  });

  it.each([
    ['the leader still has min ISR', 3, [1, 2]],
    ['the successor is the leader', 1, [1]],
    ['the successor is not a replica', 4, [1]],
  ])('only shrinks the ISR when %s', (_, successor, isr) => {
    expect(yieldTo(successor, isr).partition('orders')).toMatchObject({ leader: 1, isr });
  });

  it.each([2, 3])('only shrinks the ISR when broker %i is stopping', (id) => {
    const world = fourBrokers();
    const broker = world.image.brokers.get(nodeId(id));
    if (broker === undefined) throw new Error('it is registered');
    world.commit(decided(undefined, [record('brokerStopping', broker)]));
    expect(yieldTo(3, [1], world).partition('orders')).toMatchObject({ leader: 1, isr: [1] });
  });

  /** Broker 1 yields and rejoins the ISR. Returns the seconds until it regains leadership. */
  function secondsUntilBack(world: DecisionWorld, meanwhile?: () => void): number {
    const elect = (): void => {
      for (const id of [1, 2, 3]) world.report('orders', id, 1, 10);
    };
    yieldTo(2, [1], world);
    elect();
    meanwhile?.();
    world.propose(world.proposal('orders', [1, 2, 3]));
    let seconds = 0;
    for (; world.partition('orders').successor === undefined && seconds < 3_600; seconds += 30)
      leaderAfter(world, 30_000);
    world.propose(world.proposal('orders', [1, 2, 3], { transferredTo: nodeId(1) }));
    elect();
    return seconds;
  }

  it('waits longer to restore the preferred leader each time it steps down in quick succession', () => {
    const world = fourBrokers();
    const pauses = Array.from({ length: 8 }, () => secondsUntilBack(world));
    expect(pauses).toEqual([30, 30, 60, 120, 240, 480, 600, 600]);
    expect(leaderAfter(world, 600_000)).toBe(1);
    expect(secondsUntilBack(world)).toBe(30);
  });

  it('resets the preferred-leader backoff when the broker restarts', () => {
    const world = fourBrokers();
    for (let times = 0; times < 4; times++) secondsUntilBack(world);
    expect(secondsUntilBack(world, () => world.restart(1, 2))).toBe(30);
  });

  it('avoids the broker that stepped down when the new leader shuts down', () => {
    const world = yieldTo(2);
    for (const id of [1, 2, 3]) world.report('orders', id, 1, 10);
    world.propose(world.proposal('orders', [1, 2, 3]));
    world.heartbeat(2, { wantsShutdown: true });
    world.settle();
    expect(world.partition('orders').successor).toBe(3);
  });
});
