import { describe, expect, it } from 'vitest';
import { startCluster } from '../../../broker/testing/cluster.ts';
import { connect } from '../../../client/connect.ts';
import { createNodeConfig } from '../../../proto/model/node-settings.ts';

describe('topic and broker statistics', () => {
  it('adds up sizes and traffic, and leaves unknown what a dead leader held', async () => {
    await using cluster = await startCluster({ nodes: 2 });
    await using client = await connect({ brokers: cluster.brokers.slice(0, 1) });
    const { admin } = client;
    await admin.createTopic({
      name: 'orders',
      assignment: [
        [1, 2],
        [2, 1],
      ],
    });
    for (const partition of [0, 1, 1])
      await client.producer().send({ topic: 'orders', partition, value: 'pen' });
    await using reader = client.reader({ topic: 'orders', from: 'earliest' });
    let count = 0;
    for await (const _ of reader) if (++count === 3) break;
    const { logBytes } = await admin.describeBroker(2);
    expect(logBytes).toBeGreaterThan(0);
    expect(await admin.topicStats()).toMatchObject([
      {
        records: 3,
        producedRecords: 3,
        fetchedRecords: 3,
        sizeBytes: logBytes,
        producedBytes: logBytes,
        fetchedBytes: logBytes,
        diskBytes: 2 * logBytes,
      },
    ]);
    await expect(admin.describeBroker(9)).rejects.toMatchObject({ code: 'UNKNOWN_BROKER' });
    await expect(admin.topicStats({ topic: 'ordrs' })).rejects.toMatchObject({
      code: 'UNKNOWN_TOPIC',
    });

    await cluster.kill(2);
    await expect
      .poll(() => admin.topicStats({ timeoutMs: 200 }))
      .toMatchObject([
        {
          records: undefined,
          sizeBytes: undefined,
          partitions: [{ highWatermark: 1n }, { highWatermark: undefined }],
        },
      ]);
  });

  it('hides the locations of credentials in broker settings', () => {
    const { described } = createNodeConfig({
      rack: 'east',
      'tls-key': '/private/key',
      'tokens-file': '/private/tokens',
    });
    expect(described.filter(({ isDefault }) => !isDefault).map(({ value }) => value)).toEqual([
      'east',
      '(hidden)',
      '(hidden)',
    ]);
  });
});
