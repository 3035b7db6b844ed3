import { gzipSync } from 'node:zlib';
import { expect, it } from 'vitest';
import {
  createRecordPageReader,
  parseRecordsQuery,
} from '../../../../broker/observability/console/record-pages.ts';
import { layout } from '../../../../proto/records/batch-layout.ts';
import { compressionId } from '../../../../proto/records/compression-id.ts';
import { crc32c } from '../../../../proto/records/crc32c.ts';
import { sizeOfVarint, writeVarint } from '../../../../proto/records/varint.ts';
import { FakeCluster } from '../../../client/support/fake-cluster.ts';
import { liveHeapBytes } from '../../../support/live-heap.ts';
import { batch } from '../../storage/batches.ts';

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

it('does not decode headers beyond those that it shows', async () => {
  const cluster = new FakeCluster();
  cluster.createTopic('orders').partitions[0]?.append(mostlyHeaders());
  const client = await cluster.connect();
  const parsed = parseRecordsQuery(new URLSearchParams('topic=orders'));
  const before = liveHeapBytes();
  const pending = createRecordPageReader(cluster.clientClock)(
    client,
    parsed,
    new AbortController().signal,
  );
  const { records } = await cluster.run(pending);
  // Include garbage, because peak usage is what matters.
  expect((process.memoryUsage().heapUsed - before) / count).toBeLessThan(30);
  expect(records.map((record) => [record.headers.length, record.headerCount])).toEqual([
    [20, count],
  ]);
  await cluster.close();
});
