/** A follower may hear how a round has ended before the one does who was elected in it. */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { leaderEpoch, partitionEpoch } from '../../../proto/model/offset.ts';
import { metadata } from './core/builders.ts';
import { dialledLeader } from './dialled-leader.ts';

/** Node 1 has promised epoch 2, and node 3 has opened a stream there. */
async function openedInRound(epoch: number) {
  const { world, driver, dial } = await dialledLeader();
  const tell = async (leader: number | undefined): Promise<void> => {
    const facts = {
      leader: leader === undefined ? undefined : nodeId(leader),
      leaderEpoch: leaderEpoch(2),
      partitionEpoch: partitionEpoch(leader === undefined ? 10 : 11),
    };
    driver.step({ kind: 'metadata', metadata: { ...metadata(), ...facts } });
    await world.settle();
  };
  await tell(undefined);
  const link = dial(3);
  link.open({ incarnation: 3, stream: 2, logEnd: 1, epoch });
  await world.settle();
  return { world, driver, dial, link, tell, answers: link.answers };
}

it('its stream starts as soon as the leader has heard too', async () => {
  const { tell, answers } = await openedInRound(2);
  expect(answers()).toEqual([]);
  await tell(1);
  expect(answers()).toEqual(['start']);
});

it('it is refused once another is known to lead', async () => {
  const { tell, answers } = await openedInRound(2);
  await tell(2);
  expect(answers()).toEqual(['refused']);
});

it.each(['stop', 'log-failed'] as const)(
  'it is refused once the replica has ended by `%s`: another may lead in its place',
  async (kind) => {
    const { world, driver, answers } = await openedInRound(2);
    driver.step({ kind });
    await world.settle();
    expect(answers()).toEqual(['refused']);
  },
);

it.each(['stop', 'log-failed'] as const)(
  'an opening that comes after the replica has ended by `%s` is refused too',
  async (kind) => {
    const { world, driver, dial } = await dialledLeader();
    driver.step({ kind });
    const link = dial(3);
    link.open({ incarnation: 3, stream: 2, logEnd: 1, epoch: 1 });
    await world.settle();
    expect(link.frames).toMatchObject([{ opened: [{ answer: { kind: 'refused' } }] }]);
  },
);

it('an opening of another epoch is refused at once', async () => {
  const { answers } = await openedInRound(1);
  expect(answers()).toEqual(['refused']);
});

it('an opening whose link was lost meanwhile makes no follower', async () => {
  const { driver, link, tell } = await openedInRound(2);
  link.lose();
  await tell(1);
  expect(driver.state.role).toMatchObject({ kind: 'leader', followers: new Map() });
});

it('a follower that has come back meanwhile with another log is not told that the earlier one agrees', async () => {
  const { dial, tell } = await openedInRound(2);
  const present = dial(3);
  present.open({ incarnation: 13, stream: 2, logEnd: 5, epoch: 2 });
  await tell(1);
  expect(present.answers()).toEqual(['diverging']);
});
