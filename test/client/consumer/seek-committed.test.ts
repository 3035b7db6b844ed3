/** What the group has after a seek behind which nothing is handled. */
import { afterEach, expect, it } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

const place = { topic: 'orders', partition: 0 };
const lastCommitted = () => cluster.commits.at(-1);

async function memberOfTen() {
  cluster = new FakeCluster(1);
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  await cluster.run(hw.producer().sendBatch(Array.from({ length: 10 }, () => place)));
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  await cluster.time.advance(1_000);
  return consumer;
}

it.each([
  ['to the record at hand leaves the finished ones to nobody else', 3n, 3],
  ['to a place that is not there commits the finished ones, and not the place', 1_000n, 3],
  ['back commits nothing that is to be handled again', 1n, undefined],
])('a seek %s', async (_, to, committed) => {
  const consumer = await memberOfTen();
  void consumer.run(({ offset }) => {
    if (offset < 3n) return;
    consumer.pause();
    consumer.seek({ ...place, offset: to });
  });
  await cluster.time.advance(10);
  await cluster.run(consumer.close());
  expect(lastCommitted()).toBe(committed);
});
