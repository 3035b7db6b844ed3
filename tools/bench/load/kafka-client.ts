/** Runs loads over Kafka's protocol. Every producer and reader has connections of its own. */
import { HighwaterError } from '../../../proto/model/errors.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import { RecordCursor } from '../../../proto/records/record-cursor.ts';
import { BatchProducer } from '../../lib/kafka-client/batch-producer.ts';
import { readBatches } from '../../lib/kafka-client/batch-reader.ts';
import { KafkaClient, type KafkaClientOptions } from '../../lib/kafka-client/kafka-client.ts';
import type { LoadClient } from './load-client.ts';

export function kafkaLoadClient(options: KafkaClientOptions): LoadClient {
  return {
    async openProducer({ acks, ...spec }) {
      const client = new KafkaClient(options);
      const producer = await BatchProducer.open(client, { ...spec, acks: acks === 'all' ? -1 : 1 });
      return {
        send: (records) => producer.send(records),
        close: () => Promise.resolve(client.close()),
      };
    },
    async read({ topic, offsets }, onValue, signal) {
      using client = new KafkaClient(options);
      // Closing ends the fetches that are waiting for records.
      signal.addEventListener('abort', () => client.close());
      try {
        const all = (await client.leadersOf(topic)).map((_, partition) => [partition, 0] as const);
        await readBatches(client, {
          topic,
          positions: new Map(offsets ?? all),
          signal,
          onBatch(bytes, header) {
            const cursor = openBatch(bytes, header);
            if (!(cursor instanceof RecordCursor))
              throw new HighwaterError(cursor.code, cursor.reason);
            while (cursor.next()) onValue(cursor.value());
          },
        });
      } catch (caught) {
        if (!signal.aborted) throw caught;
      }
    },
  };
}
