import { afterEach, describe, expect, it } from 'vitest';
import { LivenessMonitor } from '../../../client/connection/liveness.ts';
import type { ProducerRetry } from '../../../client/index.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { nextRecord } from '../support/records.ts';

describe('broker liveness timeout', () => {
  const allowedMs = 2_000;

  /**
   * Fails one probe, records `count` responses a second apart, then repeats the original silence.
   */
  async function failsAfterResponses(responses: {
    readonly tookMs: number;
    readonly count: number;
  }): Promise<boolean> {
    const cluster = new FakeCluster();
    const { clock, connector } = cluster.clientRuntime();
    const monitor = new LivenessMonitor(clock, {}, allowedMs);
    const failsProbe = async (): Promise<boolean> => {
      monitor.recordSend(clock.now());
      await cluster.time.advance(allowedMs);
      return cluster.run(monitor.isUnresponsive(clock.now(), connector.connect('b1:9092', 'test')));
    };
    cluster.hang(1);
    expect(await failsProbe()).toBe(true);
    for (let count = 0; count < responses.count; count++) {
      monitor.recordSend(clock.now());
      await cluster.time.advance(responses.tookMs);
      monitor.recordResponse();
      await cluster.time.advance(1_000);
    }
    return failsProbe();
  }

  it('returns to its initial value after many fast responses', async () => {
    expect(await failsAfterResponses({ tookMs: 10, count: 20 })).toBe(true);
  });

  it('stays extended after only a few fast responses', async () => {
    expect(await failsAfterResponses({ tookMs: 10, count: 5 })).toBe(false);
  });

  it('stays extended while responses are slow', async () => {
    expect(await failsAfterResponses({ tookMs: 3_000, count: 20 })).toBe(false);
  });
});

describe('liveness checks on a slow link', () => {
  let cluster: FakeCluster;

  afterEach(() => cluster.close());

  it('keep the connection if a produce response arrives during the health probe', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer({ idempotent: false });
    await cluster.run(producer.send({ topic: 'orders', value: '0' }));
    cluster.latencyMs = 1_200;
    const first = producer.send({ topic: 'orders', value: '1' });
    await cluster.time.advance(2_500);
    const second = producer.send({ topic: 'orders', value: '2' });
    await cluster.run(Promise.all([first, second]));
    expect(topic.partitions[0]?.values()).toEqual(['0', '1', '2']);
  });

  it('extend the timeout until a send succeeds', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    await cluster.run(producer.send({ topic: 'orders', value: '0' }));
    cluster.latencyMs = 1_700;
    await cluster.run(producer.send({ topic: 'orders', value: '1' }));
    expect(topic.partitions[0]?.values()).toEqual(['0', '1']);
  });

  it('extend the timeout until a reader receives records', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    await cluster.run(hw.producer().send({ topic: 'orders', value: '0' }));
    cluster.latencyMs = 2_250;
    const reader = hw.reader({ topic: 'orders', from: { offset: 0n } });
    expect((await cluster.run(nextRecord(reader))).text()).toBe('0');
  });

  it('extend the timeout until a consumer joins its group', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    await cluster.run(hw.producer().send({ topic: 'orders', value: '0' }));
    cluster.latencyMs = 1_000;
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    expect((await cluster.run(nextRecord(consumer))).text()).toBe('0');
  });
});

describe('failed health probes on a shared connection', () => {
  it.each([
    ['keep the connection if another producer still receives responses', true, 0],
    ['drop the connection if no producer receives responses', false, 1],
  ])('%s', async (_, isOtherWriting, losses) => {
    const { cluster, topic, hw } = await ordersCluster();
    cluster.grow(topic, 2);
    cluster.elect(topic, 1, 1);
    const retries: ProducerRetry[] = [];
    const [waiting, other] = [
      hw.producer({ onRetry: (retry) => retries.push(retry) }),
      hw.producer(),
    ];
    const [held] = topic.partitions;
    if (held !== undefined) held.isAckHeld = true;
    cluster.broker(1).respondsToProbes = false;
    const sent = waiting.send({ topic: 'orders', partition: 0 });
    for (let step = 0; step < 20; step++) {
      if (isOtherWriting) await cluster.run(other.send({ topic: 'orders', partition: 1 }));
      await cluster.time.advance(200);
    }
    held?.releaseAcks();
    await cluster.run(sent);
    expect(retries).toHaveLength(losses);
  });
});
