const { startCluster } = require('highwater-testing');
const { Kafka, logLevel } = require('kafkajs');

let cluster;
beforeAll(async () => {
  cluster = await startCluster({ nodes: 1, topics: ['orders'] });
});
beforeEach(() => cluster.reset());
afterAll(() => cluster.close());

test.each([
  { idempotent: false, copies: 2 },
  { idempotent: true, copies: 1 },
])(
  'a lost response leaves $copies with idempotent: $idempotent',
  async ({ idempotent, copies }) => {
    const kafka = new Kafka({ brokers: cluster.brokers, logLevel: logLevel.NOTHING });
    const producer = kafka.producer({ idempotent });
    await producer.connect();

    const fault = cluster.faults.loseResponse({ request: 'Produce' });
    await producer.send({ topic: 'orders', messages: [{ value: 'book' }] });
    await producer.disconnect();

    expect(fault.fired).toBe(true);
    expect(await cluster.read('orders')).toHaveLength(copies);
  },
);
