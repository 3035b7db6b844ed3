/** A client with default settings, 200 ms from a real broker. */
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../client/index.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { longLink } from '../../support/rpc/long-link.ts';

const MiB = 1024 * 1024;

it('a distant client writes and reads several MiB of one partition per round trip', async () => {
  const [port = 0] = await freePorts(1);
  const address = `127.0.0.1:${port}`;
  const cluster = await startDevCluster({ nodes: 1, settings: { 'advertised-listen': address } });
  onTestFinished(() => cluster.close());
  const { peakBytes } = await longLink(Number(cluster.brokers[0]?.split(':')[1]), port);
  await using hw = await connect({ brokers: [address] });
  await hw.admin.createTopic({ name: 'orders', config: { flush: 'os' } });

  const records = Array.from({ length: 3_000 }, () => ({
    topic: 'orders',
    value: Buffer.alloc(16_384),
  }));
  await hw.producer().sendBatch(records);
  expect(peakBytes.up).toBeGreaterThan(2 * MiB);

  const readers = [
    () => hw.reader({ topic: 'orders' }),
    () => hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' }),
  ];
  for (const open of readers) {
    peakBytes.down = 0;
    await using reader = open();
    for await (const { offset } of reader) if (Number(offset) === records.length - 1) break;
    expect(peakBytes.down).toBeGreaterThan(2 * MiB);
  }
  expect(hw.stats()).toMatchObject({ sendRetries: 0, fetchRetries: 0 });
});
