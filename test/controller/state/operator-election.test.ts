import { describe, expect, it } from 'vitest';
import { decideElectLeader } from '../../../controller/state/core/operator-election.ts';
import { decideReassignment } from '../../../controller/state/core/reassignment.ts';
import { defaultUpkeep } from '../../../controller/state/core/upkeep.ts';
import { nodeId, partitionNumber, storageId } from '../../../proto/model/ids.ts';
import { uuid } from '../../proto/metadata/metadata-builders.ts';
import { DecisionWorld, fourBrokers, leaderless, refusal } from './decision-world.ts';

const elect = (change: object) => ({
  topic: 'orders',
  partition: partitionNumber(0),
  unclean: false,
  dryRun: false,
  ...change,
});

const asked = (world: DecisionWorld, change: object) =>
  decideElectLeader(world.image, world.upkeep.rounds, elect(change));

describe('an operator’s election', () => {
  it('prints what each candidate would lose before anything is lost', () => {
    const world = leaderless();
    for (const id of [2, 3]) world.restart(id, 2, { storageId: storageId(uuid(900 + id)) });
    world.answer('orders', 2, 1, 30);
    world.answer('orders', 3, 1, 10);
    const before = world.image;
    const preview = world.commit(
      decideElectLeader(world.image, world.upkeep.rounds, elect({ dryRun: true, unclean: true })),
    );
    expect(preview.candidates).toMatchObject([
      { nodeId: 2, storedEnd: 30, recordsLostAtLeast: 0, suspect: true },
      { nodeId: 3, storedEnd: 10, recordsLostAtLeast: 20, suspect: true },
    ]);
    expect(world.image).toBe(before);
    const careful = decideElectLeader(world.image, world.upkeep.rounds, elect({}));
    expect(refusal(careful).code).toBe('LEADER_NOT_AVAILABLE');
    const absent = elect({ unclean: true, leader: nodeId(1) });
    expect(refusal(decideElectLeader(world.image, world.upkeep.rounds, absent)).code).toBe(
      'INELIGIBLE_REPLICA',
    );
    const chosen = elect({ unclean: true, leader: nodeId(3) });
    world.commit(decideElectLeader(world.image, world.upkeep.rounds, chosen));
    expect(world.partition('orders')).toMatchObject({ leader: 3, isr: [3], uncleanEpoch: 2 });
    expect(world.events.at(-1)).toMatchObject({ evidence: { recordsLostAtLeast: 20 } });
  });

  it('says that none is needed, that no replica has answered, or who has', () => {
    const world = leaderless();
    expect(refusal(asked(world, { unclean: true })).message).toBe(
      'orders/0 needs no unclean election if broker 2,3 answers, which runs',
    );
    for (const id of [2, 3]) world.restart(id, 2, { storageId: storageId(uuid(900 + id)) });
    expect(refusal(asked(world, { unclean: true })).message).toMatch(
      /^orders\/0: no replica has answered/,
    );
    world.answer('orders', 2, 1, 30);
    expect(refusal(asked(world, { unclean: true, leader: nodeId(1) })).message).toBe(
      'orders/0: broker 1 has not answered; these have: 2',
    );
  });

  it('of the replica that a reassignment adds lets that end', () => {
    const world = new DecisionWorld();
    world.createTopic('orders', { assignment: [[nodeId(1)]] });
    const grown = { topic: 'orders', partition: partitionNumber(0), replicas: [1, 2].map(nodeId) };
    world.commit(decideReassignment(world.image, grown));
    world.heartbeat(1, { diskFailing: true });
    world.answer('orders', 2, 1, 0);
    const chosen = elect({ unclean: true, leader: nodeId(2) });
    world.commit(decideElectLeader(world.image, world.upkeep.rounds, chosen));
    world.nowMs += defaultUpkeep.balanceMs;
    world.settle();
    expect(world.partition('orders')).toMatchObject({ leader: 2, replicas: [1, 2], adding: [] });
  });

  it('with a leader in place is a planned move to an in-sync replica', () => {
    const world = new DecisionWorld();
    world.createTopic('orders', { assignment: [[1, 2, 3].map(nodeId)] });
    world.propose(world.proposal('orders', [1, 2]));
    const ask = (leader: number) =>
      decideElectLeader(world.image, world.upkeep.rounds, elect({ leader: nodeId(leader) }));
    expect(refusal(ask(3))).toMatchObject({
      code: 'INELIGIBLE_REPLICA',
      message: 'orders/0: broker 3 is not in sync',
    });
    expect(refusal(ask(9)).code).toBe('INVALID_REQUEST');
    world.commit(ask(2));
    expect(world.partition('orders')).toMatchObject({ leader: 1, successor: 2, leaderEpoch: 1 });
    world.propose(world.proposal('orders', [1, 2], { handedOverTo: nodeId(2) }));
    expect(world.partition('orders')).toMatchObject({ leader: undefined, roundPurpose: 'planned' });
    for (const id of [1, 3, 2]) world.answer('orders', id, 1, 10);
    expect(world.partition('orders')).toMatchObject({ leader: 2, isr: [1, 2] });
  });

  it.each([
    ['the greater end', [1, 10], [1, 30], 3],
    ['the later epoch, though with less', [0, 30], [1, 10], 3],
    ['not more of an earlier epoch', [1, 10], [0, 30], 2],
    ['the preferred one of equals', [1, 10], [1, 10], 2],
  ] as const)('that names nobody takes %s', (_, [epoch2, end2], [epoch3, end3], leader) => {
    const world = leaderless();
    world.answerWith('orders', 2, { verified: epoch2, end: end2, suspect: true });
    world.answerWith('orders', 3, { verified: epoch3, end: end3, suspect: true });
    world.commit(asked(world, { unclean: true }));
    expect(world.partition('orders')).toMatchObject({ leader, isr: [leader] });
  });

  it('says of each candidate whether it has what was acknowledged', () => {
    const world = new DecisionWorld([1, 2, 3, 4, 5, 6]);
    const config = new Map([['min.insync.replicas', '4']]);
    world.createTopic('orders', { assignment: [[1, 2, 3, 4, 5, 6].map(nodeId)], config });
    world.propose(world.proposal('orders', [1, 2, 3, 4, 6]));
    world.propose(world.proposal('orders', [1, 2, 4]));
    world.heartbeat(1, { diskFailing: true });
    for (const id of [2, 3, 4, 5])
      world.answerWith('orders', id, { verified: 1, end: 10, suspect: id === 4 });
    expect(world.commit(asked(world, { dryRun: true })).candidates).toMatchObject([
      { nodeId: 2, suspect: false, why: 'has what was acknowledged at acks=all' },
      { nodeId: 3, suspect: false, why: 'has what was acknowledged at acks=all' },
      { nodeId: 4, suspect: true, why: 'its storage may lack what it had' },
      { nodeId: 5, suspect: false, why: 'was not in sync' },
    ]);
  });

  it('with a leader in place changes nothing as a dry run, for that leader, or when sent again', () => {
    const world = fourBrokers();
    const leader = nodeId(2);
    expect(asked(world, { leader, dryRun: true })).toMatchObject({ records: [] });
    expect(asked(world, {})).toMatchObject({ records: [] });
    world.commit(asked(world, { leader }));
    expect(asked(world, { leader })).toMatchObject({ records: [] });
  });

  it.each([
    ['is stopping', { wantsShutdown: true }],
    ['is fenced', { diskFailing: true }],
  ])('moves no lead to a broker that %s, and a dry run says so', (hindrance, heartbeat) => {
    const world = fourBrokers();
    world.createTopic('led-by-2', { assignment: [[2, 3].map(nodeId)] });
    world.heartbeat(2, heartbeat);
    const leader = nodeId(2);
    expect(world.commit(asked(world, { leader, dryRun: true })).hindrance).toBe(hindrance);
    expect(refusal(asked(world, { leader })).code).toBe('INELIGIBLE_REPLICA');
  });

  it('that is not done is taken back in time, whatever else changes in the partition', () => {
    const world = fourBrokers();
    world.commit(asked(world, { leader: nodeId(2) }));
    world.nowMs += defaultUpkeep.moveTimeoutMs - 1;
    world.propose(world.proposal('orders', [1, 2]));
    world.settle();
    world.nowMs += 1;
    world.settle();
    expect(world.partition('orders').successor).toBeUndefined();
  });

  it('that is done clears a broker of having missed an earlier one', () => {
    const world = fourBrokers();
    world.commit(asked(world, { leader: nodeId(2) }));
    world.nowMs += defaultUpkeep.moveTimeoutMs;
    world.settle();
    world.commit(asked(world, { leader: nodeId(2) }));
    world.propose(world.proposal('orders', [], { handedOverTo: nodeId(2) }));
    world.electAll(2);
    world.createTopic('next', { assignment: [[4, 2, 3].map(nodeId)] });
    world.heartbeat(4, { diskFailing: true });
    for (const id of [2, 3]) world.answer('next', id, 1, 10);
    expect(world.partition('next').leader).toBe(2);
  });
});
