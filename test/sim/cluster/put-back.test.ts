/** A cluster of one node whose backup is put back and recovered, under clients that go on. */
import { expect, it } from 'vitest';
import { startCluster } from '../scenarios/setup.ts';
import { copyStorage } from './machine-storage.ts';
import type { SimNode } from './sim-node.ts';
import { recoverQuorumFrom } from './variants/lost-quorum.ts';

/** The backup has two records of the five that a reader has read; four others are written after it is put back. */
async function putBack() {
  const { world, cluster, client } = await startCluster(['broker,controller'], 1_000);
  const run = <Result>(work: Promise<Result>) => world.time.complete(work, 60_000);
  const node = cluster.node(1) as SimNode;
  const producer = client.producer();
  const write = async (...values: string[]) => {
    for (const value of values) await run(producer.send({ topic: 't', value }));
  };
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  await write('a', 'b');
  node.kill();
  const backup = copyStorage(node);
  node.start();
  await write('c', 'd', 'e');
  for (const name of ['x', 'y', 'z']) await run(client.admin.createTopic({ name }));
  const reader = client.reader({ topic: 't', from: 'earliest' })[Symbol.asyncIterator]();
  for (let read = 0; read < 5; read++) await run(reader.next());
  node.loseDisk(backup);
  await run(recoverQuorumFrom(cluster, node));
  node.start();
  await world.time.advance(3_000);
  // Its first attempt goes into the connection to the machine that is gone, and may have been written.
  await expect(write('unsure')).rejects.toMatchObject({ outcome: 'maybe-written' });
  await write('f', 'g', 'h', 'i');
  return { run, client, reader };
}

it('a reader that was beyond the backup is told so', async () => {
  const { run, reader } = await putBack();
  await expect(run(reader.next())).rejects.toMatchObject({ code: 'POSITION_LOST' });
});

it('a client that knew later changes sees what is made from then on', async () => {
  const { run, client } = await putBack();
  await run(client.admin.createTopic({ name: 'new', partitions: 1 }));
  const receipt = await run(client.producer().send({ topic: 'new', value: 'v' }));
  expect(receipt.offset).toBe(0n);
});
