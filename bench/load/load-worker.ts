/** Worker process that runs client workloads, one request at a time. */

import type { Client, connect as Connect, Producer } from '../../client/index.ts';
import { serveWorker } from '../harness/worker.ts';
import type { LoadOutcome, LoadRequest, LoadResponse, ProduceRequest } from './requests.ts';
import { ValueRing } from './values.ts';
import { consumeLoad, produceLoad, verifyReplica } from './workloads.ts';

/** Larger than any workload's in-flight limit. */
const maxBufferBytes = 256 * 1024 * 1024;

interface CachedProducer {
  readonly topic: string;
  readonly client: Client;
  readonly producer: Producer;
}

/**
 * Reuses the producer across requests for the same topic, so that a measured run keeps the
 * metadata, buffers and connections of its warm-up.
 */
class ProducerCache {
  #cached: CachedProducer | undefined;

  /** Returns the topic's producer. The first request for a topic sets its acks and batch size. */
  async of({ topic, brokers, acks, batchBytes }: ProduceRequest): Promise<Producer> {
    if (this.#cached?.topic === topic) return this.#cached.producer;
    await this.close();
    const client = await connectBuilt(brokers);
    const producer = client.producer({
      acks,
      maxBufferBytes,
      ...(batchBytes === undefined ? {} : { targetBatchBytes: batchBytes }),
    });
    this.#cached = { topic, client, producer };
    return producer;
  }

  async close(): Promise<void> {
    const cached = this.#cached;
    this.#cached = undefined;
    await cached?.producer.close();
    await cached?.client.close();
  }
}

type Package = { readonly connect: typeof Connect };

/** Connects with the compiled client in `dist/`, so that the shipped code is measured. */
async function connectBuilt(brokers: readonly string[]): Promise<Client> {
  const path = new URL('../../dist/client/index.js', import.meta.url).href;
  const { connect } = (await import(path)) as Package;
  return connect({ brokers });
}

const rings = new Map<number, ValueRing>();
const cached = new ProducerCache();

function ringOf(valueBytes: number): ValueRing {
  const ring = rings.get(valueBytes) ?? new ValueRing(valueBytes);
  rings.set(valueBytes, ring);
  return ring;
}

async function run(request: LoadRequest): Promise<LoadOutcome> {
  if (request.kind === 'produce')
    return produceLoad(await cached.of(request), request, ringOf(request.valueBytes));
  await cached.close();
  const client = await connectBuilt(request.brokers);
  try {
    switch (request.kind) {
      case 'consume':
        return await consumeLoad(client, request);
      case 'verify':
        return await verifyReplica(client, request);
    }
  } finally {
    await client.close();
  }
}

serveWorker(async (request: LoadRequest): Promise<LoadResponse> => {
  const { cpu, ...outcome } = await run(request);
  return { ...outcome, cpuSeconds: (cpu.user + cpu.system) / 1e6 };
});
