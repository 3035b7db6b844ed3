/** The round of a planned move whose successor is not among the first to answer. */
import { describe, expect, it } from 'vitest';
import { decideIntent } from '../../../controller/state/core/intents.ts';
import { decideElectLeader } from '../../../controller/state/core/operator-election.ts';
import { decideReassignment } from '../../../controller/state/core/reassignment.ts';
import {
  holdersGraceMs,
  slowGraceMs,
  successorGraceMs,
} from '../../../controller/state/core/rounds.ts';
import { defaultUpkeep } from '../../../controller/state/core/upkeep.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { DecisionWorld, fourBrokers, leaderAfter } from './decision-world.ts';

type Ask = (world: DecisionWorld) => void;

const { graceMs } = defaultUpkeep;
const place = { topic: 'orders', partition: partitionNumber(0) };

const elect = (world: DecisionWorld, leader = 2): void => {
  const request = { ...place, leader: nodeId(leader), unclean: false, dryRun: false };
  world.commit(decideElectLeader(world.image, world.upkeep.rounds, request));
};

function reassign(world: DecisionWorld, ...replicas: number[]): void {
  world.commit(decideReassignment(world.image, { ...place, replicas: replicas.map(nodeId) }));
}

/** Broker 1 has handed over to 2, and these have answered the round alike. */
function handedOver(ask: Ask, answering = [1, 3]): DecisionWorld {
  const world = fourBrokers();
  ask(world);
  world.settle();
  handOver(world, answering);
  return world;
}

function handOver(world: DecisionWorld, answering: readonly number[], successor = 2): void {
  const isr = [...world.partition('orders').isr];
  world.propose(world.proposal('orders', isr, { handedOverTo: nodeId(successor) }));
  expect(world.partition('orders')).toMatchObject({ leader: undefined, successor });
  for (const id of answering) world.answer('orders', id, 1, 10);
}

describe('a successor that answers late', () => {
  it.each<[string, Ask]>([
    ['an operator named it', elect],
    [
      'it is the preferred leader',
      (world) => {
        reassign(world, 2, 1, 3);
        world.nowMs += defaultUpkeep.balanceMs;
      },
    ],
    ['a reassignment drops the leader for it', (world) => reassign(world, 2, 3)],
    [
      'it was named, and a follower is drained',
      (world) => {
        world.commit(decideIntent(world.image, nodeId(3), 'drain'));
        elect(world);
      },
    ],
  ])('leads where %s', (_, ask) => {
    const world = handedOver(ask);
    expect(leaderAfter(world, successorGraceMs - 1)).toBeUndefined();
    world.answer('orders', 2, 1, 10);
    expect(world.partition('orders').leader).toBe(2);
    expect(world.events.find(({ kind }) => kind === 'leader-elected')?.reason).toBe('planned');
  });

  describe.each<[string, Ask]>([
    ['stops', (world) => world.heartbeat(1, { wantsShutdown: true })],
    ['is drained', (world) => world.commit(decideIntent(world.image, nodeId(1), 'drain'))],
  ])('where the leader %s', (_, ask) => {
    it('is waited for no longer than others', () => {
      expect(leaderAfter(handedOver(ask), graceMs)).toBe(3);
    });

    it('is waited for while that leader would win again, only to be asked once more', () => {
      const world = handedOver(ask, [1]);
      expect(leaderAfter(world, 2 * graceMs)).toBeUndefined();
      world.answer('orders', 3, 1, 9);
      expect(leaderAfter(world, 2 * graceMs)).toBeUndefined();
      world.answer('orders', 2, 1, 10);
      expect(world.partition('orders').leader).toBe(2);
    });
  });

  it('is waited for where the third replica has missed a move, and would lose to the drained leader', () => {
    const world = handedOver((world) => {
      world.upkeep.moves.missed.add(nodeId(2)).add(nodeId(3));
      world.commit(decideIntent(world.image, nodeId(1), 'drain'));
    });
    expect(leaderAfter(world, 2 * graceMs)).toBeUndefined();
    world.answer('orders', 2, 1, 10);
    expect(world.partition('orders').leader).toBe(2);
  });

  it('is given up after its grace, and the event says so', () => {
    const world = handedOver(elect);
    expect(world.upkeep.rounds.graceEndsMs).toBe(successorGraceMs);
    expect(leaderAfter(world, successorGraceMs)).toBe(1);
    expect(world.events.at(-1)).toMatchObject({
      kind: 'leader-elected',
      reason: 'planned for broker 2, which did not answer in time',
    });
  });

  it('is waited for longer when it is asked again, but not for ever', () => {
    const world = handedOver(elect);
    leaderAfter(world, successorGraceMs);
    const askAgain = (): void => {
      elect(world);
      handOver(world, [1, 3]);
      expect(leaderAfter(world, slowGraceMs - 1)).toBeUndefined();
    };
    askAgain();
    expect(leaderAfter(world, 1)).toBe(1);
    askAgain();
    world.answer('orders', 2, 1, 10);
    expect(world.partition('orders').leader).toBe(2);
  });

  it.each([
    [successorGraceMs, undefined],
    [successorGraceMs - 1, 1],
  ])(
    'keeps the longer grace until it takes over within the usual one (%i ms)',
    (tookMs, leader) => {
      const world = handedOver(elect);
      leaderAfter(world, successorGraceMs);
      for (const successor of [2, 1]) {
        elect(world, successor);
        handOver(world, [3], successor);
        world.nowMs += tookMs;
        world.answer('orders', successor, 1, 10);
        world.passGrace();
      }
      elect(world);
      handOver(world, [1, 3]);
      expect(leaderAfter(world, successorGraceMs)).toBe(leader);
    },
  );

  it('is given up when it is fenced', () => {
    const world = handedOver(elect, [1]);
    world.heartbeat(2, { diskFailing: true });
    expect(leaderAfter(world, graceMs)).toBe(1);
  });

  it.each([1, 2])(
    'is waited for longer while the leader is silent too, until %i is fenced',
    (id) => {
      const world = handedOver(elect, [3]);
      expect(leaderAfter(world, 2 * slowGraceMs)).toBeUndefined();
      world.heartbeat(id, { diskFailing: true });
      expect(leaderAfter(world, graceMs)).toBe(3);
    },
  );

  it('is not waited for without end where both run, and their logs have failed', () => {
    expect(leaderAfter(handedOver(elect, [3]), holdersGraceMs + graceMs)).toBe(3);
  });

  it('is no reason for an unclean election when it is given up, where the answers suffice', () => {
    const world = handedOver(elect, []);
    leaderAfter(world, holdersGraceMs);
    world.answer('orders', 3, 1, 10);
    const request = { ...place, unclean: true, dryRun: false, expectedCandidates: [nodeId(3)] };
    const outcome = decideElectLeader(world.image, world.upkeep.rounds, request);
    expect(outcome).toMatchObject({
      code: 'LEADER_NOT_AVAILABLE',
      message: 'orders/0 needs no unclean election: those that have answered suffice',
    });
    expect(leaderAfter(world, holdersGraceMs)).toBe(3);
    expect(world.partition('orders').uncleanEpoch).toBeUndefined();
  });

  it('keeps nobody waiting for a third replica', () => {
    const world = handedOver(elect, [1]);
    leaderAfter(world, graceMs);
    world.answer('orders', 2, 1, 10);
    expect(world.partition('orders').leader).toBe(2);
  });

  it('loses to a replica that has more, and the event says so', () => {
    const world = handedOver(elect);
    world.answer('orders', 2, 1, 9);
    expect(world.events.at(-1)).toMatchObject({
      reason: 'planned for broker 2, which was not the best that answered',
      evidence: { leader: 1 },
    });
  });
});

