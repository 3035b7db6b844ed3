/** Runs loads with the public TypeScript client. Its producers share the client's connections. */

import type { Client } from '../../../client/client.ts';
import { loadCompression } from '../../../proto/records/compression/codecs.ts';
import { whenAborted } from '../../../proto/runtime/abort.ts';
import type { LoadClient, ReadSource } from './load-client.ts';

type OnValue = (value: Buffer | null) => void;

/** More than any load keeps in flight, so that the load and not the producer sets the limit. */
const maxBufferBytes = 256 * 1024 * 1024;
const deliveryTimeoutMs = 30_000;

export function grpcLoadClient(client: Client): LoadClient {
  return {
    async openProducer({ acks, compression, batchBytes }) {
      await loadCompression(compression);
      const limits = { maxBufferBytes, deliveryTimeoutMs, targetBatchBytes: batchBytes };
      const producer = client.producer({ acks, compression, ...limits });
      return {
        send: (records, options) =>
          records.length === 1 && records[0] !== undefined
            ? producer.send(records[0], options)
            : producer.sendBatch(records, options),
        close: () => producer.close({ timeoutMs: 1 }),
      };
    },
    read: (source, onValue, signal) =>
      source.group === undefined
        ? readBatches(client, source, onValue, signal)
        : consume(client, source.topic, source.group, onValue, signal),
  };
}

async function readBatches(
  client: Client,
  { topic, offsets, follow = true }: ReadSource,
  onValue: OnValue,
  signal: AbortSignal,
): Promise<void> {
  const starts = offsets
    ? Array.from(offsets, ([partition, at]) => ({ partition, from: { offset: BigInt(at) } }))
    : [{}];
  const read = async (start: (typeof starts)[number]): Promise<void> => {
    for await (const batch of client.reader({ topic, signal, follow, ...start }).batches())
      for (const cursor = batch.cursor(); cursor.next();) onValue(cursor.value());
  };
  await Promise.all(starts.map(read)).catch((caught: unknown) => {
    if (!signal.aborted) throw caught;
  });
}

async function consume(
  client: Client,
  topic: string,
  group: string,
  onValue: OnValue,
  signal: AbortSignal,
): Promise<void> {
  await using consumer = client.consumer({ group, topics: [topic], from: 'earliest' });
  const iterate = async (): Promise<void> => {
    for await (const { value } of consumer) onValue(value);
  };
  await Promise.race([iterate(), whenAborted(signal)]);
}
