import { describe, expect, it } from 'vitest';
import { decideElectLeader } from '../../../../../controller/state/core/elections/operator-election.ts';
import { defaultMaintenanceOptions } from '../../../../../controller/state/core/maintenance.ts';
import { decideReassignment } from '../../../../../controller/state/core/reassignment.ts';
import { nodeId, partitionNumber, storageId } from '../../../../../proto/model/ids.ts';
import { uuid } from '../../../../proto/metadata/metadata-builders.ts';
import { DecisionWorld, fourBrokers, leaderless, rejection } from '../../decision-world.ts';

const elect = (change: object) => ({
  topic: 'orders',
  partition: partitionNumber(0),
  unclean: false,
  dryRun: false,
  ...change,
});

const decide = (world: DecisionWorld, change: object) =>
  decideElectLeader(world.image, world.maintenance.elections, elect(change));

describe('ElectLeader', () => {
  it('previews the loss per candidate in a dry run and records it in an unclean election', () => {
    const world = leaderless();
    for (const id of [2, 3]) world.restart(id, 2, { storageId: storageId(uuid(900 + id)) });
    world.report('orders', 2, 1, 30);
    world.report('orders', 3, 1, 10);
    const before = world.image;
    const preview = world.commit(
      decideElectLeader(
        world.image,
        world.maintenance.elections,
        elect({ dryRun: true, unclean: true }),
      ),
    );
    expect(preview.candidates).toMatchObject([
      { nodeId: 2, storedEnd: 30, minRecordsLost: 0, suspect: true },
      { nodeId: 3, storedEnd: 10, minRecordsLost: 20, suspect: true },
    ]);
    expect(world.image).toBe(before);
    const careful = decideElectLeader(world.image, world.maintenance.elections, elect({}));
    expect(rejection(careful).code).toBe('LEADER_NOT_AVAILABLE');
    const absent = elect({ unclean: true, leader: nodeId(1) });
    expect(
      rejection(decideElectLeader(world.image, world.maintenance.elections, absent)).code,
    ).toBe('INELIGIBLE_REPLICA');
    const chosen = elect({ unclean: true, leader: nodeId(3) });
    world.commit(decideElectLeader(world.image, world.maintenance.elections, chosen));
    expect(world.partition('orders')).toMatchObject({ leader: 3, isr: [3], uncleanEpoch: 2 });
    expect(world.events.at(-1)).toMatchObject({ details: { minRecordsLost: 20 } });
  });

  it('explains why an unclean election is unnecessary or impossible', () => {
    const world = leaderless();
    expect(rejection(decide(world, { unclean: true })).message).toBe(
      'orders/0 does not need an unclean election if broker 2,3, which is running, reports its log',
    );
    for (const id of [2, 3]) world.restart(id, 2, { storageId: storageId(uuid(900 + id)) });
    expect(rejection(decide(world, { unclean: true })).message).toMatch(
      /^orders\/0: no replica has reported/,
    );
    world.report('orders', 2, 1, 30);
    expect(rejection(decide(world, { unclean: true, leader: nodeId(1) })).message).toBe(
      'orders/0: broker 1 has not reported its log; available candidates: 2',
    );
  });

  it('lets a reassignment finish after its new replica is elected uncleanly', () => {
    const world = new DecisionWorld();
    world.createTopic('orders', { assignment: [[nodeId(1)]] });
    const grown = { topic: 'orders', partition: partitionNumber(0), replicas: [1, 2].map(nodeId) };
    world.commit(decideReassignment(world.image, grown));
    world.heartbeat(1, { diskFailing: true });
    world.report('orders', 2, 1, 0);
    const chosen = elect({ unclean: true, leader: nodeId(2) });
    world.commit(decideElectLeader(world.image, world.maintenance.elections, chosen));
    world.nowMs += defaultMaintenanceOptions.rebalanceIntervalMs;
    world.settle();
    expect(world.partition('orders')).toMatchObject({ leader: 2, replicas: [1, 2], adding: [] });
  });

  it('transfers leadership to an ISR member when the partition has a leader', () => {
    const world = new DecisionWorld();
    world.createTopic('orders', { assignment: [[1, 2, 3].map(nodeId)] });
    world.propose(world.proposal('orders', [1, 2]));
    const request = (leader: number) =>
      decideElectLeader(
        world.image,
        world.maintenance.elections,
        elect({ leader: nodeId(leader) }),
      );
    expect(rejection(request(3))).toMatchObject({
      code: 'INELIGIBLE_REPLICA',
      message: 'orders/0: broker 3 is not in sync',
    });
    expect(rejection(request(9)).code).toBe('INVALID_REQUEST');
    world.commit(request(2));
    expect(world.partition('orders')).toMatchObject({ leader: 1, successor: 2, leaderEpoch: 1 });
    world.propose(world.proposal('orders', [1, 2], { transferredTo: nodeId(2) }));
    expect(world.partition('orders')).toMatchObject({
      leader: undefined,
      electionCause: 'planned',
    });
    for (const id of [1, 3, 2]) world.report('orders', id, 1, 10);
    expect(world.partition('orders')).toMatchObject({ leader: 2, isr: [1, 2] });
  });

  it.each([
    ['the higher end offset', [1, 10], [1, 30], 3],
    ['a later epoch with fewer records', [0, 30], [1, 10], 3],
    ['the later epoch over a longer log', [1, 10], [0, 30], 2],
    ['the preferred replica on a tie', [1, 10], [1, 10], 2],
  ] as const)(
    'picks %s when an unclean election names no leader',
    (_, [epoch2, end2], [epoch3, end3], leader) => {
      const world = leaderless();
      world.reportWith('orders', 2, { verified: epoch2, end: end2, suspect: true });
      world.reportWith('orders', 3, { verified: epoch3, end: end3, suspect: true });
      world.commit(decide(world, { unclean: true }));
      expect(world.partition('orders')).toMatchObject({ leader, isr: [leader] });
    },
  );

  it('reports whether each candidate has all acknowledged records', () => {
    const world = new DecisionWorld([1, 2, 3, 4, 5, 6]);
    const config = new Map([['min.insync.replicas', '4']]);
    world.createTopic('orders', { assignment: [[1, 2, 3, 4, 5, 6].map(nodeId)], config });
    world.propose(world.proposal('orders', [1, 2, 3, 4, 6]));
    world.propose(world.proposal('orders', [1, 2, 4]));
    world.heartbeat(1, { diskFailing: true });
    for (const id of [2, 3, 4, 5])
      world.reportWith('orders', id, { verified: 1, end: 10, suspect: id === 4 });
    expect(world.commit(decide(world, { dryRun: true })).candidates).toMatchObject([
      { nodeId: 2, suspect: false, reason: 'has all records acknowledged at acks=all' },
      { nodeId: 3, suspect: false, reason: 'has all records acknowledged at acks=all' },
      { nodeId: 4, suspect: true, reason: 'its storage may have lost data' },
      { nodeId: 5, suspect: false, reason: 'is not in the ISR or ELR' },
    ]);
  });

  it('changes nothing for a dry run, for the current leader or on a retry', () => {
    const world = fourBrokers();
    const leader = nodeId(2);
    expect(decide(world, { leader, dryRun: true })).toMatchObject({ records: [] });
    expect(decide(world, {})).toMatchObject({ records: [] });
    world.commit(decide(world, { leader }));
    expect(decide(world, { leader })).toMatchObject({ records: [] });
  });

  it.each([
    ['is stopping', { wantsShutdown: true }],
    ['is fenced', { diskFailing: true }],
  ])(
    'rejects a transfer to a broker that %s, and reports that in a dry run',
    (blockedReason, heartbeat) => {
      const world = fourBrokers();
      world.createTopic('led-by-2', { assignment: [[2, 3].map(nodeId)] });
      world.heartbeat(2, heartbeat);
      const leader = nodeId(2);
      expect(world.commit(decide(world, { leader, dryRun: true })).blockedReason).toBe(
        blockedReason,
      );
      expect(rejection(decide(world, { leader })).code).toBe('INELIGIBLE_REPLICA');
    },
  );

  it('times out a transfer on schedule despite other changes to the partition', () => {
    const world = fourBrokers();
    world.commit(decide(world, { leader: nodeId(2) }));
    world.nowMs += defaultMaintenanceOptions.transferTimeoutMs - 1;
    world.propose(world.proposal('orders', [1, 2]));
    world.settle();
    world.nowMs += 1;
    world.settle();
    expect(world.partition('orders').successor).toBeUndefined();
  });

  it("forgets a broker's failed leadership transfers after one succeeds", () => {
    const world = fourBrokers();
    world.commit(decide(world, { leader: nodeId(2) }));
    world.nowMs += defaultMaintenanceOptions.transferTimeoutMs;
    world.settle();
    world.commit(decide(world, { leader: nodeId(2) }));
    world.propose(world.proposal('orders', [], { transferredTo: nodeId(2) }));
    world.electAll(2);
    world.createTopic('next', { assignment: [[4, 2, 3].map(nodeId)] });
    world.heartbeat(4, { diskFailing: true });
    for (const id of [2, 3]) world.report('next', id, 1, 10);
    expect(world.partition('next').leader).toBe(2);
  });
});
