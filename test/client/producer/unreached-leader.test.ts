/** Records without a key, and leaders that the metadata names and this client does not reach. */
import { afterEach, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

/** Brokers 1, 2 and 3 lead the partitions in turns. */
async function writing(partitions: number) {
  cluster = new FakeCluster();
  cluster.createTopic('orders', partitions);
  const producer = (await cluster.connect()).producer({ deliveryTimeoutMs: 10_000 });
  /** One after the other, for a quarter of a minute. */
  const sendMany = async () => {
    const leaders = new Set<number>();
    let failed = 0;
    for (let count = 0; count < 60; count++) {
      await cluster.run(producer.send({ topic: 'orders' }), 11_000).then(
        ({ partition }) => leaders.add((partition % 3) + 1),
        () => failed++,
      );
      await cluster.time.advance(250);
    }
    return { leaders, failed };
  };
  await sendMany();
  return { producer, sendMany };
}

const faults = {
  'is silent': { begin: () => cluster.hang(2), end: () => cluster.unhang(2) },
  refuses: { begin: () => cluster.network.crash('b2', true), end: () => cluster.start(2) },
};

it.each([
  ['is silent', 2, [1]],
  ['is silent', 30, [1, 3]],
  ['refuses', 2, [1]],
  ['refuses', 30, [1, 3]],
] as const)(
  'one that %s is passed over until it is back, of %i partitions',
  async (fault, count, others) => {
    const { sendMany } = await writing(count);
    faults[fault].begin();
    expect((await sendMany()).failed).toBeLessThanOrEqual(1);
    expect(await sendMany()).toEqual({ leaders: new Set(others), failed: 0 });
    faults[fault].end();
    expect(await sendMany()).toEqual({ leaders: new Set([...others, 2]), failed: 0 });
  },
);

it('where none is reached, the records wait for all of them', async () => {
  const { producer } = await writing(3);
  for (const id of [1, 2, 3]) cluster.network.crash(`b${id}`, true);
  await cluster.time.advance(100);
  const value = Buffer.alloc(600_000);
  const sends = Array.from({ length: 20 }, () => producer.send({ topic: 'orders', value }));
  await cluster.time.advance(100);
  for (const id of [1, 2, 3]) cluster.start(id);
  const receipts = await cluster.run(Promise.all(sends), 9_000);
  expect(new Set(receipts.map(({ partition }) => partition))).toEqual(new Set([0, 1, 2]));
});

it.each([
  ['before', true],
  ['after', false],
])('is passed over in other topics, first written %s it was lost', async (_, isKnown) => {
  const { producer } = await writing(3);
  const topics = Array.from({ length: 30 }, (_, at) => cluster.createTopic(`t${at}`, 3).name);
  const sendAll = () => cluster.run(Promise.all(topics.map((topic) => producer.send({ topic }))));
  if (isKnown) await sendAll();
  faults.refuses.begin();
  await cluster.time.advance(1_000);
  expect(new Set((await sendAll()).map(({ partition }) => partition))).toEqual(new Set([0, 2]));
});

it.each([
  ['leader', 0],
  ['all', 1],
] as const)(
  'where the other has too few in sync, a record at %s goes to %i',
  async (acks, partition) => {
    cluster = new FakeCluster();
    for (const [at, one] of cluster.createTopic('orders', 2).partitions.entries())
      one.replicas = (at === 0 ? [1, 3] : [2, 1]).map(nodeId);
    cluster.fence(3);
    const producer = (await cluster.connect()).producer({ acks });
    await cluster.run(producer.send({ topic: 'orders' }));
    faults.refuses.begin();
    await cluster.time.advance(1_000);
    const sent = producer.send({ topic: 'orders' });
    await cluster.time.advance(1_000);
    faults.refuses.end();
    expect(await cluster.run(sent)).toMatchObject({ partition });
    const next = producer.send({ topic: 'orders' }, { acks: 'all' });
    expect(await cluster.run(next)).toMatchObject({ partition: 1 });
  },
);
