/** Brokers that clients reach and the controller does not: they tell of a topic as it was before it grew. */
import { expect, it } from 'vitest';
import { type Client, openClient } from '../../../client/client.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { valuesOf } from '../../client/support/records.ts';
import { startCluster } from '../scenarios/setup.ts';

const keyed = { topic: 't', key: 'kk', value: 'a' };

async function withTopic() {
  const roles = ['controller', 'broker', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
  await run(client.admin.createTopic({ name: 't', assignment: [[5]] }));
  const cutOff = (ids: readonly number[], sinceMs = 5_000): Promise<void> => {
    for (const id of ids) world.network.cutBoth(nodeId(1), nodeId(id));
    return world.time.advance(sinceMs);
  };
  /** Resolves to where the key belongs from then on. */
  const grow = async (): Promise<number> => {
    await run(client.admin.addPartitions('t', 4));
    const partition = await run(partitionBy(client));
    expect(partition).not.toBe(0);
    return partition;
  };
  /** Each draws where it begins. */
  const open = (brokers = cluster.addresses): Promise<Client>[] =>
    Array.from({ length: 8 }, (_, at) => openClient(cluster.clientRuntime(`c${at}`), { brokers }));
  return { time: world.time, cluster, admin: client.admin, run, cutOff, grow, open };
}

async function partitionBy(client: Client): Promise<number> {
  return (await client.producer().send(keyed)).partition;
}

it.each([
  ['all brokers', undefined],
  ['one of them alone', ['host-2:9092']],
])('a new client that is given %s places a key as the others do', async (_, brokers) => {
  const { run, cutOff, grow, open } = await withTopic();
  await cutOff([2, 3, 4]);
  const partition = await grow();
  const placed = await run(Promise.all(open(brokers).map((one) => one.then(partitionBy))));
  expect(new Set(placed)).toEqual(new Set([partition]));
});

it('a new client searches as well where nobody knew anything at first', async () => {
  const { time, cluster, run, cutOff, grow, open } = await withTopic();
  await cutOff([2, 3]);
  const partition = await grow();
  cluster.node(2)?.kill();
  cluster.node(2)?.start();
  cluster.node(3)?.pause();
  const opening = open(['host-2:9092', 'host-3:9092']);
  await time.advance(2_500);
  cluster.node(3)?.resume();
  const placed = await run(Promise.all(opening.map((one) => one.then(partitionBy))));
  expect(new Set(placed)).toEqual(new Set([partition]));
});

it('a client that has left one of them for another does not stay there', async () => {
  const { time, run, cutOff, grow, open } = await withTopic();
  const clients = await run(Promise.all(open()));
  await cutOff([2, 3, 4]);
  const partition = await grow();
  await time.advance(15_000);
  expect(new Set(await run(Promise.all(clients.map(partitionBy))))).toEqual(new Set([partition]));
});

it('a reader is not told that a replica is missing which its broker has not heard of', async () => {
  const { time, admin, run, cutOff, open } = await withTopic();
  const clients = await run(Promise.all(open(['host-2:9092']).slice(0, 1)));
  await run(Promise.all(clients.map(partitionBy)));
  await cutOff([2], 0);
  await run(admin.reassign({ topic: 't', partition: 0 }, [5, 4]));
  await time.advance(500);
  const read = (one: Client) => valuesOf(one.reader({ topic: 't', readFrom: 4, follow: false }));
  expect(await run(Promise.all(clients.map(read)))).toEqual([['a']]);
});

it('where no broker knows better, a new client goes by what they tell', async () => {
  const { cluster, run, open, time } = await withTopic();
  cluster.node(1)?.kill();
  cluster.node(2)?.kill();
  cluster.node(3)?.pause();
  await time.advance(5_000);
  for (const { admin } of await run(Promise.all(open())))
    expect(await run(admin.listTopics({ asTold: true }))).toMatchObject([{ name: 't' }]);
});
