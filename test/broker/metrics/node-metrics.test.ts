import { describe, expect, it } from 'vitest';
import { startCluster } from '../../../broker/testing/cluster.ts';
import { connect } from '../../../client/index.ts';

describe('node metrics', () => {
  it('counts an offline partition on nodes that do not host it', async () => {
    await using cluster = await startCluster({ nodes: 3 });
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
});
