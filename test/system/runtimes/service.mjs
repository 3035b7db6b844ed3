/**
 * Uses each feature of the client over mutual TLS, and prints what happened. It must then exit by itself.
 * Arguments: the folder of the certificates, and the brokers. Without brokers it starts a test cluster.
 */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { codecs, connect, defineTopic, HighwaterError } from 'highwater-client';

const [folder, ...given] = process.argv.slice(2);
const read = (name) => readFileSync(`${folder}/${name}`);
const settings = {
  'tls-cert': `${folder}/node.pem`,
  'tls-key': `${folder}/node.key`,
  'tls-ca': `${folder}/authority.pem`,
};
const testing = given.length === 0 ? await import('highwater/testing') : undefined;
const cluster = await testing?.startCluster({ settings });
const brokers = cluster?.brokers ?? given;
const tls = { ca: read('authority.pem'), cert: read('node.pem'), key: read('node.key') };
const hw = await connect({ brokers, tls, logger: false });
const producer = hw.producer();

async function createTopic(name) {
  await hw.admin.createTopic({ name, partitions: 1 });
  return name;
}

async function readAll(topic) {
  const values = [];
  for await (const { value } of hw.reader({ topic, to: 'latest' })) values.push(value);
  return values;
}

for (const [name, wrong] of Object.entries({
  authority: { ...tls, ca: read('foreign-authority.pem') },
  'server name': { ...tls, servername: 'elsewhere.example.org' },
  certificate: { ca: tls.ca },
})) {
  const error = await connect({ brokers, tls: wrong, connectTimeoutMs: 500 }).catch((e) => e);
  console.log(`wrong ${name}: ${error instanceof HighwaterError ? 'refused' : 'accepted'}`);
}

for (const compression of ['gzip', 'snappy', 'lz4', 'zstd']) {
  const topic = defineTopic({ name: await createTopic(compression), value: codecs.json() });
  await hw.producer({ compression }).send({ topic, value: Array(500).fill('pen') });
  console.log(`${compression}: ${(await readAll(topic))[0].length}`);
}

// Several times the windows of HTTP/2, in both directions.
const bulk = await createTopic('bulk');
const values = Array.from({ length: 2_000 }, () => randomBytes(10_000));
await Promise.all(values.map((value) => producer.send({ topic: bulk, value })));
console.log(`bulk: ${Buffer.concat(await readAll(bulk)).equals(Buffer.concat(values))}`);

const orders = await createTopic('orders');
await producer.transaction((tx) => tx.send({ topic: orders, value: 'book' }));
await producer
  .transaction(async (tx) => {
    await tx.send({ topic: orders, value: 'lamp' });
    throw new Error('out of stock');
  })
  .catch(() => undefined);
await producer.transaction((tx) => tx.send({ topic: orders, value: 'chair' }));
const billed = [];
for await (const record of hw.consumer({ group: 'billing', topics: [orders], from: 'earliest' }))
  if (billed.push(record.text()) === 2) break;
console.log(`transactions: ${billed.join()}`);

const jobs = await createTopic('jobs');
await hw.admin.createQueue({ name: 'reports', topics: [jobs], retry: { initialDelayMs: 10 } });
await hw.schedule('report', {
  cron: '* * * * * *',
  timeZone: 'Asia/Tokyo',
  topic: jobs,
  value: 'report',
});
const job = await new Promise((resolve) => {
  void hw.queue('reports').run((each) => {
    if (each.attempt === 1) throw new Error('try again');
    resolve(each);
  });
});
console.log(`scheduled job: ${job.text()} on attempt ${job.attempt}`);

// The worker and the schedule are still running.
await hw.close();
await cluster?.close();
console.log('closed');
