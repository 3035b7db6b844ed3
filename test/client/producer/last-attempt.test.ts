/** Goal: what a record is told that was refused until its deadline does not depend on when the last pause ended. */
import { afterEach, expect, it } from 'vitest';
import type { ProducerOptions } from '../../../client/index.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

const record = { topic: 'orders', value: 'v' };

/** A producer whose leader refuses from now on, and is so far away that an attempt is often under way. */
async function refused(options: ProducerOptions) {
  cluster = new FakeCluster();
  const [partition] = cluster.createTopic('orders').partitions;
  const producer = (await cluster.connect()).producer(options);
  await cluster.run(producer.send(record));
  partition?.produceErrors.push(
    ...Array.from({ length: 1_000 }, () => 'NOT_ENOUGH_REPLICAS' as const),
  );
  cluster.latencyMs = 100;
  return producer;
}

// Deadlines are looked at every 250 ms: the first ends at such a look, the second just after one.
it.each([2_000, 2_010])(
  'a record that was refused for all of its %i ms is not written, and is told so',
  async (deliveryTimeoutMs) => {
    const producer = await refused({ deliveryTimeoutMs });
    const outcomes: string[] = [];
    for (let count = 0; count < 50; count++)
      outcomes.push((await cluster.run(rejection(producer.send(record)), 2_600)).outcome);
    expect(outcomes.filter((outcome) => outcome !== 'not-written')).toEqual([]);
  },
);

it('a last attempt that is not answered is not waited for long, and may be written', async () => {
  const onRetry = () => cluster.hang(1);
  const producer = await refused({ deliveryTimeoutMs: 2_000, silenceMs: 60_000, onRetry });
  expect(await cluster.run(rejection(producer.send(record)), 2_600)).toMatchObject({
    outcome: 'maybe-written',
    facts: { attempts: '2', lastCode: 'NOT_ENOUGH_REPLICAS' },
  });
});
