import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { type Cluster, startCluster } from '../../../tools/testing/index.ts';

let cluster: Cluster;
let hw: Client;
beforeAll(async () => {
  cluster = await startCluster();
  hw = await connect({ brokers: cluster.brokers });
});
afterEach(() => void vi.useRealTimers());
afterAll(async () => {
  await hw.close();
  await cluster.close();
});

describe('under fake timers', () => {
  it('every entry point fails at once and says why', async () => {
    const producer = hw.producer();
    vi.useFakeTimers();
    const calls: (() => unknown)[] = [
      () => startCluster(),
      () => cluster.restart(1),
      () => connect({ brokers: cluster.brokers }),
      () => producer.send({ topic: 't' }),
      () => producer.sendBatch([{ topic: 't' }]),
      () => hw.admin.createTopic({ name: 't' }),
      () => hw.consumer({ group: 'g', topics: ['t'] }),
      () => hw.lock('l'),
      () => hw.close(),
    ];
    for (const call of calls)
      await expect(async () => call()).rejects.toThrow(/fake timers.*useRealTimers/);
  });

  it('a fake date alone works, and sets the timestamps', async () => {
    const now = Date.UTC(2020, 0);
    vi.useFakeTimers({ toFake: ['Date'], now });
    await hw.admin.createTopic({ name: 't', partitions: 1 });
    await hw.producer().send({ topic: 't', value: 'v' });
    const consumer = hw.consumer({ group: 'g', topics: ['t'], from: 'earliest' });
    expect(await consumer[Symbol.asyncIterator]().next()).toMatchObject({
      value: { timestamp: now },
    });
  });
});
