/** Fault injection in the in-process cluster of `highwater/testing`. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Client, connect, type Producer } from '../../../client/index.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import type { InProcessCluster } from '../../../tools/testing/in-process-cluster.ts';

const topic = 'orders';
const sent: string[] = [];
let cluster: InProcessCluster;
let hw: Client;
let producer: Producer;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 3, settings: { 'session-ms': '600' } });
  hw = await connect({ brokers: cluster.brokers });
  await hw.admin.createTopic({ name: topic, partitions: 1, replicationFactor: 3 });
  producer = hw.producer({ acks: 'all' });
});

afterAll(async () => {
  await hw.close();
  await cluster.close();
});

describe('test cluster fault injection', () => {
  it('a paused leader is replaced and rejoins the ISR when resumed', async () => {
    await send('before the pause');
    const paused = await leader();
    cluster.pause(paused);
    await send('while it is paused');
    expect(await leader()).not.toBe(paused);
    cluster.resume(paused);
    await waitForIsrSize(3);
    await expectAllSent();
  });

  it('an isolated leader is replaced and rejoins the ISR when healed', async () => {
    const isolated = await leader();
    cluster.isolate(isolated);
    await send('while it is isolated');
    expect(await leader()).not.toBe(isolated);
    cluster.heal(isolated);
    await waitForIsrSize(3);
    await expectAllSent();
  });

  it('ready() waits until a healed node is unfenced', async () => {
    const isFenced = async (): Promise<boolean> =>
      (await hw.admin.describeCluster()).brokers.some(({ state }) => state === 'fenced');
    cluster.isolate(3);
    while (!(await isFenced())) await new Promise((wait) => setTimeout(wait, 20));
    cluster.heal(3);
    await cluster.ready();
    expect(await isFenced()).toBe(false);
  });

  it('ready() does not wait for a node that is still isolated or still paused', async () => {
    await cluster.restart(3);
    cluster.isolate(3);
    cluster.pause(3);
    cluster.resume(3);
    await cluster.ready();
    await cluster.restart(3);
    cluster.pause(3);
    cluster.isolate(3);
    cluster.heal(3);
    await cluster.ready();
    cluster.resume(3);
    await cluster.ready();
    await waitForIsrSize(3);
  });

  it('a killed leader is replaced and rejoins the ISR when restarted', async () => {
    const killed = await leader();
    await cluster.kill(killed);
    await send('while it is dead');
    expect(() => cluster.pause(killed)).toThrow(/is not running/);
    await cluster.restart(killed);
    await waitForIsrSize(3);
    await expectAllSent();
  });

  it('slow() on a follower delays acks=all writes', async () => {
    const slow = ((await leader()) % 3) + 1;
    cluster.slow(slow, 150);
    const from = performance.now();
    await send('to a slow node');
    expect(performance.now() - from).toBeGreaterThanOrEqual(149);
    cluster.slow(slow, 0);
    await expectAllSent();
  });

  it('slow() and isolate() change the links of the network, until a restart', async () => {
    const link = () => cluster.network.route(1, 3).state;
    cluster.network.set({ from: 1, to: 3, delay: 1 });
    cluster.slow(3, 5);
    cluster.isolate(3);
    expect(link()).toMatchObject({ delayMs: 6, isCut: true });
    await cluster.restart(3);
    expect(link()).toMatchObject({ delayMs: 1, isCut: false });
  });

  it('an unknown node ID or a negative delay is rejected with its value', async () => {
    expect(() => cluster.isolate(4)).toThrow(/no node 4/);
    expect(() => cluster.slow(1, -1)).toThrow(/-1/);
    await expect(cluster.kill(0)).rejects.toThrow(/no node 0/);
  });

  it('a slowed node still rejects invalid tokens and accepts valid ones', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'highwater-tokens-'));
    const tokens = join(folder, 'tokens');
    await writeFile(tokens, 's3cret anna admin\n');
    await using guarded = await startDevCluster({
      nodes: 1,
      network: 'local',
      settings: { 'tokens-file': tokens },
    });
    const { brokers } = guarded;
    guarded.slow(1, 5);
    await expect(
      connect({ brokers, token: 'wrong', connectTimeoutMs: 1_000 }),
    ).rejects.toMatchObject({
      code: 'UNAUTHENTICATED',
    });
    await using anna = await connect({ brokers, token: 's3cret' });
    expect(await anna.groups.list()).toEqual([]);
    await rm(folder, { recursive: true });
  });
});

async function send(value: string): Promise<void> {
  await producer.send({ topic, value });
  sent.push(value);
}

/** Waits until the partition has a leader and returns it. */
async function leader(): Promise<number> {
  for (;;) {
    const { partitions } = await hw.admin.describeTopic(topic);
    const found = partitions[0]?.leader;
    if (found !== undefined) return found;
    await new Promise((next) => setTimeout(next, 20));
  }
}

async function waitForIsrSize(count: number): Promise<void> {
  for (;;) {
    const { partitions } = await hw.admin.describeTopic(topic);
    if (partitions[0]?.isr.length === count) return;
    await new Promise((next) => setTimeout(next, 20));
  }
}

/** Asserts that the log contains exactly the sent values, in order. */
async function expectAllSent(): Promise<void> {
  const values: string[] = [];
  for await (const record of hw.reader({ topic, from: 'earliest', to: 'latest' }))
    values.push(record.text());
  expect(values).toEqual(sent);
}