describe('a successor that is always too late', () => {
  const drain: Ask = (world) => world.commit(decideIntent(world.image, nodeId(1), 'drain'));

  /** How often broker 1 is asked to hand over in each of three minutes, with nobody but 2 to take its place. */
  function asksByMinute(ask: Ask, isHandedOver: boolean): number[] {
    const world = new DecisionWorld([1, 2]);
    world.createTopic('orders', { assignment: [[1, 2].map(nodeId)] });
    ask(world);
    const asks = ({ kind, reason }: (typeof world.events)[number]): boolean =>
      kind === 'hand-over-asked' || reason === 'the leader is to go';
    return [1, 2, 3].map((minute) => {
      while (world.nowMs < minute * 60_000) {
        const isAsked = leaderAfter(world, 250) === 1 && world.partition('orders').successor === 2;
        if (isAsked && isHandedOver) handOver(world, [1]);
      }
      return world.events.splice(0).filter(asks).length;
    });
  }

  it.each<[string, Ask, boolean]>([
    ['for the round of a drain', drain, true],
    ['to store what a drained leader has', drain, false],
    ['for the round of a reassignment', (world) => reassign(world, 2), true],
  ])('%s is asked twice a minute in the end', (_, ask, isHandedOver) => {
    expect(asksByMinute(ask, isHandedOver).at(-1)).toBeOneOf([1, 2]);
  });

  it('is asked without a pause by a leader that stops, which has no time to lose', () => {
    const stop: Ask = (world) => world.heartbeat(1, { wantsShutdown: true });
    expect(asksByMinute(stop, false).at(-1)).toBe(60_000 / defaultUpkeep.moveTimeoutMs);
  });
});

describe('a successor that a reassignment is to drop', () => {
  it('is not asked again after its time, where the leader stops and another is in sync', () => {
    const world = fourBrokers();
    reassign(world, 1, 4);
    world.heartbeat(1, { wantsShutdown: true });
    world.settle();
    expect(world.partition('orders')).toMatchObject({ successor: 2, removing: [2, 3] });
    leaderAfter(world, defaultUpkeep.moveTimeoutMs);
    expect(world.partition('orders').successor).toBe(3);
  });
});
