/** A lost quorum has forgotten changes that bear on who holds the records of a partition. */
import { expect, it } from 'vitest';
import type { Acks } from '../../proto/model/acks.ts';
import type { SimNode } from '../sim/cluster/sim-node.ts';
import { recoverQuorumFrom } from '../sim/cluster/variants/lost-quorum.ts';
import { startCluster } from '../sim/scenarios/setup.ts';

/** One record is on these of the brokers 4 to 7. Controller 1 hears nothing from here on, and is all that `recover` leaves. */
async function placed(replicas: readonly number[], config: Record<string, string> = {}) {
  const roles = [
    ...Array<'controller'>(3).fill('controller'),
    ...Array<'broker'>(4).fill('broker'),
  ];
  const { world, cluster, client } = await startCluster(roles, 3_000);
  const { time } = world;
  const { admin } = client;
  const run = <Result>(work: Promise<Result>) => time.complete(work, 200_000);
  const node = (id: number) => cluster.node(id) as SimNode;
  const write = async (count: number, acks: Acks = 'all') => {
    const producer = client.producer({ acks });
    for (let sent = 0; sent < count; sent++) await run(producer.send({ topic: 't', value: 'v' }));
    await time.advance(6_000); // The watermarks are on the disks.
  };
  const kill = async (...ids: number[]) => {
    for (const id of ids) node(id).kill();
    await time.advance(2_000);
  };
  const start = async (...ids: number[]) => {
    for (const id of ids) node(id).start();
    await time.advance(4_000);
  };
  await run(admin.createTopic({ name: 't', assignment: [replicas], config }));
  await write(1);
  await kill(1);
  /** All brokers are down afterwards. */
  const recover = async () => {
    for (const broker of cluster.brokers) broker.kill();
    for (const id of [2, 3]) node(id).loseDisk();
    await run(recoverQuorumFrom(cluster, node(1)));
    await start(1);
  };
  const outcome = () => {
    const [place] = cluster.partitions();
    if (place === undefined) throw new Error('the topic is there');
    const { topic, state } = place;
    return {
      ends: replicas.map((id) => cluster.replica(id, topic.topicId, 0)?.log.endOffset),
      inSync: state.isr.length,
      isUnclean: state.uncleanEpoch !== undefined,
    };
  };
  return { time, admin, run, node, write, kill, start, recover, outcome };
}

it('who had left the in-sync set is not eligible when the first leader is lost', async () => {
  const { time, node, write, kill, start, recover, outcome } = await placed([4, 5, 6]);
  await kill(6);
  await write(2);
  await recover();
  await start(6);
  node(4).start();
  while (outcome().inSync === 0) await time.advance(1);
  // Elected this moment: nothing has been copied from it yet.
  await kill(4);
  await start(4, 5);
  expect(outcome()).toEqual({ ends: [3, 3, 3], inSync: 3, isUnclean: false });
});

it('a replica that was moved away does not stand in for one that has the records', async () => {
  const { time, admin, run, write, kill, start, recover, outcome } = await placed([4, 5, 6]);
  await run(admin.reassign({ topic: 't', partition: 0 }, [4, 5, 7]));
  await time.advance(3_000);
  await kill(5);
  await write(2);
  await recover();
  await start(5, 6, 7);
  await time.advance(5_000);
  await start(4);
  expect(outcome()).toEqual({ ends: [3, 3, 3], inSync: 3, isUnclean: false });
});

it('where all replicas were moved away, the loss is told', async () => {
  const { time, admin, run, start, recover, outcome } = await placed([4, 5]);
  await run(admin.reassign({ topic: 't', partition: 0 }, [6, 7]));
  await time.advance(5_000);
  await recover();
  await start(4, 5, 6, 7);
  expect(outcome()).toEqual({ ends: [0, 0], inSync: 2, isUnclean: true });
});

it('the holders of what was acknowledged at semi-sync are waited for, where its use is forgotten', async () => {
  const config = { 'min.insync.replicas': '3' };
  const { time, write, kill, start, recover, outcome } = await placed([4, 5, 6], config);
  await kill(6);
  await write(2, 'semi-sync');
  await recover();
  await start(6);
  await time.advance(5_000);
  await start(4, 5);
  expect(outcome()).toEqual({ ends: [3, 3, 3], inSync: 3, isUnclean: false });
});

it('a replica follows the leader, where the unclean election that it has missed is forgotten', async () => {
  const config = { 'min.insync.replicas': '1' };
  const { admin, run, write, kill, start, recover, outcome } = await placed([4, 5], config);
  await kill(5);
  await write(3);
  await kill(4);
  await start(5);
  await run(admin.elect({ topic: 't', partition: 0 }, { leader: 5, unclean: true }));
  await write(1);
  await recover();
  await start(4, 5);
  expect(outcome()).toMatchObject({ ends: [2, 2], inSync: 2 });
});

it('so does one that comes too late, where a lower minimum is forgotten', async () => {
  const { time, admin, run, write, kill, start, recover, outcome } = await placed([4, 5, 6]);
  await run(admin.alterTopic('t', { 'min.insync.replicas': '1' }));
  await kill(5, 6);
  await write(3);
  await recover();
  await start(5, 6);
  await time.advance(5_000);
  await start(4);
  expect(outcome()).toMatchObject({ ends: [1, 1, 1], inSync: 3 });
});

it('one that reports a moment after the others is not too late', async () => {
  const { time, admin, run, node, write, kill, start, recover, outcome } = await placed([4, 5, 6]);
  await run(admin.alterTopic('t', { 'min.insync.replicas': '1' }));
  await kill(5, 6);
  await write(3);
  await recover();
  for (const id of [5, 6]) node(id).start();
  await time.advance(500);
  await start(4);
  expect(outcome()).toEqual({ ends: [4, 4, 4], inSync: 3, isUnclean: false });
});
