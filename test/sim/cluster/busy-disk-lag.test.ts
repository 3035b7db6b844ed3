/** Lag is asked for when a node is busy: its disk must not keep the answer back. */
import { expect, it } from 'vitest';
import { readGroups } from '../../../broker/observability/console/group-pages.ts';
import { startCluster } from '../scenarios/setup.ts';

const partitions = 100;
const widest = 77;
const limits = { timeoutMs: 3_000 };

/** Broker 2 leads all and reads slowly. Every partition has one record, the widest has two. */
async function slowReader() {
  const { world, cluster, client } = await startCluster(['controller', 'broker', 'broker'], 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 120_000);
  const assignment = Array.from({ length: partitions }, () => [2, 3]);
  const config = { 'min.insync.replicas': 1 };
  await run(client.admin.createTopic({ name: 't', assignment, config }));
  await run(client.groups.reset('g', { topic: 't', to: 'earliest' }));
  const write = async (): Promise<void> => {
    const numbers = [...assignment.keys(), widest];
    const records = numbers.map((partition) => ({ topic: 't', partition, value: 'v' }));
    await run(client.producer().sendBatch(records));
    for (const { disk } of cluster.brokers)
      disk.latency = ({ kind, path }) => (kind === 'read' && path.endsWith('.log') ? 400 : 0);
  };
  return { world, cluster, client, run, write };
}

it('a group is told in records for all partitions, and in bytes for those that lag most', async () => {
  const { client, run, write } = await slowReader();
  await write();
  const lags = (await run(client.groups.describe('g', limits))).partitions;
  expect(lags.filter(({ lagRecords }) => lagRecords === 1n)).toHaveLength(partitions - 1);
  expect(lags[widest]?.lagRecords).toBe(2n);
  expect(lags[widest]?.lagMs).toBeDefined();
  expect(lags[widest]?.lagBytes).toBeGreaterThan(0);
  expect(lags.at(-1)).toMatchObject({ lagBytes: undefined, lagMs: undefined });
});

it('the time in the line counts: a page of many groups is there in time', async () => {
  const { world, client, run, write } = await slowReader();
  for (let more = 1; more < 30; more++)
    await run(client.groups.reset(`g${more}`, { topic: 't', to: 'earliest' }));
  await write();
  const page = await run(readGroups(client, world.time.clock, new AbortController().signal));
  expect(page.groups).toHaveLength(30);
});

it('who waits for a second only is answered too', async () => {
  const { client, run, write } = await slowReader();
  await write();
  const described = await run(client.groups.describe('g', { timeoutMs: 1_000 }));
  expect(described.partitions[widest]?.lagRecords).toBe(2n);
});

it('a follower that was not measured is not said to lack no bytes', async () => {
  const { cluster, client, run, write } = await slowReader();
  cluster.node(3)?.kill();
  await write();
  const described = await run(client.admin.describeTopic('t', limits));
  const followers = described.partitions.map(({ progress }) => progress[1]);
  expect(followers[widest]?.lagBytes).toBeGreaterThan(0);
  expect(followers.at(-1)).toMatchObject({ storedEnd: 0n, lagBytes: undefined });
});
