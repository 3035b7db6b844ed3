import { afterEach, describe, expect, it } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;

afterEach(() => cluster.close());

describe('BulkWriter', () => {
  it('reports totals and failures on flush', async () => {
    cluster = new FakeCluster(1);
    const topic = cluster.createTopic('orders', 1);
    const hw = await cluster.connect();
    const writer = hw.producer().writer();
    for (let n = 0; n < 1_000; n++) await writer.write({ topic: 'orders', value: String(n) });
    expect(await cluster.run(writer.flush())).toEqual({ written: 1_000, fallbacks: 0 });
    topic.partitions[0]?.produceErrors.push('INVALID_TIMESTAMP');
    await writer.write({ topic: 'orders', value: 'refused' });
    const error = await cluster.run(rejection(writer.flush()));
    expect(error).toMatchObject({ code: 'INVALID_TIMESTAMP', outcome: 'not-written' });
    expect(error.details).toMatchObject({ written: '1000', failed: '1' });
  });

  it('yields to the event loop during continuous writes', async () => {
    cluster = new FakeCluster(1);
    cluster.createTopic('orders', 1);
    const hw = await cluster.connect();
    const writer = hw.producer().writer();
    let hasYielded = false;
    cluster.clientClock.soon(() => (hasYielded = true));
    const writeAll = async () => {
      for (let n = 0; n < 50_000; n++) {
        const backpressure = writer.write({ topic: 'orders', value: 'short' });
        if (backpressure !== undefined) await backpressure;
      }
      return hasYielded;
    };
    expect(await cluster.run(writeAll())).toBe(true);
    expect(await cluster.run(writer.flush())).toMatchObject({ written: 50_000 });
  });

  it('reports maybe-written if any failed record may have been written', async () => {
    cluster = new FakeCluster();
    const [rejecting, slow] = cluster.createTopic('orders', 2).partitions;
    rejecting?.produceErrors.push('INVALID_RECORD');
    if (slow !== undefined) slow.isAckHeld = true;
    const writer = (await cluster.connect()).producer({ deliveryTimeoutMs: 2_000 }).writer();
    for (const partition of [0, 1]) await writer.write({ topic: 'orders', partition, value: 'v' });
    const error = await cluster.run(rejection(writer.flush()));
    expect(slow?.values()).toEqual(['v']);
    expect(error.details).toMatchObject({ written: '0', failed: '2' });
    expect(error).toMatchObject({ code: 'INVALID_RECORD', outcome: 'maybe-written' });
  });
});
