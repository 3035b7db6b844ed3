/** Frames of a peer that cannot be taken end its stream, and nothing else (row F25). */
import { expect, it } from 'vitest';
import { batch } from '../storage/batches.ts';
import { dialledLeader } from './dialled-leader.ts';
import { startedFollower } from './started-follower.ts';

type Follower = Awaited<ReturnType<typeof startedFollower>>;

const unreadable = Buffer.of(0x0a, 0x7f);
const second = (epoch = 1) => batch({ baseOffset: 1, payload: 100, epoch });

it.each<[string, (follower: Follower) => unknown]>([
  ['a header that cannot be read', ({ leader }) => leader.sendHeader(unreadable)],
  ['a batch with a wrong checksum', ({ sendBytes }) => sendBytes(1, second().fill(0, 100))],
  ['half a batch', ({ sendBytes }) => sendBytes(1, second().subarray(0, 80))],
  ['fewer batches than are told', ({ sendBytes }) => sendBytes(1, second(), 2 * second().length)],
  ['a batch twice', ({ sendBytes }) => sendBytes(1, Buffer.concat([second(), second()]))],
  ['a batch of another place', ({ sendBytes }) => sendBytes(2, second())],
  ['a batch of an epoch that is yet to come', ({ sendBytes }) => sendBytes(1, second(2))],
])(
  'a follower that is sent %s keeps its log, and copies on over a new stream',
  async (_what, send) => {
    const follower = await startedFollower();
    const { world, leader, log, openings, sendBatch } = follower;
    sendBatch(0);
    send(follower);
    await world.settle(500);
    expect([leader.seen.closes, log.logEndOffset]).toEqual([1, 1]);
    expect(openings).toMatchObject([{ logEnd: 0 }, { logEnd: 1 }]);
    sendBatch(1);
    await world.settle(500);
    expect([log.storedEnd, follower.failures]).toEqual([2, []]);
  },
);

it('a leader that cannot read a header feeds that follower no more, and the others as before', async () => {
  const { world, dial, produce } = await dialledLeader();
  const [bad, good] = [dial(2), dial(3)];
  bad.open({ incarnation: 2, stream: 2, logEnd: 1 });
  good.open({ incarnation: 3, stream: 2, logEnd: 1 });
  await world.settle();
  bad.handlers.onFrame(unreadable, Buffer.alloc(0));
  await produce();
  const sent = [bad, good].map(({ frames }) => frames.flatMap(({ batches }) => batches).length);
  expect(sent).toEqual([0, 1]);
});
