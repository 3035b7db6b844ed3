import { pino } from 'pino';
import { describe, expect, it } from 'vitest';
import { openClient } from '../../client/client.ts';
import { defineTopic } from '../../client/index.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { startCluster } from '../sim/scenarios/setup.ts';
import { ordersCluster } from './support/orders-cluster.ts';
import { writeRecords } from './support/records.ts';

/** Connects to a simulated cluster with a pino logger. Topic `orders` needs both of its replicas. */
async function setUp() {
  const {
    world: { time },
    cluster,
  } = await startCluster(['controller', 'broker', 'broker'], 2_000);
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
  const lines: { code?: string; msg: string }[] = [];
  const logger = pino(
    {},
    { write: (line) => void lines.push(JSON.parse(line) as { msg: string }) },
  );
  const hw = await run(
    openClient(cluster.clientRuntime('app'), { brokers: cluster.addresses, logger }),
  );
  await run(hw.admin.createTopic({ name: 'orders', config: { 'min.insync.replicas': 2 } }));
  const warnings = () =>
    lines.flatMap(({ code, msg }) => (code === undefined ? [] : `${code}: ${msg}`));
  return { time, cluster, hw, run, lines, warnings, logger };
}

describe('client logging', () => {
  it('logs rebalances, and no warnings while healthy or idle', { tags: 'slow' }, async () => {
    const { time, hw, run, lines } = await setUp();
    void hw.consumer({ group: 'g', topics: ['orders'], from: 'earliest' }).run(() => undefined);
    await run(hw.producer().send({ topic: 'orders', value: 'v' }));
    await time.advance(10_000);
    expect(lines).toMatchObject([
      { level: 30, group: 'g', partitions: [{ topic: 'orders', partition: 0 }] },
    ]);
  });

  it('warns once about a send below the minimum ISR', { tags: 'slow' }, async () => {
    const { time, cluster, hw, warnings } = await setUp();
    cluster.node(3)?.kill();
    await time.advance(3_000);
    void hw.producer().send({ topic: 'orders', value: 'v' });
    await time.advance(6_000);
    expect(warnings()).toEqual([
      expect.stringMatching(/SEND_STALLED.*orders\/0.*NOT_ENOUGH_REPLICAS/),
    ]);
    await time.advance(10_000);
    expect(warnings()).toHaveLength(1);
    expect(hw.stats().sendRetries).toBeGreaterThan(0);
  });

  it('warns about reads, groups and requests that wait for unreachable brokers', async () => {
    const { time, cluster, hw, warnings } = await setUp();
    hw.consumer({ group: 'g', topics: ['orders'] });
    await time.advance(2_000);
    for (const broker of cluster.brokers) broker.kill();
    await time.advance(8_000);
    for (const name of ['CONNECTION', 'FETCH', 'GROUP', 'REQUEST'])
      expect(warnings().join()).toContain(`${name}_STALLED`);
    expect(hw.stats()).toMatchObject({ isConnected: false, consumers: [{ isJoined: false }] });
  });

  it('warns about a read that an open transaction holds back, until that ends', async () => {
    const { time, hw, run, warnings } = await setUp();
    const producer = hw.producer({ transactionTimeoutMs: 20_000 });
    void producer.transaction(async (tx) => {
      await tx.send({ topic: 'orders', value: 'v' });
      await new Promise(() => undefined);
    });
    await time.advance(2_000);
    const options = { topics: ['orders'], from: 'earliest' } as const;
    void hw.consumer({ ...options, group: 'all', isolation: 'uncommitted' }).run(() => undefined);
    await time.advance(7_000);
    expect(warnings()).toEqual([]);
    void hw.consumer({ ...options, group: 'g' }).run(() => undefined);
    await time.advance(7_000);
    expect(warnings()).toEqual([
      expect.stringMatching(/FETCH_STALLED.*orders\/0 .*a transaction is open.*transactionalId/),
    ]);
    await time.advance(65_000);
    expect(await run(hw.transactions.list({ unfinished: true }))).toEqual([]);
    expect(warnings()).toHaveLength(1);
  });

  it('does not warn about overlapping transactions while a read advances', async () => {
    const { time, hw, warnings } = await setUp();
    void hw.consumer({ group: 'g', topics: ['orders'] }).run(() => undefined);
    for (let count = 0; count < 6; count++) {
      void hw.producer().transaction(async (tx) => {
        await tx.send({ topic: 'orders', value: 'v' });
        await sleep(hw.context.runtime.clock, 3_000);
      });
      await time.advance(2_000);
    }
    expect(hw.stats().recordsHandled).toBeGreaterThan(3);
    expect(warnings()).toEqual([]);
  });

  it('warns while connecting takes seconds, and then connects', async () => {
    const { time, cluster, hw, run, warnings, logger } = await setUp();
    await run(hw.close());
    for (const broker of cluster.brokers) broker.pause();
    const connecting = openClient(cluster.clientRuntime('late'), {
      brokers: cluster.addresses,
      logger,
    });
    await time.advance(2_900);
    expect(warnings()).toEqual([]);
    await time.advance(200);
    expect(warnings()).toEqual([
      expect.stringMatching(
        /CONNECTION_STALLED: .*connectTimeoutMs \(10000\): could not connect to/,
      ),
    ]);
    for (const broker of cluster.brokers) broker.resume();
    expect((await run(connecting)).stats().isConnected).toBe(true);
  });

  it('warns about a send that waits for its codec', async () => {
    const { time, hw, warnings } = await setUp();
    const value = { encode: () => new Promise<string>(() => undefined), decode: String };
    hw.producer()
      .send({ topic: defineTopic({ name: 'orders', value }), value: 'v' })
      .catch(() => undefined);
    await time.advance(6_000);
    expect(warnings()).toEqual([expect.stringMatching(/SEND_STALLED.*orders.*asynchronous codec/)]);
  });

  it('warns about a transaction that waits for its coordinator', async () => {
    const { time, cluster, hw, warnings } = await setUp();
    hw.producer()
      .transaction(async (tx) => {
        await tx.send({ topic: 'orders', value: 'v' });
        cluster.node(3)?.kill();
      })
      .catch(() => undefined);
    await time.advance(16_000);
    expect(warnings().join()).toMatch(/REQUEST_STALLED: The \S+EndTransaction request/);
  });

  it('warns once about dead letters, and logs each', async () => {
    const { time, hw, run, lines, warnings } = await setUp();
    await run(hw.ensure(['failed']));
    await run(hw.producer().sendBatch([{ topic: 'orders' }, { topic: 'orders' }]));
    void hw
      .consumer({ group: 'g', topics: ['orders'], from: 'earliest' })
      .run(() => Promise.reject(new Error('no stock')), { deadLetter: 'failed' });
    await time.advance(3_000);
    expect(warnings()).toEqual([
      'HIGHWATER_DEAD_LETTER: A consumer in group "g" sent offset 0 of orders/0 to the dead-letter topic: Error: no stock',
    ]);
    expect(lines.filter(({ msg }) => msg.includes('sent a record to the dead'))).toHaveLength(2);
  });

  it('warns about a new group that skips records, unless it chose to', async () => {
    const { time, hw, run, warnings } = await setUp();
    const consume = async (group: string, options: { from?: 'latest' } = {}) => {
      const consumer = hw.consumer({ group, topics: ['orders'], ...options });
      await time.advance(3_000);
      await run(consumer.close());
    };
    await consume('early');
    await run(hw.producer().sendBatch([{ topic: 'orders' }, { topic: 'orders' }]));
    await consume('early');
    await consume('deliberate', { from: 'latest' });
    await consume('late');
    expect(warnings()).toEqual([
      expect.stringMatching(/RECORDS_SKIPPED: Group "late" .* orders\/0.* skips offsets 0 to 1\./),
    ]);
  });

  it('warns about a pattern that matches nothing', async () => {
    const { time, hw, warnings } = await setUp();
    hw.consumer({ group: 'g', topicPattern: 'order' });
    await time.advance(8_000);
    expect(warnings()).toEqual([expect.stringContaining('no whole topic name matches "order"')]);
  });

  it('warns about a misspelt topic by default, but not with logger: false', async () => {
    const { cluster, hw } = await ordersCluster();
    hw.consumer({ group: 'g', topics: ['ordrs'] });
    (await cluster.connect({ logger: false })).consumer({ group: 'h', topics: ['ordrs'] });
    await cluster.time.advance(3_000);
    expect(cluster.warnings).toEqual([
      'HIGHWATER_TOPIC_MISSING: A consumer in group "g" is waiting for topic "ordrs", which does not exist. Did you mean "orders"?',
    ]);
  });

  it('keeps consuming when the logger throws', async () => {
    const { cluster } = await ordersCluster();
    const fail = (): void => {
      throw new Error('broken');
    };
    const hw = await cluster.connect({ logger: { debug: fail, info: fail, warn: fail } });
    await writeRecords({ cluster, hw }, 0, 1);
    void hw.consumer({ group: 'g', topics: ['orders'], from: 'earliest' }).run(() => undefined);
    await cluster.time.advance(3_000);
    expect(cluster.commits).toEqual([1]);
  });

  it.each(['debug', null, {}])('rejects %j as a logger', async (logger) => {
    const { cluster } = await ordersCluster();
    await expect(cluster.connect({ logger: logger as never })).rejects.toThrow(
      /^logger .* has no debug method: expected/,
    );
  });
});
