import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { type Client, connect } from '../../../../client/index.ts';
import { grpcLoadClient } from '../../../../tools/bench/load/grpc-client.ts';
import { kafkaLoadClient } from '../../../../tools/bench/load/kafka-client.ts';
import { LatencyHistogram } from '../../../../tools/bench/load/latency-histogram.ts';
import { readLoad } from '../../../../tools/bench/load/read-load.ts';
import { addTallies, tallyMismatch } from '../../../../tools/bench/load/records.ts';
import { LoadWriter, type WriterSpec } from '../../../../tools/bench/load/write-load.ts';
import { startDevCluster } from '../../../../tools/testing/dev-cluster.ts';
import type { InProcessCluster } from '../../../../tools/testing/in-process-cluster.ts';

let cluster: InProcessCluster;
let client: Client;
let topicCount = 0;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
  client = await connect({ brokers: cluster.brokers });
});
afterAll(async () => {
  await client.close();
  await cluster.close();
});

const records = { bytes: 100, content: 'json', isKeyed: true, tag: 7 } as const;
const fullSpeed = { kind: 'full-speed', count: 501, recordsPerSend: 20, sendsInFlight: 3 } as const;

describe.each([
  ['gRPC', () => grpcLoadClient(client)],
  ["Kafka's protocol", () => kafkaLoadClient({ brokers: cluster.brokers })],
])('a load over %s', (_, openClient) => {
  async function open(overrides: Partial<WriterSpec> = {}) {
    const topic = `load-${topicCount++}`;
    await client.admin.createTopic({ name: topic, partitions: 3, config: { flush: 'os' } });
    const producer = { acks: 'all', compression: 'gzip', batchBytes: 1_000 } as const;
    const spec = { topic, partitions: 3, producers: 2, records, ...producer, ...overrides };
    const writer = await LoadWriter.open(openClient(), spec);
    onTestFinished(() => writer.close());
    const read = (count: number, idleMs = 30_000) =>
      readLoad(openClient(), { topic, tag: records.tag, count, idleMs });
    return { topic, writer, read };
  }

  it('reads back exactly what it wrote, and ignores the other records of the topic', async () => {
    const { topic, writer, read } = await open();
    await client.producer().sendBatch([{ topic }, { topic, value: 'x'.repeat(100) }]);
    const { tally, timeline, error } = await writer.write(fullSpeed);
    expect([tally.records, error]).toEqual([501, undefined]);
    expect(timeline.reduce((sum, interval) => sum + interval.records, 0)).toBe(501);
    expect((await read(501)).tally).toEqual(tally);
  });

  it('times each record at a fixed rate on both ends, except those of the lead-in', {
    tags: 'slow',
  }, async () => {
    const { writer, read } = await open();
    const load = { kind: 'fixed-rate', count: 100, recordsPerSecond: 1_000, leadInMs: 0 } as const;
    const timed = await writer.write(load);
    const untimed = await writer.write({ ...load, leadInMs: 60_000 });
    const found = await read(200);
    expect(found.tally).toEqual(addTallies([timed.tally, untimed.tally]));
    const counts = [timed, untimed, found].map(({ latencies }) =>
      LatencyHistogram.merge([latencies]).counts.reduce((sum, count) => sum + count),
    );
    expect(counts).toEqual([100, 0, 100]);
  });

  it('notices missing records', async () => {
    const { writer, read } = await open();
    const { tally } = await writer.write(fullSpeed);
    const claimed = { ...tally, records: 502 };
    expect(tallyMismatch(claimed, (await read(502, 100)).tally)).toContain('502 records were');
  });

  it('stops at the first failed send, and reports why', { tags: 'slow' }, async () => {
    const { writer } = await open({ records: { ...records, content: 'random', bytes: 2_000_000 } });
    const { tally, error } = await writer.write({ ...fullSpeed, recordsPerSend: 1 });
    expect([tally.records, error]).toEqual([0, expect.stringMatching(/TOO_LARGE/)]);
  });
});
