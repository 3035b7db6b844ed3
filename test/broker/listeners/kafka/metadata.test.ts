import { describe, expect, it } from 'vitest';
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import { findCoordinatorApi } from '../../../../proto/kafka/messages/groups.ts';
import { metadataApi } from '../../../../proto/kafka/messages/records.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { recordsFixture, topic } from './records-fixture.ts';

describe('Metadata', () => {
  it('lists all topics for null, and for an empty list only in version 0', async () => {
    const { send } = await recordsFixture();
    const orders: unknown = expect.objectContaining({ name: topic });
    expect((await send(metadataApi, 12, { topics: null })).topics).toContainEqual(orders);
    expect((await send(metadataApi, 0, { topics: [] })).topics).toContainEqual(orders);
    expect(await send(metadataApi, 12, { topics: [] })).toMatchObject({
      topics: [],
      controllerId: 2,
      brokers: { length: 3 },
    });
  });

  it('describes each requested topic once, and creates none by default', async () => {
    const { send } = await recordsFixture();
    const topics = [topic, topic, 'missing', 'not valid'].map((name) => ({ name }));
    expect((await send(metadataApi, 12, { topics })).topics).toMatchObject([
      { errorCode: 0, partitions: [{ leaderId: 2, leaderEpoch: 1, replicaNodes: [2, 3] }] },
      { errorCode: kafkaErrors.UNKNOWN_TOPIC_OR_PARTITION },
      { errorCode: kafkaErrors.INVALID_TOPIC_EXCEPTION },
    ]);
  });

  it('closes the connection instead of describing an empty cluster while the broker starts', async () => {
    const { run, connect, cluster, time } = await recordsFixture();
    cluster.node(1)?.kill();
    cluster.node(2)?.kill();
    cluster.node(2)?.start();
    await time.advance(1_000);
    for (const topics of [null, [{ name: topic }]]) {
      const kafka = await connect();
      await expect(run(kafka.send(metadataApi, 12, { topics }))).rejects.toMatchObject({
        code: 'CONNECTION_LOST',
      });
    }
  });

  it('waits for the election instead of naming a leader that has just crashed', async () => {
    const { send, cluster } = await recordsFixture();
    cluster.node(2)?.kill();
    expect((await send(metadataApi, 12, { topics: [{ name: topic }] }, 3)).topics).toMatchObject([
      { partitions: [{ leaderId: 3 }] },
    ]);
  });

  // The moment of the crash decides which link closes first.
  it.each([200, 400, 600, 800])(
    'also waits if only one link has closed after a crash at %i ms',
    async (crashMs) => {
      const { connect, cluster, client, run, time } = await recordsFixture();
      const { network, reached } = cluster.world;
      // Node 2 follows this topic over its second link to node 3.
      await run(client.admin.createTopic({ name: 'other', assignment: [[3, 2]] }));
      await time.advance(500);
      using connection = await connect(2);
      network.setDelay(nodeId(3), nodeId(1), { latencyMs: 200, jitterMs: 0 });
      network.setDelay(nodeId(3), nodeId(2), { latencyMs: 1, jitterMs: 80 });
      await time.advance(crashMs);
      reached.clear();
      cluster.node(3)?.kill();
      while (!reached.has('link-down closed')) await time.advance(1);
      const { topics } = await run(
        connection.send(metadataApi, 12, { topics: [{ name: 'other' }] }),
      );
      expect(topics).toMatchObject([{ partitions: [{ leaderId: 2 }] }]);
    },
  );

  it('lists the groups topic as an empty __consumer_offsets, and reserves only exact names', {
    tags: 'slow',
  }, async () => {
    const { send, fetch, run, client, time } = await recordsFixture();
    const name = '__consumer_offsets';
    await send(findCoordinatorApi, 0, { key: 'billing' });
    await time.advance(1000);
    expect((await send(metadataApi, 12, { topics: [{ name }] })).topics).toMatchObject([
      { name, isInternal: true },
    ]);
    const startMs = time.clock.now();
    const request = { maxWaitMs: 500, topics: [{ topic: name, partitions: [{}] }] };
    expect(await fetch({}, request)).toMatchObject({
      errorCode: 0,
      highWatermark: 0,
      records: Buffer.alloc(0),
    });
    expect(time.clock.now() - startMs).toBeGreaterThanOrEqual(500);
    for (const reserved of [name, '_.locks'])
      await expect(
        run(client.admin.createTopic({ name: reserved, partitions: 1 })),
      ).rejects.toMatchObject({ code: 'INVALID_TOPIC' });
    await run(client.admin.createTopic({ name: '__debezium-heartbeat.shop', partitions: 1 }));
  });
});
