/** Real nodes with TLS, 200 ms apart. RESETS=5 runs for one minute instead of ten. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { connect } from '../../../client/index.ts';
import { SteadyWriter } from '../../../tools/testing/steady-writer.ts';
import { expectReplicated } from '../../support/expect-replicated.ts';
import { ProcessCluster } from '../../support/process-cluster.ts';
import { clientTls, tlsSettings } from '../endurance/tls.ts';

const resets = Number(process.env['RESETS'] ?? 50);
const resetEveryMs = 12_000;
const ids = [1, 2, 3];
const harms = ['broker-fenced', 'broker-degraded', 'quorum-campaign', 'isr-shrink-proposed'];

test(`${resets} resets under load cause no fencing, election, ISR shrink or rebalance`, async () => {
  const cluster = await ProcessCluster.start({
    nodes: ids.length,
    settings: tlsSettings,
    network: { links: [{ between: ['nodes', 'nodes'], roundTrip: 200, jitter: 5 }] },
  });
  try {
    await using client = await connect({ brokers: cluster.brokers, tls: clientTls });
    const topic = 'orders';
    await client.admin.createTopic({ name: topic, partitions: 3, replicationFactor: 3 });
    const writers = [0, 1, 2].map(
      (partition) => new SteadyWriter(client, { topic, partition, acks: 'all', everyMs: 10 }),
    );
    let consumed = 0;
    const consumer = client.consumer({ group: 'billing', topics: [topic], from: 'earliest' });
    const consuming = consumer.run(() => void consumed++);
    await expect.poll(() => consumed, { timeout: 60_000 }).toBeGreaterThan(100);

    const logs = () => ids.map((id) => readFileSync(join(cluster.directory, `node-${id}.log`)));
    const count = (event: string): number => logs().join('').split(`"event":"${event}"`).length - 1;
    const observe = async () => ({
      ...Object.fromEntries(harms.map((event) => [event, count(event)])),
      generation: (await client.groups.describe('billing')).generation,
    });
    const [before, linksLost] = [await observe(), count('link-down')];
    for (let reset = 0; reset < resets; reset++) {
      // Each node in turn, and then all at once.
      cluster.network.reset(ids[reset % (ids.length + 1)] ?? 'nodes', 'nodes');
      await sleep(resetEveryMs);
      expect(await observe(), `after reset ${reset + 1}`).toEqual(before);
    }
    expect(count('link-down') - linksLost).toBeGreaterThanOrEqual(4 * resets);

    const { status, notes, roundTrips } = await client.admin.health();
    expect([status, notes, roundTrips.length]).toEqual(['healthy', [], 6]);
    for (const { roundTripMs } of roundTrips) expect(roundTripMs).toBeGreaterThan(190);
    await Promise.all(writers.map((writer) => writer.stop()));
    await consumer.close();
    await consuming;
    for (const [partition, { history, failed }] of writers.entries()) {
      expect(failed).toBe(0);
      await expectReplicated(client, { topic, partition }, { history, replicas: ids });
    }
  } finally {
    await cluster.stop();
  }
});
