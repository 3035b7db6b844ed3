import { describe, expect, it } from 'vitest';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { startCluster } from './setup.ts';

const total = 10_000;

describe.each([
  ['evenly used keys', (at: number) => `key-${at % 50}`],
  ['one key on 20 % of the records', (at: number) => (at % 5 === 0 ? 'hot' : `key-${at % 49}`)],
])('byKey concurrency with %s', { tags: 'slow' }, (_, keyAt) => {
  it.each(['close', 'rebalance'])(
    'handles each record once and in key order across a %s',
    async (change) => {
      const {
        world: { time },
        client,
      } = await startCluster(['controller', 'broker'], 2_000);
      const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
      await run(client.admin.createTopic({ name: 't', partitions: 2 }));
      const records = Array.from({ length: total }, (_, at) => ({
        topic: 't',
        key: keyAt(at),
        value: String(at),
      }));
      await run(client.producer().sendBatch(records));
      const lastByKey = new Map<string, number>();
      const members = new Set<string>();
      let [handled, repeatedOrBackwards] = [0, 0];
      const join = () => {
        const consumer = client.consumer({ group: 'g', topics: ['t'], from: 'earliest' });
        void consumer.run(
          async (record) => {
            await sleep(time.clock, 5);
            const at = Number(record.text());
            if (at <= (lastByKey.get(keyAt(at)) ?? -1)) repeatedOrBackwards++;
            lastByKey.set(keyAt(at), at);
            members.add(consumer.memberId);
            handled++;
          },
          { concurrency: { byKey: 16 } },
        );
        return consumer;
      };

      const first = join();
      await time.runUntil(() => handled >= total / 2, 60_000);
      if (change === 'close') await run(first.close());
      const second = join();
      await time.runUntil(() => handled >= total, 60_000);
      await run(Promise.all([first.close(), second.close()]));

      expect({ handled, repeatedOrBackwards, members: members.size }).toEqual({
        handled: total,
        repeatedOrBackwards: 0,
        members: 2,
      });
      expect((await run(client.groups.describe('g'))).partitions).toMatchObject([
        { lagRecords: 0n },
        { lagRecords: 0n },
      ]);
    },
  );
});
