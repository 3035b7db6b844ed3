import { describe, expect, it, onTestFinished } from 'vitest';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { after, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { stall } from '../../proto/runtime/stall.ts';
import { imageWithTopics } from '../coordinator/group/group-builders.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { apiFixture, FakeMetadata, serveGroups, singlePartition } from './api-fixture.ts';

describe('concurrent describe requests', () => {
  const limit = { timeoutMs: 1_000 };

  async function stalledGroup() {
    const { stalled, wait } = stall();
    const { rpc, channel } = await serveGroups({ read: wait }, imageWithTopics({}));
    const send = () => channel.unary(groupService.describeGroup, { group: 'g' }, limit);
    return { rpc, stalled, send };
  }

  async function stalledTopic() {
    const { stalled, wait } = stall();
    const source = new FakeMetadata();
    source.publish(after(source.image, topicWith(state([1, 2]))));
    const { driver: replica } = await startLeader();
    replica.log.bytesBetween = () => wait().then(() => 0);
    const rpc = apiFixture({ metadata: source, partitions: singlePartition(replica) });
    onTestFinished(() => rpc.close());
    const channel = await rpc.start();
    const send = () => channel.unary(adminService.describeTopic, { name: 'orders' }, limit);
    return { rpc, stalled, send };
  }

  it.each([
    ['group', stalledGroup, 1],
    // One disk read per follower.
    ['topic', stalledTopic, 2],
  ])(
    'runs at most two %s descriptions at once, skipping cancelled requests',
    async (_, served, each) => {
      const { rpc, stalled, send } = await served();
      await rpc.time.complete(Promise.allSettled(Array.from({ length: 20 }, () => send())), 2_000);
      await rpc.time.advance(100);
      expect(stalled.calls).toBe(2 * each);
      stalled.release();
      await rpc.time.complete(Promise.allSettled([send()]), 2_000);
      expect(stalled.calls).toBe(3 * each);
    },
  );
});
