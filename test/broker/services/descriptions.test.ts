/** Row F29 of the bad-input table: many ask at once for descriptions that wait for a disk. */
import { expect, it, onTestFinished } from 'vitest';
import { openAuthorizer } from '../../../broker/access/authorizer.ts';
import { registerAdmin } from '../../../broker/services/admin-service.ts';
import { Descriptions } from '../../../broker/services/descriptions.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { after, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { SlowWork } from '../../proto/rpc/grpc/slow-work.ts';
import { MemoryBed } from '../../proto/rpc/memory/memory-bed.ts';
import { imageWithTopics } from '../group/group-builders.ts';
import { leaderOfOne } from '../replication/one-leader.ts';
import { KnownMetadata } from './known-metadata.ts';
import { servedGroups } from './served-groups.ts';

const limit = { deadlineMs: 1_000 };

/** What answers nothing until it is released. */
function stall() {
  const stalled = { asked: 0, release: (): void => undefined };
  const released = new Promise<void>((resolve) => (stalled.release = resolve));
  const wait = (): Promise<void> => {
    stalled.asked++;
    return released;
  };
  return { stalled, wait };
}

async function stalledGroup() {
  const { stalled, wait } = stall();
  const { bed, channel } = await servedGroups({ read: wait }, imageWithTopics({}));
  const ask = () => channel.unary(groupService.describeGroup, { group: 'g' }, limit);
  return { bed, stalled, ask };
}

async function stalledTopic() {
  const { stalled, wait } = stall();
  const bed = new MemoryBed();
  onTestFinished(() => bed.close());
  const source = new KnownMetadata();
  source.take(after(source.image, topicWith(state([1, 2]))));
  const { driver: replica } = await leaderOfOne();
  replica.log.bytesBetween = () => wait().then(() => 0);
  const topic = { topicId: replica.topicId, name: 'orders', batchBytesMax: 2 ** 20 };
  registerAdmin(bed.server, {
    source,
    partitions: { find: () => ({ kind: 'hosted', topic, replica }), leaderFacts: () => ({}) },
    authorizer: openAuthorizer,
    forward: undefined as never,
    isDiskFull: () => false,
    clock: bed.serverClock,
  });
  const channel = await bed.start();
  const ask = () => channel.unary(adminService.describeTopic, { name: 'orders' }, limit);
  return { bed, stalled, ask };
}

it.each([
  ['group', stalledGroup, 1],
  // One question for each follower.
  ['topic', stalledTopic, 2],
])('few descriptions of a %s are made at once, none for who has gone', async (_, served, each) => {
  const { bed, stalled, ask } = await served();
  await bed.time.complete(Promise.allSettled(Array.from({ length: 20 }, () => ask())), 2_000);
  await bed.time.advance(100);
  expect(stalled.asked).toBe(2 * each);
  stalled.release();
  await bed.time.complete(Promise.allSettled([ask()]), 2_000);
  expect(stalled.asked).toBe(3 * each);
});

it('a line is worked off in turns, and a stalled source holds up no other', async () => {
  const work = new SlowWork();
  const context = () => ({ ...work.clock, signal: new AbortController().signal });
  const descriptions = new Descriptions<string>();
  const { wait } = stall();
  const twenty = (source: string, describe: () => Promise<void>) =>
    Promise.all(Array.from({ length: 20 }, () => descriptions.make(source, context(), describe)));
  void twenty('stalled', wait);
  await twenty('quick', async () => work.do());
  expect(work.count).toBe(20);
  expect(work.mostInOneTurn).toBeLessThanOrEqual(4);
});

it('who gives up behind a stalled source leaves the line, and takes no place with it', async () => {
  const { clock } = new SlowWork();
  const descriptions = new Descriptions<string>();
  const { stalled, wait } = stall();
  const ask = ({ signal }: AbortController) => descriptions.make('s', { ...clock, signal }, wait);
  const [stays, goes] = [new AbortController(), new AbortController()];
  const answers = [stays, goes].map(ask);
  const left: unknown[] = [];
  const leave = () => void ask(goes).catch((reason: unknown) => left.push(reason));
  leave();
  answers.push(ask(stays));
  goes.abort('gone');
  leave();
  await expect.poll(() => left).toEqual(['gone', 'gone']);
  expect(stalled.asked).toBe(2);
  stalled.release();
  await Promise.all(answers);
  expect(stalled.asked).toBe(3);
});
