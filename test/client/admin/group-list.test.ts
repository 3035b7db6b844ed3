import { expect, it } from 'vitest';
import { startCluster } from '../../../broker/testing/cluster.ts';
import { connect } from '../../../client/connect.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { limits } from '../../../proto/model/limits.ts';
import { GrpcConnector } from '../../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

it('lists more groups than one message holds, each once and in order', async () => {
  const cluster = new FakeCluster(2);
  const count = Math.ceil(limits.maxRpcMessageBytes / limits.maxClientIdBytes);
  const names = Array.from({ length: count }, (_, at) =>
    String(100_000 + at).padEnd(limits.maxClientIdBytes, 'x'),
  );
  cluster.listed.set(
    1,
    names.filter((_, at) => at % 1_000 !== 0),
  );
  cluster.listed.set(
    2,
    names.filter((_, at) => at % 1_000 === 0),
  );
  const hw = await cluster.connect();
  const groups = await cluster.run(hw.groups.list());
  expect(groups.length).toBe(count);
  expect(groups.findIndex(({ group }, at) => group !== names[at])).toBe(-1);
  await cluster.close();
});

it('a broker tells as many groups as are asked for, and all to who names no number', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders', partitions: 1 });
  for (const group of 'cab') await client.groups.reset(group, { topic: 'orders', to: 'earliest' });
  await client.groups.list(); // Every log of groups has been read.
  const channel = new GrpcConnector({ clock: nodeClock }).connect(cluster.brokers[0] ?? '', 'test');
  const page = async (after: string, maxGroups: number) => {
    const asked = { after, maxGroups };
    const told = await channel.unary(groupService.listGroups, asked, { deadlineMs: 10_000 });
    return [told.groups.map(({ group }) => group).join(''), told.hasMore];
  };
  expect(await page('', 2)).toEqual(['ab', true]);
  expect(await page('a', 2)).toEqual(['bc', false]);
  expect(await page('', 0)).toEqual(['abc', false]);
  await channel.close();
});
