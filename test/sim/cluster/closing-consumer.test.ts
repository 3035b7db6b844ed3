/** The time of `close()` runs out, for the coordinator or for a handler. */
import { expect, it } from 'vitest';
import type { ConsumerEvent } from '../../../client/consumer/consumer-options.ts';
import { startCluster } from '../scenarios/setup.ts';

/** A run that has handled the record `a`, committed nothing of it, and has `b` with that handler. */
async function running(last: () => Promise<void>, closeTimeoutMs = 5_000) {
  const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  for (const value of 'ab') await run(client.producer().send({ topic: 't', value }));
  const events: ConsumerEvent[] = [];
  const consumer = client.consumer({
    ...{ group: 'g', topics: ['t'], from: 'earliest', autoCommitIntervalMs: 60_000 },
    closeTimeoutMs,
    onEvent: (event) => void events.push(event),
  });
  let begun = 0;
  void consumer.run(() => (++begun === 2 ? last() : undefined));
  await world.time.runUntil(() => begun === 2, 30_000);
  const failures = () => events.filter(({ kind }) => kind === 'commit-failed');
  return { cluster, client, run, consumer, failures };
}

it('a last commit that nobody has answered is told as failed', async () => {
  const { cluster, run, consumer, failures } = await running(() => Promise.resolve());
  cluster.node(2)?.kill();
  await run(consumer.close());
  expect(failures()).toMatchObject([{ error: { code: 'CLOSED', outcome: 'maybe-written' } }]);
});

it.each([5_000, 200])(
  'what is handled is committed in %i ms although another handler does not end',
  async (ms) => {
    const { client, run, consumer, failures } = await running(
      () => new Promise(() => undefined),
      ms,
    );
    await run(consumer.close());
    expect((await run(client.groups.describe('g'))).partitions).toMatchObject([{ committed: 1n }]);
    expect(failures()).toEqual([]);
  },
);
