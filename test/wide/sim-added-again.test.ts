/** A lost quorum has forgotten that a partition was added, and an operator adds it again: same topic, same number. */
import { expect, it } from 'vitest';
import type { HighwaterError } from '../../proto/model/errors.ts';
import type { SimNode } from '../sim/cluster/sim-node.ts';
import { recoverQuorumFrom } from '../sim/cluster/variants/lost-quorum.ts';
import { startCluster } from '../sim/scenarios/setup.ts';

/** Partition 1 has two records, on nodes 4, 5 and 6. Controller 1 has not heard of it, and is all that `recover` leaves. */
async function added() {
  const roles = ['controller', 'controller', 'controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 3_000);
  const { time } = world;
  const run = <Result>(work: Promise<Result>) => time.complete(work, 200_000);
  const producer = client.producer();
  const write = async (values: readonly string[]) => {
    for (const value of values) await run(producer.send({ topic: 't', partition: 1, value }));
    await time.advance(3_000);
  };
  await run(client.admin.createTopic({ name: 't' }));
  // The topic of the groups is made here, and is not forgotten.
  const first = client.consumer({ group: 'other', topics: ['t'], from: 'earliest' });
  await run(producer.send({ topic: 't', value: 'a' }));
  await run(first[Symbol.asyncIterator]().next());
  await run(first.close());
  await time.advance(1_000);
  const [survivor, ...others] = cluster.nodes.slice(0, 3) as [SimNode, SimNode, SimNode];
  survivor.kill();
  await time.advance(2_000);
  await run(client.admin.addPartitions('t', 2));
  await write(['old 0', 'old 1']);
  const addAgain = async (thenStarted: readonly SimNode[] = []) => {
    for (const node of others) node.loseDisk();
    await run(recoverQuorumFrom(cluster, survivor));
    survivor.start();
    await time.advance(5_000);
    await run(client.admin.addPartitions('t', 2));
    for (const node of thenStarted) node.start();
    await write(['new 0', 'new 1', 'new 2']);
  };
  return { time, cluster, client, run, addAgain };
}

it('a broker that was down meanwhile does not take the forgotten log for the beginning of the new one', async () => {
  const { time, cluster, client, run, addAgain } = await added();
  const away = cluster.nodes[5] as SimNode;
  away.kill();
  await addAgain();
  away.start();
  await time.advance(10_000);
  const read = async () => {
    const values: string[] = [];
    for await (const record of client.reader({
      topic: 't',
      partition: 1,
      readFrom: 6,
      follow: false,
    }))
      values.push(record.text());
    return values;
  };
  expect(await run(read())).toEqual(['new 0', 'new 1', 'new 2']);
});

it('a group that had committed in the forgotten one is told, and skips nothing of the new one', async () => {
  const { client, run, addAgain } = await added();
  const join = () => client.consumer({ group: 'g', topics: ['t'], from: 'earliest' });
  const before = join();
  const readAll = async () => {
    let count = 0;
    for await (const _ of before) if (++count === 3) break;
    await before.commit();
    await before.close();
  };
  await run(readAll());
  await addAgain();
  const after = join();
  const next = async () => {
    for await (const record of after) if (record.partition === 1) return record.text();
    return undefined;
  };
  expect(await run(next().catch(({ code }: HighwaterError) => code))).toBe('POSITION_LOST');
  expect(await run(next())).toBe('new 0');
});

it('a member reads it, whose coordinator was away for as long as it was forgotten', async () => {
  const { time, cluster, client, run, addAgain } = await added();
  const consumer = client.consumer({ group: 'g', topics: ['t'], from: 'earliest' });
  const next = async () => {
    for await (const record of consumer) if (record.text().startsWith('new')) return record.text();
    return undefined;
  };
  const first = next().catch(({ code }: HighwaterError) => code);
  await time.advance(2_000);
  const away = cluster.brokers.slice(1);
  for (const node of away) node.kill();
  await addAgain(away);
  expect(await time.complete(first, 20_000)).toBe('POSITION_LOST');
  expect(await run(next())).toBe('new 0');
});
