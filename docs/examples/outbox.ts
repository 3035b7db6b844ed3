/**
 * A transactional outbox: an order and its event are saved in one database transaction, and a relay
 * copies the events to a topic. So there is never an order without an event, or an event without an order.
 *
 * A relay that crashes after a send repeats it. Each event has an ID, by which consumers skip repeats.
 */

import { DatabaseSync } from 'node:sqlite';
import { startCluster } from 'highwater/testing';
import { connect, defineTopic } from 'highwater-client';
import { z } from 'zod';

const OrderEvent = z.object({ id: z.int(), item: z.string() });
const orderEvents = defineTopic({
  name: 'order-events',
  key: z.string(),
  value: OrderEvent,
});

await using cluster = await startCluster({ nodes: 3 });
await using hw = await connect({ brokers: cluster.brokers });
await hw.ensure([orderEvents]);
const producer = hw.producer();

using db = new DatabaseSync(':memory:');
// AUTOINCREMENT, because the ID of a deleted row must not be used again.
db.exec(`
  CREATE TABLE orders (customer TEXT, item TEXT, UNIQUE (customer, item));
  CREATE TABLE outbox (id INTEGER PRIMARY KEY AUTOINCREMENT, customer TEXT, item TEXT);
`);

function placeOrder(customer: string, item: string): void {
  // An event that the topic refuses would block all later ones.
  OrderEvent.shape.item.parse(item);
  db.exec('BEGIN');
  try {
    db.prepare('INSERT INTO outbox (customer, item) VALUES (?, ?)').run(customer, item);
    db.prepare('INSERT INTO orders VALUES (?, ?)').run(customer, item);
    db.exec('COMMIT');
  } catch (error) {
    db.exec('ROLLBACK');
    throw error;
  }
}

/** Empties the outbox. Call it in a loop in every instance, apart from the requests: it waits out an outage. */
async function relay(afterSend = () => {}): Promise<void> {
  // One relay at a time keeps the events in order. The guard stops one that has lost the lock.
  await using lock = await hw.lock('outbox-relay');
  await lock.fence(orderEvents.name);
  for (;;) {
    const rows = db.prepare('SELECT * FROM outbox ORDER BY id LIMIT 500').all() as {
      id: number;
      customer: string;
      item: string;
    }[];
    if (rows.length === 0) return;
    await producer.sendBatch(
      rows.map(({ id, customer, item }) => ({
        topic: orderEvents,
        key: customer,
        value: { id, item },
      })),
      { guard: lock },
    );
    afterSend();
    // Delete exactly these rows. In PostgreSQL, one with a lower ID may have been committed meanwhile.
    for (const { id } of rows) db.prepare('DELETE FROM outbox WHERE id = ?').run(id);
  }
}

placeOrder('ann', 'pen');
try {
  placeOrder('ann', 'pen');
} catch {
  console.log('the second pen was refused, and left no event');
}
await relay(() => {
  throw new Error('the relay crashed after its send');
}).catch((error: Error) => console.log(error.message));
placeOrder('ann', 'ink');
await relay();

const seen = new Set<number>();
for await (const { key, value } of hw.reader({ topic: orderEvents, follow: false })) {
  console.log(
    `event ${value.id}: ${seen.has(value.id) ? 'a repeat' : `${key} ordered ${value.item}`}`,
  );
  seen.add(value.id);
}
