import { gzipSync } from 'node:zlib';
import { describe, expect, it, vi } from 'vitest';
import { BatchInspector } from '../../../../broker/storage/compression/batch-inspector.ts';
import { type Client, connect } from '../../../../client/index.ts';
import { layout } from '../../../../proto/records/batch-layout.ts';
import { compressionId } from '../../../../proto/records/compression-id.ts';
import { crc32c } from '../../../../proto/records/crc32c.ts';
import { sizeOfVarint, writeVarint } from '../../../../proto/records/varint.ts';
import { type Clock } from '../../../../proto/runtime/clock.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import {
  batchOpener,
  createRecordPageReader,
  parseRecordsQuery,
} from '../../../../tools/console/server/record-pages.ts';
import { startDevCluster } from '../../../../tools/testing/dev-cluster.ts';
import { batch } from '../../../broker/storage/batches.ts';
import { FakeCluster } from '../../../client/support/fake-cluster.ts';
import { liveHeapBytes } from '../../../support/live-heap.ts';

const opener = (clock: Clock) => batchOpener(new BatchInspector(clock), clock, 'anna');

function page(client: Client, query: string, clock = nodeClock, request = new AbortController()) {
  const parsed = parseRecordsQuery(new URLSearchParams(`topic=orders&${query}`));
  return createRecordPageReader(clock)(client, parsed, request.signal, opener(clock));
}

describe('console record pages', () => {
  it('flags a page as truncated only if more records follow', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1 });
    const producer = client.producer();
    for (const value of ['a', 'b', 'c']) await producer.send({ topic: 'orders', value });
    const newest = await page(client, 'from=latest&count=2');
    expect([newest.records.map(({ offset }) => offset), newest.isTruncated]).toEqual([
      ['1', '2'],
      false,
    ]);
    const oldest = await page(client, 'from=earliest&count=2');
    expect([oldest.records.map(({ offset }) => offset), oldest.isTruncated]).toEqual([
      ['0', '1'],
      true,
    ]);
  });

  it('limits the response size when records consist mostly of headers', {
    tags: 'slow',
  }, async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1 });
    const headers = Array.from({ length: 20 }, (_, at) => {
      return [`${at}${'n'.repeat(2_000)}`, Buffer.alloc(2_000, 'v')] as const;
    });
    const producer = client.producer();
    const record = { topic: 'orders', value: 'v', headers };
    await Promise.all(Array.from({ length: 40 }, () => producer.send(record)));
    const response = await page(client, 'from=earliest&count=40');
    expect(response.isTruncated).toBe(true);
    expect(JSON.stringify(response).length).toBeLessThan(600_000);
  });

  it('flags truncated values in both text and hex form', async () => {
    const cluster = new FakeCluster();
    cluster.createTopic('orders');
    const client = await cluster.connect();
    const producer = client.producer();
    for (const value of [Buffer.alloc(1_024), Buffer.alloc(1_500), Buffer.alloc(1_500, 'a')])
      await cluster.run(producer.send({ topic: 'orders', value }));
    const { records } = await cluster.run(page(client, 'from=earliest', cluster.clientClock));
    expect(records.map(({ value }) => [value?.form, value?.isTruncated])).toEqual([
      ['hex', false],
      ['hex', true],
      ['text', false],
    ]);
    await cluster.close();
  });

  it('fails with DEADLINE_EXCEEDED for a partition without a leader', async () => {
    const cluster = new FakeCluster();
    cluster.elect(cluster.createTopic('orders'), 0, undefined);
    const client = await cluster.connect();
    const response = cluster.run(page(client, '', cluster.clientClock));
    await expect(response).rejects.toThrow('reading orders/0 timed out after 5 s');
    await expect(response).rejects.toMatchObject({ code: 'DEADLINE_EXCEEDED' });
    await cluster.close();
  });

  it('stops reading when the request is aborted', async () => {
    const cluster = new FakeCluster();
    cluster.elect(cluster.createTopic('orders'), 0, undefined);
    const client = await cluster.connect();
    const request = new AbortController();
    cluster.clientClock.after(100, () => request.abort());
    const response = cluster.run(page(client, '', cluster.clientClock, request));
    await expect(response).rejects.toMatchObject({ code: 'CANCELLED' });
    await cluster.close();
  });

  it('reports the total header count when it shows only the first 20', async () => {
    const cluster = new FakeCluster();
    cluster.createTopic('orders');
    const client = await cluster.connect();
    const headers = Array.from({ length: 23 }, (_, at) => [`h${at}`, 'v'] as const);
    await cluster.run(client.producer().send({ topic: 'orders', value: 'v', headers }));
    const { records } = await cluster.run(page(client, 'from=earliest', cluster.clientClock));
    expect(records.map((record) => [record.headers.length, record.headerCount])).toEqual([
      [20, 23],
    ]);
    await cluster.close();
  });

  it('limits concurrent reads per partition without blocking other partitions', async () => {
    const cluster = new FakeCluster();
    const orders = cluster.createTopic('orders', 2);
    cluster.elect(orders, 0, undefined);
    const client = await cluster.connect();
    const readers = vi.spyOn(client, 'reader');
    const read = createRecordPageReader(cluster.clientClock);
    const readPartition = (partition: number) => {
      const parsed = parseRecordsQuery(new URLSearchParams(`topic=orders&partition=${partition}`));
      return read(client, parsed, new AbortController().signal, opener(cluster.clientClock));
    };
    const waiting = Promise.all(Array.from({ length: 20 }, () => readPartition(0)));
    await cluster.run(readPartition(1));
    expect(readers.mock.calls.map(([{ partition }]) => partition)).toEqual([0, 0, 1]);
    cluster.elect(orders, 0, 1);
    expect(await cluster.run(waiting)).toHaveLength(20);
    await cluster.close();
  });
});

