/**
 * Writes each record to a database exactly once, despite redelivery, by saving the partition's
 * offset in the same transaction as the result. Here, service instances crash right after a
 * transaction, and the next instance takes over.
 *
 * With `concurrency`, handlers finish in any order, so store a row per record instead of an offset.
 */
import { connect, type ReadRecord } from 'highwater';
import { startCluster } from 'highwater/testing';

const count = 200;
const crashAfterRecords = 60;

await using cluster = await startCluster({ nodes: 3 });
await using hw = await connect({ brokers: cluster.brokers });
await hw.admin.createTopic({ name: 'orders', partitions: 2 });
const orders = Array.from({ length: count }, (_, id) => ({ topic: 'orders', value: String(id) }));
await hw.producer().sendBatch(orders);

/** The database: two tables. */
const positions = new Map<string, bigint>();
const bills: string[] = [];

let instances = 0;
let again = 0;
while (bills.length < count) {
  instances++;
  await serve().catch((error: Error) => console.log(`instance ${instances}: ${error.message}`));
}
console.log(`${new Set(bills).size} orders, ${bills.length} bills; ${again} were handed out again`);

/** One instance of the service, until it dies or everything is billed. */
async function serve(): Promise<void> {
  let handled = 0;
  await using consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  await consumer.run((record) => {
    if (!bill(record)) again++;
    if (bills.length === count) void consumer.close();
    else if (++handled === crashAfterRecords) throw new Error('crashed after its transaction');
  });
}

/**
 * Simulates one transaction, and returns false if the record was already processed. In SQL:
 * `UPDATE positions SET next = $offset + 1 WHERE topic = $topic AND partition = $partition AND next <= $offset`,
 * followed by `INSERT INTO bills …` if a row was updated.
 */
function bill(record: ReadRecord): boolean {
  const place = `${record.topic}/${record.partition}`;
  if (record.offset < (positions.get(place) ?? 0n)) return false;
  positions.set(place, record.offset + 1n);
  bills.push(record.text());
  return true;
}
