/** Worker process that produces to Kafka with `@platformatic/kafka`. */
import { Producer } from '@platformatic/kafka';
import { randomPayloads } from '../harness/payload.ts';
import { serveWorker } from '../harness/worker.ts';
import {
  emptyResponse,
  keepInFlight,
  type PeerProduce,
  type PeerRequest,
  type PeerResponse,
} from './peer-client.ts';

/** Payload per batched send. This size was the fastest for this client. */
const batchBytes = 250_000;

async function produce(request: PeerProduce): Promise<PeerResponse> {
  const { servers, topic, partitions, valueBytes, count, form, inFlight } = request;
  const producer = new Producer({ clientId: 'bench', bootstrapBrokers: [...servers], retries: 5 });
  const values = randomPayloads(1_000, valueBytes);
  const each = form === 'send' ? 1 : Math.max(1, Math.floor(batchBytes / valueBytes));
  const sends = Math.ceil(count / each);
  const send = (index: number): Promise<unknown> => {
    const first = index * each;
    const messages = Array.from({ length: Math.min(each, count - first) }, (_, at) => ({
      topic,
      // One partition per send, so that each request carries a single large batch.
      partition: index % partitions,
      value: values[(first + at) % values.length] ?? Buffer.alloc(0),
    }));
    return producer.send({ messages, acks: -1 });
  };
  try {
    const startedAt = performance.now();
    await keepInFlight({ sends, inFlight }, send);
    return {
      ...emptyResponse,
      seconds: (performance.now() - startedAt) / 1000,
      acknowledged: count,
    };
  } finally {
    await producer.close();
  }
}

serveWorker((request: PeerRequest): Promise<PeerResponse> => {
  if (request.kind !== 'produce')
    throw new Error(`the Kafka worker does not support "${request.kind}" requests`);
  return produce(request);
});
