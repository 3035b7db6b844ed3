/** Client memory stays bounded when the application or the broker stalls, and is freed on close. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { collect } from '../../support/live-heap.ts';
import { ProcessCluster } from '../../support/process-cluster.ts';

const MiB = 1024 * 1024;
const value = Buffer.alloc(1024, 'x');
/** Far more than any limit tested below. */
const storedBytes = 96 * MiB;
let cluster: ProcessCluster;
let hw: Client;

/** Heap and external memory in use after garbage collection. */
async function usedBytes(): Promise<number> {
  for (let round = 0; round < 3; round++) {
    collect();
    await new Promise((next) => setTimeout(next, 50));
  }
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

beforeAll(async () => {
  cluster = await ProcessCluster.start({ nodes: 1 });
  hw = await connect({ brokers: cluster.brokers });
  const topic = { partitions: 1, replicationFactor: 1 };
  const config = { 'min.insync.replicas': '1', flush: 'os' } as const;
  await hw.admin.createTopic({ name: 'stored', ...topic, config });
  await hw.admin.createTopic({ name: 'hung', ...topic, config });
  const writer = hw.producer({ acks: 'leader' }).writer();
  for (let bytes = 0; bytes < storedBytes; bytes += value.length)
    await writer.write({ topic: 'stored', value });
  await writer.flush();
}, 120_000);

afterAll(async () => {
  await hw.close();
  await cluster.stop();
});

describe('client memory', () => {
  it('a stalled reader buffers at most its prefetch limit plus one batch', async () => {
    const before = await usedBytes();
    const maxPrefetchBytes = 4 * MiB;
    const reader = hw.reader({ topic: 'stored', from: 'earliest', maxPrefetchBytes });
    const records = reader[Symbol.asyncIterator]();
    await records.next();
    await waitUntilStable(() => reader.bufferedBytes);
    expect(reader.bufferedBytes).toBeGreaterThan(MiB);
    expect(reader.bufferedBytes).toBeLessThanOrEqual(maxPrefetchBytes + MiB);
    expect((await usedBytes()) - before).toBeLessThan(24 * MiB);
    await reader.close();
  });

  it('a stalled consumer buffers at most its prefetch limit plus one batch', async () => {
    const before = await usedBytes();
    const maxPrefetchBytes = 4 * MiB;
    const options = {
      group: 'stuck',
      topics: ['stored'],
      from: 'earliest',
      maxPrefetchBytes,
    } as const;
    const consumer = hw.consumer(options);
    const records = consumer[Symbol.asyncIterator]();
    await records.next();
    await waitUntilStable(() => consumer.bufferedBytes);
    expect(consumer.bufferedBytes).toBeLessThanOrEqual(maxPrefetchBytes + MiB);
    expect((await usedBytes()) - before).toBeLessThan(24 * MiB);
    await consumer.close();
  });

  it('a producer blocks at its buffer limit while the broker hangs, then resumes', async () => {
    const maxBufferBytes = 8 * MiB;
    const writer = hw.producer({ acks: 'leader', maxBufferBytes }).writer();
    await writer.write({ topic: 'hung', value });
    await writer.flush();
    const before = await usedBytes();
    cluster.node(1).pause();
    let acceptedBytes = 0;
    const writeAll = async (): Promise<void> => {
      for (; acceptedBytes < storedBytes; acceptedBytes += value.length)
        await writer.write({ topic: 'hung', value });
    };
    const writing = writeAll();
    await waitUntilStable(() => acceptedBytes);
    expect(acceptedBytes).toBeGreaterThan(4 * MiB);
    expect(acceptedBytes).toBeLessThan(maxBufferBytes + MiB);
    expect((await usedBytes()) - before).toBeLessThan(40 * MiB);
    cluster.node(1).resume();
    await writing;
    const { written } = await writer.flush();
    expect(written).toBe(1 + acceptedBytes / value.length);
  });

  it('opening and closing 1,000 clients leaks no memory or handles', async () => {
    const open = async (count: number): Promise<void> => {
      for (let done = 0; done < count; done++) {
        const client = await connect({ brokers: cluster.brokers });
        if (done % 10 === 0) await client.producer().send({ topic: 'hung', value: 'x' });
        await client.close();
      }
    };
    await open(100);
    const before = await usedBytes();
    const resources = process.getActiveResourcesInfo().length;
    await open(900);
    expect((await usedBytes()) - before).toBeLessThan(12 * MiB);
    expect(process.getActiveResourcesInfo().length).toBeLessThan(resources + 20);
  }, 240_000);
});

/** Waits until `measure` has returned the same value for half a second. */
async function waitUntilStable(measure: () => number): Promise<void> {
  for (let same = 0, last = -1; same < 10;) {
    await new Promise((next) => setTimeout(next, 50));
    same = measure() === last ? same + 1 : 0;
    last = measure();
  }
}
