/** A client lives on while the quorum forgets what had been done to its topic. */
import { expect, it } from 'vitest';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { startCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';
import { recoverQuorumFrom } from './variants/lost-quorum.ts';

/** Node 4 has the only partition, with one record. Controller 1 hears nothing from here on, and is all that `recover` leaves. */
async function writing() {
  const roles = ['controller', 'controller', 'controller', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 3_000);
  const { time } = world;
  const run = <Result>(work: Promise<Result>) => time.complete(work, 200_000);
  await run(client.admin.createTopic({ name: 't', assignment: [[4]] }));
  const producer = client.producer({ deliveryTimeoutMs: 5_000 });
  const send = (value: string, where: { key?: string } = {}) =>
    run(
      producer.send({ topic: 't', value, ...where }).then(
        ({ partition, offset }) => `${partition}@${offset}`,
        ({ code, outcome }: HighwaterError) => `${code} ${outcome}`,
      ),
    );
  await send('a');
  await time.advance(1_000);
  const [survivor, ...others] = cluster.nodes.slice(0, 3) as [SimNode, SimNode, SimNode];
  survivor.kill();
  await time.advance(2_000);
  const recover = async () => {
    for (const node of others) node.loseDisk();
    await run(recoverQuorumFrom(cluster, survivor));
    for (const node of [survivor, ...cluster.brokers]) node.start();
    await time.advance(10_000);
  };
  const read = async () => {
    const values: string[] = [];
    for await (const record of client.reader({ topic: 't', follow: false }))
      values.push(record.text());
    return values;
  };
  return {
    time,
    cluster,
    client,
    admin: client.admin,
    producer,
    run,
    send,
    recover,
    log: () => run(read()),
  };
}

it('keys go to the partitions that are left, where added ones are forgotten', async () => {
  const { admin, producer, run, send, recover, log } = await writing();
  await run(admin.addPartitions('t', 2));
  expect(await send('forgotten', { key: 'd' })).toBe('1@0');
  await recover();
  expect(await send('b', { key: 'd' })).toBe('0@1');
  expect(await run(producer.barrier({ acks: 'all' }))).toMatchObject([{ partition: 0 }]);
  expect(await log()).toEqual(['a', 'b']);
  await run(admin.addPartitions('t', 2));
  expect(await send('c', { key: 'd' })).toBe('1@0');
});

it('a reader of a forgotten partition is told: it would skip the first records of the next one', async () => {
  const { time, client, admin, run, send, recover } = await writing();
  await run(admin.addPartitions('t', 2));
  await send('forgotten', { key: 'd' });
  const records = client.reader({ topic: 't', partition: 1 })[Symbol.asyncIterator]();
  await run(records.next());
  const next = records.next().catch(({ code }: HighwaterError) => code);
  await recover();
  expect(await time.complete(next, 30_000)).toBe('UNKNOWN_PARTITION');
});

it('a consumer goes on without it', async () => {
  const { client, admin, run, send, recover } = await writing();
  await run(admin.addPartitions('t', 2));
  const consumer = client.consumer({ group: 'g', topics: ['t'], from: 'earliest' });
  const records = consumer[Symbol.asyncIterator]();
  await send('forgotten', { key: 'd' });
  await run(records.next().then(() => records.next()));
  const next = records.next();
  await recover();
  await send('b', { key: 'd' });
  expect(await run(next)).toMatchObject({ value: { partition: 0 } });
});

it('a record is not taken for an earlier one, where the deletion of its topic is forgotten', async () => {
  const { time, cluster, admin, run, send, recover, log } = await writing();
  cluster.brokers[0]?.kill();
  await time.advance(3_000);
  await run(admin.deleteTopic('t'));
  await time.advance(1_000);
  await recover();
  expect(await send('b')).toBe('0@1');
  expect(await log()).toEqual(['a', 'b']);
});
