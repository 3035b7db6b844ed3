/** Smoke tests of failover. `test/system/integration` has the thorough ones. */
import { describe, expect, it } from 'vitest';
import { connect } from '../../../client/index.ts';
import { waitForLeader } from '../../../tools/testing/cluster-view.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { SteadyWriter } from '../../../tools/testing/steady-writer.ts';
import { valuesOf } from '../../client/support/records.ts';
import { expectReplicated } from '../../support/expect-replicated.ts';
import { withCluster } from '../../support/with-cluster.ts';

describe('failover', () => {
  it(
    'fails no send and loses no record when leader processes are killed or restarted',
    { tags: 'slow' },
    () =>
      withCluster({}, async ({ cluster, client, place }) => {
        const writer = new SteadyWriter(client, { topic: place.topic });
        await writer.waitForAcks(50);
        for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
          const leader = cluster.node(await waitForLeader(client, place, 3));
          await leader.kill(signal);
          await writer.waitForAcks(50);
          leader.start();
          await leader.ready();
        }
        await waitForLeader(client, place, 3);
        await writer.stop();
        expect([...writer.failures]).toEqual([]);
        await expectReplicated(client, place, { history: writer.history, replicas: [1, 2, 3] });
      }),
  );

  it('keeps acknowledged records when the leader of an in-process cluster is killed', async () => {
    await using cluster = await startDevCluster({ nodes: 3 });
    await using hw = await connect({ brokers: [...cluster.brokers] });
    await hw.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 3 });
    await using producer = hw.producer({ acks: 'all' });
    const first = await producer.send({ topic: 'orders', key: 'k', value: 'before' });
    const [leader] = first.storedBy;
    expect(first.storedBy.length).toBeGreaterThanOrEqual(2);
    await cluster.kill(Number(leader));
    const second = await producer.send({ topic: 'orders', key: 'k', value: 'after' });
    expect(second.offset).toBe(first.offset + 1n);
    expect(second.leaderEpoch).toBeGreaterThan(first.leaderEpoch);
    const values: string[] = [];
    for await (const record of hw.reader({
      topic: 'orders',
      partition: 0,
      from: 'earliest',
      to: 'latest',
      level: 'linearizable',
    })) {
      values.push(Buffer.from(record.value ?? []).toString());
    }
    expect(values).toEqual(['before', 'after']);
  });

  it('replicates to an empty follower when the log start offset of the leader is inside a batch', {
    tags: 'slow',
  }, async () => {
    const cluster = await startDevCluster({ nodes: 3 });
    const hw = await connect({ brokers: cluster.brokers });
    try {
      const topic = 'inside';
      await hw.admin.createTopic({ name: topic, partitions: 1, replicationFactor: 3 });
      await cluster.kill(3);
      const producer = hw.producer();
      const sends = Array.from({ length: 20 }, (_, at) => producer.send({ topic, value: `${at}` }));
      await Promise.all(sends);
      await hw.admin.deleteRecords({ topic, partition: 0, before: 12n });
      await cluster.restart(3);
      await expect
        .poll(async () => (await hw.admin.describeTopic(topic)).partitions[0]?.isr.length)
        .toBe(3);
      const reader = hw.reader({ topic, from: 'earliest', to: 'latest', readFrom: 3 });
      expect(await valuesOf(reader)).toEqual(['12', '13', '14', '15', '16', '17', '18', '19']);
    } finally {
      await hw.close();
      await cluster.close();
    }
  });
});
