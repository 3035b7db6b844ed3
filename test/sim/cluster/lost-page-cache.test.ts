/** What a power failure takes from the page cache is missed, whatever happens before the broker is known again. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { createCluster } from '../scenarios/setup.ts';

const records = 20;

/** A controller and two brokers with a topic whose records are in the page caches of both. */
async function written() {
  const { world, cluster } = createCluster(['controller', 'broker', 'broker']);
  for (const node of cluster.nodes) node.start();
  const write = async (): Promise<void> => {
    const brokers = cluster.addresses;
    const client = await openClient(cluster.clientRuntime('c'), {
      brokers,
      connectTimeoutMs: 20_000,
    });
    await world.sleep(1_000);
    const config = { flush: 'os', 'min.insync.replicas': '2' };
    await client.admin.createTopic({ name: 't', partitions: 1, replicationFactor: 2, config });
    const producer = client.producer({ acks: 'all' });
    for (let sent = 0; sent < records; sent++) await producer.send({ topic: 't', value: 'v' });
  };
  await world.time.complete(write(), 30_000);
  const nodeOf = (id = 0) => {
    const node = cluster.node(id);
    if (node === undefined) throw new Error(`no node ${id}`);
    return node;
  };
  const [place] = cluster.partitions();
  if (place === undefined) throw new Error('the topic is there');
  const { leader: leaderId, replicas } = place.state;
  const leader = nodeOf(leaderId);
  const other = nodeOf(replicas.find((id) => id !== leader.id));
  const ends = () =>
    [leader, other].map(({ id }) => cluster.replica(id, place.topic.topicId, 0)?.log.endOffset);
  return { world, cluster, controller: nodeOf(1), leader, other, ends };
}

it('a broker that was stopped in order since does not lead with what is left', async () => {
  const { world, controller, leader, other, ends } = await written();
  const { time, network } = world;
  other.losePower();
  await time.advance(3_000);
  leader.kill(); // What it had is in its page cache still.
  network.cut(other.id, controller.id);
  network.cut(controller.id, other.id);
  other.start();
  await time.advance(500);
  other.restart();
  await time.advance(3_000);
  network.healAll();
  await time.advance(10_000);
  leader.start();
  await time.advance(20_000);
  expect(ends()).toEqual([records, records]);
});

it('a broker whose topic was changed to flush=ack since does not lead with what is left', async () => {
  const { world, cluster, leader, other, ends } = await written();
  const { time } = world;
  other.losePower();
  await time.advance(3_000);
  const change = async (): Promise<void> => {
    const brokers = cluster.addresses;
    const client = await openClient(cluster.clientRuntime('d'), {
      brokers,
      connectTimeoutMs: 20_000,
    });
    await client.admin.alterTopic('t', { flush: 'ack' });
  };
  await time.complete(change(), 30_000);
  leader.kill();
  other.start();
  await time.advance(10_000);
  leader.start();
  await time.advance(20_000);
  expect(ends()).toEqual([records, records]);
});
