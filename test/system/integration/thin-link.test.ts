/** A real client on a link that needs 18 seconds for one batch. */
import { expect, it } from 'vitest';
import { connect } from '../../../client/index.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { nextRecord } from '../../client/support/records.ts';

it('a client keeps its connections while probes and keepalives wait behind records', async () => {
  await using cluster = await startDevCluster({ nodes: 1, network: 'local' });
  await using hw = await connect({ brokers: cluster.brokers });
  await hw.admin.createTopic({ name: 'orders', partitions: 1 });
  const record = { topic: 'orders', value: Buffer.alloc(900_000) };
  // Twice the default, so that a busy machine cannot fail a probe.
  const producer = hw.producer({ probeAfterMs: 4_000 });
  await producer.send(record);

  cluster.network.set({ between: ['client', 1], bandwidth: 50_000 });
  await using reader = hw.reader({ topic: 'orders', from: 'earliest' });
  await Promise.all([producer.send(record), nextRecord(reader)]);
  expect(hw.stats()).toMatchObject({ sendRetries: 0, fetchRetries: 0 });
}, 120_000);
