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

it('commit() commits the place, ahead or back', async () => {
  const consumer = await memberOfTen();
  for (const offset of [7, 0]) {
    consumer.seek({ ...place, offset: BigInt(offset) });
    await cluster.run(consumer.commit());
    expect(lastCommitted()).toBe(offset);
  }
});

it('a run that has paused before a record does not leave those before it to the next member', async () => {
  const consumer = await memberOfTen();
  void consumer.run(({ offset }) => {
    if (offset < 3n) return;
    consumer.pause();
    consumer.seek({ ...place, offset });
  });
  await cluster.time.advance(10);
  await cluster.run(consumer.close());
  expect(lastCommitted()).toBe(3);
});

it('a place behind a handler that is at work is committed once that has ended', async () => {
  const consumer = await memberOfTen();
  let end = (): void => undefined;
  const held = new Promise<void>((resolve) => {
    end = resolve;
  });
  void consumer.run(() => held);
  await cluster.time.advance(1_000);
  consumer.seek({ ...place, offset: 10n });
  await cluster.time.advance(10_000);
  expect(lastCommitted()).toBeUndefined();
  end();
  await cluster.time.advance(10_000);
  expect(lastCommitted()).toBe(10);
});
