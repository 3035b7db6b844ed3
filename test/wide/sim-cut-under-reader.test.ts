/** An unclean election while a bounded read is under way, judged by real brokers. */
import { expect, it } from 'vitest';
import type { ReaderOptions } from '../../client/reader/reader-options.ts';
import { Session } from '../../client/session.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { connectClient, createCluster } from '../sim/scenarios/setup.ts';

/**
 * Five records are on both replicas, and five of a later epoch on one alone, which is lost once the read has
 * begun. Tells what was read, and the code that ended it.
 */
async function readOverCut(optionsOf: (survivor: number) => Partial<ReaderOptions>) {
  const { world, cluster } = createCluster(['controller', 'broker', 'broker']);
  const { time } = world;
  for (const node of cluster.nodes) node.start();
  const client = await time.complete(connectClient(cluster), 30_000);
  await time.advance(1_000);
  const config = { 'min.insync.replicas': 1 };
  const topic = { name: 't', partitions: 1, replicationFactor: 2, config };
  await time.complete(client.admin.createTopic(topic), 30_000);
  const producer = client.producer({ acks: 'all' });
  const writeFive = async (): Promise<void> => {
    for (let sent = 0; sent < 5; sent++)
      await time.complete(producer.send({ topic: 't', value: 'v' }), 30_000);
  };
  await writeFive();
  const leader = cluster.partitions().find((one) => one.topic.name === 't')?.state.leader;
  const survivor = cluster.brokers.find(({ id }) => id === leader);
  const lost = cluster.brokers.find(({ id }) => id !== leader);
  if (survivor === undefined || lost === undefined) throw new Error('there are two replicas');
  survivor.kill();
  await writeFive();

  const options = { topic: 't', follow: false, prefetchBytesMax: 1, session: new Session() };
  const records = client.reader({ ...options, ...optionsOf(survivor.id) })[Symbol.asyncIterator]();
  let asked = records.next();
  // It has been told where the log ends, and no record has come yet.
  await time.advance(3);
  lost.kill();
  survivor.start();
  await time.advance(2_000);
  const election = { leader: survivor.id, unclean: true };
  await time.complete(client.admin.elect({ topic: 't', partition: 0 }, election), 30_000);
  let count = 0;
  try {
    for (; (await time.complete(asked, 10_000)).done !== true; count++) asked = records.next();
    return { count };
  } catch (caught) {
    return { count, code: HighwaterError.from(caught).code };
  }
}

it('a read that ends below the cut has lost nothing', async () => {
  expect(await readOverCut(() => ({ to: { offset: 4n } }))).toEqual({ count: 4 });
});

it('a read from a named node does not wait for an end that was cut off', async () => {
  expect(await readOverCut((readFrom) => ({ readFrom }))).toMatchObject({ code: 'POSITION_LOST' });
});
