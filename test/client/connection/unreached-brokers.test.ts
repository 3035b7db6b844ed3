/** A client that has its metadata, and does not reach the broker that it needs. */
import { afterEach, beforeEach, expect, it } from 'vitest';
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
  const machine = { ...cluster.clientRuntime(), warn: (text: string) => void warned.push(text) };
  hw = await cluster.run(openClient(machine, { brokers: ['b1:9092'] }));
});
afterEach(async () => {
  await cluster.run(hw.close());
  await cluster.close();
});

const ofNode = (node: number): unknown =>
  expect.stringMatching(`^Node ${node} .* not reached it at b${node}:9092 for \\d+ s: `);

function follow(readFrom: 'leader' | number = 'leader'): void {
  const reader = hw.reader({ topic: 'orders', readFrom });
  void reader.batches().next();
}

it.each([
  ['does not answer', (node: number) => cluster.hang(node)],
  ['refuses connections', (node: number) => cluster.network.crash(`b${node}`, true)],
])('a reader is told once of a leader, and of a named node, that %s', async (_, cut) => {
  cut(2);
  follow();
  await cluster.time.advance(120_000);
  expect(warned).toEqual([ofNode(2)]);
  expect(hw.outage).toBeUndefined();
  cluster.elect(topic, 0, 1);
  cut(3);
  follow(3);
  await cluster.time.advance(120_000);
  expect(warned).toEqual([ofNode(2), ofNode(3)]);
});

it('a broker that has answered meanwhile is told of again', async () => {
  follow();
  for (const times of [1, 2]) {
    await cluster.time.advance(120_000);
    cluster.hang(2);
    await cluster.time.advance(120_000);
    cluster.unhang(2);
    expect(warned).toHaveLength(times);
  }
});

it('nothing is said of a short cut, of a broker that is fenced, or in an outage', async () => {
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

it('readers that are closed one after the other are no attempts', async () => {
  const readers = [1, 2, 3].map(() => hw.reader({ topic: 'orders' }));
  for (const reader of readers) void reader.batches().next();
  for (const reader of readers) {
    await cluster.time.advance(15_000);
    await reader.close();
  }
  expect(warned).toEqual([]);
});

it('two short cuts are not told as a long one where nothing was tried between them', async () => {
  for (let cuts = 0; cuts < 2; cuts++) {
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