/** An empty header takes two bytes in a record, but over a hundred once decoded. */
const count = 2_000_000;

/** A batch with one record that consists of `count` empty headers. */
function mostlyHeaders(): Buffer {
  const fieldsBefore = 5;
  const length = fieldsBefore + sizeOfVarint(count) + 2 * count;
  const record = Buffer.alloc(sizeOfVarint(length) + length);
  writeVarint(record, count, writeVarint(record, length, 0) + fieldsBefore);
  const packed = gzipSync(record);
  const bytes = batch({ baseOffset: 0, payload: packed.length });
  bytes.set(packed, layout.records);
  bytes.writeInt16BE(compressionId('gzip'), layout.attributes);
  bytes.writeUInt32BE(crc32c(bytes.subarray(layout.attributes)), layout.crc);
  return bytes;
}

describe('console record page memory', () => {
  it('does not decode headers beyond those that it shows', { tags: 'slow' }, async () => {
    const cluster = new FakeCluster();
    cluster.createTopic('orders').partitions[0]?.append(mostlyHeaders());
    const client = await cluster.connect();
    const parsed = parseRecordsQuery(new URLSearchParams('topic=orders'));
    const before = liveHeapBytes();
    const pending = createRecordPageReader(cluster.clientClock)(
      client,
      parsed,
      new AbortController().signal,
      opener(cluster.clientClock),
    );
    const { records } = await cluster.run(pending);
    // Include garbage, because peak usage is what matters.
    expect((process.memoryUsage().heapUsed - before) / count).toBeLessThan(30);
    expect(records.map((record) => [record.headers.length, record.headerCount])).toEqual([
      [20, count],
    ]);
    await cluster.close();
  });
});

describe('console record search', () => {
  it('stops at its byte limit and reports where to continue', async () => {
    const cluster = new FakeCluster();
    cluster.createTopic('orders');
    const client = await cluster.connect();
    for (let count = 0; count < 10; count++)
      await cluster.run(
        client.producer().send({ topic: 'orders', value: Buffer.alloc(512 * 1024) }),
      );
    const response = await cluster.run(page(client, 'from=0&search=pin', cluster.clientClock));
    expect(response).toMatchObject({ records: [], isTruncated: true, next: '8' });
    await cluster.close();
  });
});
