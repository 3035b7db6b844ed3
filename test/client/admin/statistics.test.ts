import { describe, expect, it } from 'vitest';
import { createNodeConfig } from '../../../broker/config/node-settings.ts';
import { valuesOf } from '../support/records.ts';
import { simulatedNodes } from '../support/simulated-nodes.ts';

describe('topic and broker statistics', () => {
  it('adds up sizes and traffic, and leaves unknown what a dead leader held', async () => {
    const { cluster, client, admin, run, time } = await simulatedNodes([
      'broker,controller',
      'broker,controller',
    ]);
    await run(
      admin.createTopic({
        name: 'orders',
        assignment: [
          [1, 2],
          [2, 1],
        ],
      }),
    );
    for (const partition of [0, 1, 1])
      await run(client.producer().send({ topic: 'orders', partition, value: 'pen' }));
    await run(valuesOf(client.reader({ topic: 'orders', from: 'earliest', to: 'latest' })));
    const { logBytes } = await run(admin.describeBroker(2));
    expect(logBytes).toBeGreaterThan(0);
    expect(await run(admin.topicStats())).toMatchObject([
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
    await expect(run(admin.describeBroker(9))).rejects.toMatchObject({ code: 'UNKNOWN_BROKER' });
    await expect(run(admin.topicStats({ topic: 'ordrs' }))).rejects.toMatchObject({
      code: 'UNKNOWN_TOPIC',
    });

    cluster.node(2)?.kill();
    await time.advance(1_500);
    expect(await run(admin.topicStats({ timeoutMs: 200 }))).toMatchObject([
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
