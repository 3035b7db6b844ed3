import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { type Client, openClient } from '../../../client/client.ts';
import { FakeCluster, type FakeTopic } from '../support/fake-cluster.ts';

let cluster: FakeCluster;
let topic: FakeTopic;
let hw: Client;
let warned: string[];

beforeEach(async () => {
  cluster = new FakeCluster();
  topic = cluster.createTopic('orders');
  cluster.elect(topic, 0, 2);
  warned = [];
  const warn = (text: string, { code }: { code: string }): void => {
    if (code === 'HIGHWATER_BROKER_UNREACHABLE') warned.push(text);
  };
  const runtime = { ...cluster.clientRuntime(), warn };
  hw = await cluster.run(openClient(runtime, { brokers: ['b1:9092'] }));
});

afterEach(async () => {
  await cluster.run(hw.close());
  await cluster.close();
});

const warningFor = (node: number): unknown =>
  expect.stringMatching(`^Broker ${node} .* not reached it at b${node}:9092 for \\d+ s: `);

function follow(readFrom: 'leader' | number = 'leader'): void {
  const reader = hw.reader({ topic: 'orders', readFrom });
  void reader.batches().next();
}

describe('client warnings about unreachable brokers', () => {
  it.each([
    ['does not respond', (node: number) => cluster.hang(node)],
    ['refuses connections', (node: number) => cluster.network.crash(`b${node}`, true)],
  ])(
    'are emitted once per broker when a reader needs a broker that %s',
    { tags: 'slow' },
    async (_, disconnect) => {
      disconnect(2);
      follow();
      await cluster.time.advance(120_000);
      expect(warned).toEqual([warningFor(2)]);
      expect(hw.outage).toBeUndefined();
      cluster.elect(topic, 0, 1);
      disconnect(3);
      follow(3);
      await cluster.time.advance(120_000);
      expect(warned).toEqual([warningFor(2), warningFor(3)]);
    },
  );

  it('are repeated if a broker recovers and becomes unreachable again', async () => {
    follow();
    for (const times of [1, 2]) {
      await cluster.time.advance(120_000);
      cluster.hang(2);
      await cluster.time.advance(120_000);
      cluster.unhang(2);
      expect(warned).toHaveLength(times);
    }
  });

  it('are not emitted for a brief disconnect, a fenced broker or a total outage', async () => {
    follow();
    cluster.hang(2);
    await cluster.time.advance(8_000);
    cluster.unhang(2);
    await cluster.time.advance(60_000);
    cluster.fence(3);
    cluster.hang(3);
    follow(3);
    await cluster.time.advance(120_000);
    for (const node of [1, 2, 3]) cluster.network.crash(`b${node}`, true);
    await cluster.time.advance(120_000);
    expect(warned).toEqual([]);
  });

  it('do not count closing a reader as a failed connection attempt', async () => {
    const readers = [1, 2, 3].map(() => hw.reader({ topic: 'orders' }));
    for (const reader of readers) void reader.batches().next();
    for (const reader of readers) {
      await cluster.time.advance(15_000);
      await reader.close();
    }
    expect(warned).toEqual([]);
  });

  it('do not treat two brief disconnects with idle time between them as one outage', async () => {
    for (let outages = 0; outages < 2; outages++) {
      cluster.hang(2);
      const reader = hw.reader({ topic: 'orders', from: { offset: 0n } });
      void reader.batches().next();
      await cluster.time.advance(1_000);
      await reader.close();
      cluster.unhang(2);
      await cluster.time.advance(20_000);
    }
    expect(warned).toEqual([]);
  });
});
