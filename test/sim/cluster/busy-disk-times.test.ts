/** Where a time lies is read from the disk, for each partition: on a slow one that takes longer than one call may. */
import { expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import { startCluster } from '../scenarios/setup.ts';

const partitions = 150;
const since = { timestamp: 1 };
const from = { topic: 't', from: since };

/** Eight lookups at a time take 7.5 s for all. */
async function slowReader() {
  const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 120_000);
  await run(client.admin.createTopic({ name: 't', partitions }));
  const records = Array.from({ length: partitions }, (_, partition) => ({
    topic: 't',
    partition,
    value: 'v',
  }));
  await run(client.producer().sendBatch(records));
  for (const { disk } of cluster.brokers)
    disk.latency = ({ kind, path }) => (kind === 'read' && path.endsWith('.log') ? 400 : 0);
  return { world, client, run };
}

it('a group is reset to a time: what one call has found is not asked again', async () => {
  const { client, run } = await slowReader();
  const steps = await run(client.groups.reset('g', { topic: 't', to: since }));
  expect(steps.filter(({ to }) => to === 0n)).toHaveLength(partitions);
});

it('a question for one partition does not wait for all of one for many', async () => {
  const { world, client, run } = await slowReader();
  const wide = client.groups.reset('g', { topic: 't', to: since });
  await world.time.advance(100);
  const narrow = { topic: 't', partition: 0, to: since };
  expect(await run(client.groups.reset('h', narrow, { timeoutMs: 2_000 }))).toHaveLength(1);
  await run(wide);
});

it.each([
  ['a reader with an end', (client: Client) => client.reader({ ...from, follow: false })],
  ['a reader without one', (client: Client) => client.reader(from)],
])('%s asks again for what was refused', async (_, open) => {
  const { client, run } = await slowReader();
  const read = async () => {
    const seen = new Set<number>();
    for await (const { partition } of open(client))
      if (seen.add(partition).size === partitions) break;
    return seen.size;
  };
  expect(await run(read())).toBe(partitions);
});
