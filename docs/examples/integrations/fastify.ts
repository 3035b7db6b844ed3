/** A Fastify service with a typed topic: a route writes orders, and a consumer bills them. */
import { EventEmitter, once } from 'node:events';
import Fastify, { type FastifyInstance } from 'fastify';
import { startCluster } from 'highwater/testing';
import { connect, defineTopic, HighwaterError } from 'highwater-client';
import { z } from 'zod';

const Order = z.object({ item: z.string(), count: z.int().positive() });
const orders = defineTopic({ name: 'orders', partitions: 3, key: z.string(), value: Order });
const billing = new EventEmitter();

async function ordersPlugin(app: FastifyInstance, { brokers }: { brokers: readonly string[] }) {
  const hw = await connect({ brokers, logger: app.log });
  // Runs after the last request. Closing waits for handlers and commits their records.
  app.addHook('onClose', () => hw.close());
  await hw.ensure([orders]);

  const producer = hw.producer();
  app.post<{ Params: { customer: string }; Body: z.input<typeof Order> }>(
    '/orders/:customer',
    async ({ params, body }, reply) => {
      try {
        const record = { topic: orders, key: params.customer, value: body };
        await producer.send(record, { signal: AbortSignal.timeout(2_000) });
      } catch (error) {
        if (!(error instanceof HighwaterError)) throw error;
        if (error.code === 'SCHEMA_MISMATCH') return reply.code(400).send({ error: error.message });
        return reply.code(503).send({ outcome: error.outcome });
      }
      return reply.code(202).send();
    },
  );

  // `run` lasts until the client closes, so it must not be awaited here.
  hw.consumer({ group: 'billing', topics: [orders], from: 'earliest' })
    .run(({ key, value }) => {
      billing.emit('bill', `billed ${key} for ${value.count} ${value.item}`);
    })
    .catch((error: unknown) => {
      app.log.fatal(error, 'billing stopped');
      process.exitCode = 1;
      return app.close();
    });
}

await using cluster = await startCluster({ nodes: 1 });
const app = Fastify({ logger: { level: 'error' } });
await app.register(ordersPlugin, { brokers: cluster.brokers });

const billed = once(billing, 'bill');
for (const count of [-1, 2]) {
  const response = await app.inject({
    method: 'POST',
    url: '/orders/ann',
    body: { item: 'pen', count },
  });
  console.log(`count ${count}: ${response.statusCode}`);
}
console.log((await billed)[0]);
await app.close();
