/** Timeouts that follow the round trip. Each test also shows what happens if it is not measured. */
import { describe, expect, it, onTestFinished } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { startCluster } from '../../sim/scenarios/setup.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { collect, withRecords } from '../support/records.ts';

const roundTripMs = 300;
/** A first call takes two round trips on the simulated network, so this stands in for four real ones. */
const firstCallLatencyMs = roundTripMs;

function fakeCluster(): FakeCluster {
  const cluster = new FakeCluster();
  onTestFinished(() => cluster.close());
  return cluster;
}

it.each([
  ['waits for metadata while a handshake is arriving', 1_000, 1],
  ['gives up on a connection that stays silent', 0, 2],
])('a new client %s', async (_, handshakeBytes, attempts) => {
  const cluster = fakeCluster();
  cluster.latencyMs = firstCallLatencyMs;
  const runtime = cluster.clientRuntime();
  let connections = 0;
  const connect = (address: string, purpose: string) => {
    const arrivesMs = cluster.time.now() + 2 * roundTripMs;
    const receivedBytes = () => (cluster.time.now() < arrivesMs ? 0 : handshakeBytes);
    connections++;
    return Object.assign(runtime.connector.connect(address, purpose), { receivedBytes });
  };
  const options = { brokers: cluster.addresses };
  const client = await cluster.run(openClient({ ...runtime, connector: { connect } }, options));
  await cluster.run(client.close());
  expect(connections).toBe(attempts);
});

describe.each([
  ['that has measured its round trip', roundTripMs, true],
  ['that takes its brokers to be nearby', 0, false],
])('a distant client %s', (_, measuredMs, isPatient) => {
  const does = isPatient ? 'waits' : 'does not wait';

  it(`${does} for metadata on a new connection`, async () => {
    const cluster = fakeCluster();
    cluster.measuredRoundTripMs = measuredMs;
    cluster.latencyMs = firstCallLatencyMs;
    const startMs = cluster.time.now();
    await cluster.connect();
    expect(cluster.time.now() - startMs < 5 * roundTripMs).toBe(isPatient);
  });

  it(`${does} for a former leader to say that it has not written a record`, async () => {
    const { cluster, topic, hw } = await ordersCluster();
    const producer = hw.producer({ idempotent: false });
    await cluster.run(producer.send({ topic: 'orders', value: 'first' }));
    cluster.measuredRoundTripMs = measuredMs;
    cluster.latencyMs = roundTripMs / 2;
    const sent = Promise.allSettled([producer.send({ topic: 'orders', value: 'second' })]);
    await cluster.time.advance(10);
    cluster.elect(topic, 0, 2);
    const [{ status }] = await cluster.run(sent);
    expect(status).toBe(isPatient ? 'fulfilled' : 'rejected');
  });

  it(`${does} for a batch that is delayed by TCP's slow start`, async () => {
    const { cluster, hw } = await ordersCluster();
    const producer = hw.producer();
    await cluster.run(producer.send({ topic: 'orders', value: 'first' }));
    cluster.measuredRoundTripMs = measuredMs;
    cluster.latencyMs = (12 * roundTripMs) / 2;
    await cluster.run(producer.send({ topic: 'orders', value: 'second' }));
    expect(hw.stats().sendRetries === 0).toBe(isPatient);
  });

  it(`${does} for the first records from the replica in its rack`, async () => {
    const cluster = fakeCluster();
    const hw = await withRecords(cluster, 10);
    cluster.measuredRoundTripMs = measuredMs;
    cluster.latencyMs = 1.5 * firstCallLatencyMs;
    collect(hw, { topic: 'orders', readFrom: 'nearest', rack: 'rack-3', from: { offset: 0n } });
    await cluster.time.advance(10_000);
    expect(cluster.broker(3).activeFetches > 0).toBe(isPatient);
  });
});

describe('an admin client on a very long link', () => {
  it('gets statistics and health with the default timeouts', { tags: 'slow' }, async () => {
    const { world, cluster, client } = await startCluster(['broker,controller'], 2_000);
    const run = <Value>(work: Promise<Value>) => world.time.complete(work, 60_000);
    await run(client.admin.createTopic({ name: 'orders' }));
    await run(client.producer().send({ topic: 'orders', value: 'pen' }));
    cluster.network.set({ between: ['client', 'nodes'], roundTrip: 3_200 });
    expect(await run(client.admin.topicStats())).toMatchObject([{ records: 1 }]);
    expect(await run(client.admin.health())).toMatchObject({ status: 'healthy' });
  });
});
