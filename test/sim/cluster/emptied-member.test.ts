/** A compacted log is emptied to be copied anew: never that of a replica which an election would believe. */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { startCluster } from '../scenarios/setup.ts';

const records = 20;

/** A controller and two brokers, both with all records of a topic that the first one leads. */
async function written(config: Readonly<Record<string, string>>) {
  const { world, cluster, client } = await startCluster(['controller', 'broker', 'broker'], 2_000);
  const { time, network } = world;
  const { admin } = client;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
  const [controller, first, second] = cluster.nodes;
  if (!controller || !first || !second) throw new Error('there are three nodes');
  await run(admin.createTopic({ name: 't', assignment: [[first.id, second.id]], config }));
  const producer = client.producer({ acks: 'all' });
  for (let key = 0; key < records; key++)
    await run(producer.send({ topic: 't', key: `${key}`, value: 'v' }));
  const state = () => cluster.partitions()[0]?.state;
  const ends = () =>
    [first, second].flatMap((node) => [...node.replicas].map(({ log }) => log.endOffset));
  const until = async (isSo: () => boolean): Promise<void> => {
    for (let ms = 0; ms < 10_000 && !isSo(); ms++) await time.advance(1);
    expect(isSo()).toBe(true);
  };
  return { time, network, cluster, admin, run, until, controller, first, second, state, ends };
}

it('a suspect whose topic becomes compacted while it catches up keeps what it is let in for', async () => {
  const bed = await written({ flush: 'os', 'min.insync.replicas': '2' });
  const { time, network, cluster, admin, until, controller, first, second, state } = bed;
  await time.advance(15_000);
  second.losePower();
  await time.advance(3_000);
  network.cutBoth(first.id, second.id);
  second.start();
  await until(() => cluster.image.brokers.get(nodeId(second.id))?.state === 'active');
  expect(state()?.suspects).toEqual([second.id]);

  // It hears of a change of the partition only when it has been let in since.
  network.setDelay(controller.id, second.id, { latencyMs: 300, jitterMs: 0 });
  const before = state()?.partitionEpoch;
  const config = { 'cleanup.policy': 'compact', 'min.insync.replicas': '1' };
  admin.alterTopic('t', config).catch(() => undefined);
  await until(() => state()?.partitionEpoch !== before);
  network.healAll();
  await until(() => state()?.isr.length === 2);
  first.kill();
  await until(() => state()?.leader === second.id);
  expect(state()?.uncleanEpoch).toBeUndefined();
  first.start();
  await time.advance(5_000);
  expect(bed.ends()).toEqual([records, records]);
});

it('one that was elected uncleanly, and died before its disk knew, does not lead with nothing', async () => {
  const bed = await written({
    flush: 'os',
    'cleanup.policy': 'compact',
    'min.insync.replicas': '2',
  });
  const { time, admin, run, until, first, second, state, ends } = bed;
  await time.advance(15_000);
  for (const node of [first, second]) node.losePower();
  await time.advance(3_000);
  for (const node of [first, second]) node.start();
  await time.advance(3_000);
  await run(admin.alterTopic('t', { flush: 'ack' }));
  first.storage.flushMs = 2_000;
  await run(admin.elect({ topic: 't', partition: 0 }, { leader: first.id, unclean: true }));
  await until(() => state()?.isr.length === 2);
  first.losePower();
  first.storage.flushMs = 1;
  await until(() => state()?.leader === second.id);

  first.start();
  await until(() => ends()[0] === 0 || state()?.isr.length === 2);
  second.kill();
  await until(() => state()?.leader === first.id);
  second.start();
  await time.advance(5_000);
  expect(ends()).toEqual([records, records]);
});
