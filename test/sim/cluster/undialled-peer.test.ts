/** A broker that the others cannot dial: it follows them, and nobody could follow it. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { MemoryRpcNetwork } from '../../support/rpc/memory-rpc-network.ts';
import { World } from '../world.ts';
import { SimNode } from './sim-node.ts';

const brokers = [2, 3, 4];

/** A controller and three brokers with a topic of one partition; each node's settings may change. */
async function written() {
  const world = new World(1);
  world.network.setDefaultDelay({ latencyMs: 1, jitterMs: 0 });
  const rpc = new MemoryRpcNetwork({ latencyMs: () => 1 });
  const nodes = [1, ...brokers].map((id) => {
    const settings = new Map([
      ['roles', id === 1 ? 'controller' : 'broker'],
      ['quorum', '1@host-1:9093'],
      ['session-ms', '1000'],
      ['heartbeat-ms', '100'],
      ['election-ms', '300'],
    ]);
    const disk = { flushMs: 1, crashMode: 'prefix' } as const;
    const clock = { clockRate: 1, wallSkewMs: 0 };
    const node = new SimNode(world, rpc, { id, settings, ...disk, ...clock, rules: undefined });
    node.start();
    return { node, settings };
  });
  const clock = world.time.clockFor('c');
  const machine = {
    clock,
    random: world.random.fork('c'),
    connector: rpc.host('c', clock).connector,
  };
  const write = async () => {
    const addresses = brokers.map((id) => `host-${id}:9092`);
    const client = await openClient(machine, { brokers: addresses, connectTimeoutMs: 20_000 });
    await world.sleep(1_000);
    await client.admin.createTopic({ name: 't', partitions: 1, replicationFactor: 3 });
    const producer = client.producer({ acks: 'all' });
    await producer.send({ topic: 't', value: 'v' });
    return { client, producer };
  };
  let written: Awaited<ReturnType<typeof write>> | undefined;
  await world.time.complete(
    write().then((made) => {
      written = made;
    }),
    30_000,
  );
  const place = () => {
    const topics = nodes[0]?.node.running?.controller?.image.topics.values() ?? [];
    const [state] = [...topics].flatMap(({ partitions }) => [...partitions.values()]);
    if (state === undefined) throw new Error('the topic is there');
    return state;
  };
  const nodeOf = (id = 0) => {
    const found = nodes.find(({ node }) => node.id === id);
    if (found === undefined) throw new Error(`no node ${id}`);
    return found;
  };
  if (written === undefined) throw new Error('nothing was written');
  return { world, ...written, place, nodeOf };
}

/** The preferred leader came back with an address that nobody answers at; another one leads. */
async function undialled() {
  const { world, client, producer, place, nodeOf } = await written();
  const [preferred] = place().replicas;
  const { node, settings } = nodeOf(preferred);
  node.kill();
  await world.time.advance(2_000);
  settings.set('advertised-peer-listen', 'host-9:9093');
  node.start();
  await world.time.advance(60_000);
  const write = () => producer.send({ topic: 't', value: 'v' });
  return { world, client, preferred, place, nodeOf, write };
}

it('does not get its leaderships back, and the others go on', async () => {
  const { world, preferred, place, nodeOf, write } = await undialled();
  expect(place().isr).toContain(preferred);
  expect(place().leader).not.toBe(preferred);
  await world.time.complete(write(), 5_000);

  // A leader that stops finds the one that it can reach.
  const { leader } = place();
  nodeOf(leader).node.restart();
  await world.time.advance(10_000);
  expect([leader, preferred]).not.toContain(place().leader);
});

it('is not elected where another one is as good', async () => {
  const { world, preferred, place, nodeOf, write } = await undialled();
  const { leader } = place();
  nodeOf(leader).node.kill();
  await world.time.advance(10_000);
  expect([leader, preferred]).not.toContain(place().leader);
  await world.time.complete(write(), 5_000);
});

it('takes over what is to be nowhere else: nobody has to follow it there', async () => {
  const { world, client, preferred = 0, place, write } = await undialled();
  const moving = client.admin.reassign({ topic: 't', partition: 0 }, [preferred]);
  await world.time.complete(moving, 5_000);
  await world.time.advance(60_000);
  expect(place()).toMatchObject({ leader: preferred, replicas: [preferred] });
  await world.time.complete(write(), 5_000);
});
