/** Row F29 of the bad-input table: many ask at once for descriptions that wait for a disk. */
import { expect, it, onTestFinished } from 'vitest';
import { registerAdmin } from '../../../broker/api/admin-service.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { after, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { stall } from '../../proto/runtime/stall.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { imageWithTopics } from '../coordinator/group/group-builders.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { KnownMetadata } from './known-metadata.ts';
import { servedGroups } from './served-groups.ts';

const limit = { deadlineMs: 1_000 };

async function stalledGroup() {
  const { stalled, wait } = stall();
  const { bed, channel } = await servedGroups({ read: wait }, imageWithTopics({}));
  const ask = () => channel.unary(groupService.describeGroup, { group: 'g' }, limit);
  return { bed, stalled, ask };
}

async function stalledTopic() {
  const { stalled, wait } = stall();
  const bed = new MemoryRpcFixture();
  onTestFinished(() => bed.close());
  const source = new KnownMetadata();
  source.take(after(source.image, topicWith(state([1, 2]))));
  const { driver: replica } = await startLeader();
  replica.log.bytesBetween = () => wait().then(() => 0);
  const topic = { topicId: replica.topicId, name: 'orders', batchBytesMax: 2 ** 20 };
  registerAdmin(bed.server, {
    source,
    partitions: { find: () => ({ kind: 'hosted', topic, replica }), leaderFacts: () => ({}) },
    authorizer: allowAllAuthorizer,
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
