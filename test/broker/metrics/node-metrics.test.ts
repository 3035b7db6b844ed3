import { describe, expect, it } from 'vitest';
import { connect } from '../../../client/index.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';

describe('node metrics', () => {
  it('counts an offline partition on nodes that do not host it', async () => {
    await using cluster = await startDevCluster({ nodes: 3 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', assignment: [[3], [1]] });
    const offline = async () => {
      const response = await fetch(`http://${cluster.httpAddresses[0]}/metrics`);
      return /^highwater_partitions_offline .*$/m.exec(await response.text())?.[0];
    };
    expect(await offline()).toBe('highwater_partitions_offline 0');
    await cluster.kill(3);
    await expect.poll(offline).toBe('highwater_partitions_offline 1');
  });

  it('reports at most 2,000 queue partitions, and counts the rest', { tags: 'slow' }, async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'jobs', partitions: 201 });
    for (let at = 0; at < 10; at++)
      await client.admin.createQueue({ name: `queue-${at}`, topics: ['jobs'] });
    const scrape = async () => (await fetch(`http://${cluster.httpAddresses[0]}/metrics`)).text();
    await expect.poll(scrape, { interval: 500 }).toContain('queue_partitions_omitted 10\n');
    expect((await scrape()).match(/^highwater_queue_paused\{/gm)).toHaveLength(2_000);
  });
});
