/** A follower that comes back before its old link is known to be dead is two feeds at its leader for a while. */
import { expect, it } from 'vitest';
import type { FollowerFrame } from '../../../proto/generated/highwater/peer/v1/replication.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { dialledLeader } from './dialled-leader.ts';

const follower = 3;

/** The leader, and two links of its follower: both count their streams from one. */
async function twoLinks() {
  const { world, driver, dial } = await dialledLeader();
  const opened = async (incarnation: number) => {
    const link = dial(follower);
    link.open({ incarnation, stream: 1, logEnd: 0 });
    await world.settle();
    return link;
  };
  const storedBy3 = (): number | undefined => {
    const { role } = driver.state;
    return role.kind === 'leader' ? role.followers.get(nodeId(follower))?.storedEnd : undefined;
  };
  const earlier = await opened(13);
  return { world, dial, earlier, present: await opened(23), storedBy3 };
}

const ends = { logEnd: offset(1), storedEnd: offset(1) };
const report: Partial<FollowerFrame> = {
  reports: [{ slot: 1, stream: 1, leaderEpoch: leaderEpoch(1), ...ends }],
};

it('the end of the old link ends no stream of the follower that has come back', async () => {
  const { earlier, present, storedBy3 } = await twoLinks();
  earlier.lose();
  present.say(report);
  expect(storedBy3()).toBe(1);
});

it('what the old link still brings is not stored by the follower that has come back', async () => {
  const { earlier, storedBy3 } = await twoLinks();
  earlier.say(report);
  expect(storedBy3()).toBeUndefined();
});

it('the refusal of a late opening on an old link ends no stream of the follower that has come back', async () => {
  const { world, dial, present } = await twoLinks();
  const late = dial(follower);
  late.open({ incarnation: 13, stream: 1, logEnd: 0, epoch: 0 });
  await world.settle();
  expect([late.answers(), present.answers()]).toEqual([['refused'], ['start']]);
});
