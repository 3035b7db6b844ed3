/** A broker with more partitions than one change takes it out of. */
import { describe, expect, it } from 'vitest';
import { takeAnswers } from '../../../controller/state/core/rounds.ts';
import { heard, linkBroke } from '../../../controller/state/core/sessions.ts';
import { decideUpkeep } from '../../../controller/state/core/upkeep.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { DecisionWorld } from './decision-world.ts';

/** So many partitions on brokers 1, 2 and 3, all led by the one that is named first. */
function hosting(partitions: number, replicas: number[], releasedAtOnce = 2) {
  const world = new DecisionWorld([1, 2, 3], { releasedAtOnce });
  const assignment = Array.from({ length: partitions }, () => replicas.map(nodeId));
  world.createTopic('orders', { assignment });
  const { sessions } = world.upkeep;
  const hear = (): void => heard(sessions, nodeId(1), world.broker(1).brokerEpoch);
  const kill = (): void => {
    hear();
    linkBroke(sessions, nodeId(1), true);
  };
  const step = (): void => world.commit(decideUpkeep(world.upkeep, world.image, world.nowMs));
  const states = () => world.topic('orders').partitions.values();
  const left = (): number => states().filter(({ isr }) => isr.includes(nodeId(1))).length;
  return { world, hear, kill, step, left };
}

describe('a broker that is lost', () => {
  it('leaves its partitions some at a time, and is fenced with the last of them', () => {
    const { world, kill, step, left } = hosting(5, [1, 2, 3]);
    kill();
    const seen = [1, 2, 3].map(() => {
      step();
      return `${world.broker(1).state} in ${left()}`;
    });
    expect(seen).toEqual(['stopping in 3', 'stopping in 1', 'fenced in 0']);
    const reason = 'its connection broke and a new one was refused';
    expect(world.events.filter(({ subject }) => subject === 'broker 1')).toMatchObject([
      { kind: 'broker-stopping', reason, evidence: { leaderships: 5 } },
      { kind: 'broker-fenced', reason, evidence: { leaderships: 1 } },
    ]);
  });

  it('leaves those too whose step was never committed', () => {
    const { world, kill, step, left } = hosting(9, [2, 1, 3]);
    kill();
    step();
    expect(decideUpkeep(world.upkeep, world.image, world.nowMs).records).toHaveLength(2);
    world.settle();
    expect(world.broker(1).state).toBe('fenced');
    expect(left()).toBe(0);
  });

  it('is fenced in one change where that takes all of them', () => {
    const { world, kill, step } = hosting(2, [1, 2, 3]);
    kill();
    step();
    expect(world.broker(1).state).toBe('fenced');
  });

  it('is not let back into a set that it has left meanwhile', () => {
    const { world, kill, step } = hosting(5, [2, 1, 3]);
    kill();
    step();
    expect(world.partition('orders').isr).toEqual([2, 3]);
    expect(world.propose(world.proposal('orders', [2, 3, 1])).code).toBe('INELIGIBLE_REPLICA');
  });

  it('is not waited for by the first elections', () => {
    const { world, kill, step } = hosting(5, [1, 2, 3]);
    kill();
    step();
    for (const id of [2, 3]) world.answer('orders', id, 1, 10);
    expect(world.partition('orders').leader).toBe(2);
    expect(world.broker(1).state).toBe('stopping');
  });

  it('keeps the rest and serves again if it is back before the last step', () => {
    const { world, hear, kill, step, left } = hosting(5, [1, 2, 3]);
    kill();
    step();
    hear();
    expect(world.heartbeat(1)).toMatchObject({ fenced: false, mayShutDown: false });
    world.settle();
    expect(world.broker(1).state).toBe('active');
    expect(left()).toBe(3);
  });
});

it.each([
  ['stops in order', { wantsShutdown: true }, true],
  ['has a failing disk', { diskFailing: true }, false],
])('a broker that %s hears of its fence with the last step', (_, says, mayShutDown) => {
  const { world, left } = hosting(5, [2, 1, 3]);
  expect([1, 2, 3].map(() => world.heartbeat(1, says))).toMatchObject([
    { fenced: false, mayShutDown: false },
    { fenced: false, mayShutDown: false },
    { fenced: true, mayShutDown },
  ]);
  expect(left()).toBe(0);
});

it('two brokers that stop do not elect each other into the sets that they have left', () => {
  const { world } = hosting(5, [1, 2]);
  for (let beat = 0; beat < 10; beat++) {
    for (const id of [1, 2]) {
      world.heartbeat(id, { wantsShutdown: true });
      world.electAll(3 - id);
    }
  }
  expect([1, 2].map((id) => world.broker(id).state)).toEqual(['fenced', 'fenced']);
});

it('of thousands of rounds the broker that answers a moment sooner does not win all', () => {
  const { world, kill } = hosting(2_000, [1, 2, 3], 2_000);
  kill();
  world.settle();
  const { rounds } = world.upkeep;
  const answerAll = (id: number): void => {
    const said = { verifiedEpoch: leaderEpoch(1), storedEnd: offset(0), suspect: false };
    const answers = Array.from(rounds.open.values(), (round) => ({ ...round, ...said }));
    takeAnswers(rounds, world.image, world.broker(id), answers);
    world.nowMs += 1_000;
    world.settle();
  };
  answerAll(3);
  world.nowMs += 100;
  world.settle();
  answerAll(2);
  expect(world.image.hosting.get(nodeId(2))?.leaders).toBe(2_000);
});
