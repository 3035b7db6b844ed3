import { once } from 'node:events';
import { expect, it, onTestFinished } from 'vitest';
import { startCluster } from '../../../broker/testing/cluster.ts';
import { connect } from '../../../client/connect.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { failDisk } from './failing-disk.ts';

it('emits a process warning, and ready() rejects until the node is killed', async () => {
  const { root: data, dispose } = await scratch();
  onTestFinished(dispose);
  await using cluster = await startCluster({ nodes: 1, data });
  await using client = await connect({ brokers: cluster.brokers });
  const warned = once(process, 'warning');
  await failDisk(client, data);
  const reason = /node 1 stopped after a fatal error: .*ENOTDIR/;
  expect(String(await warned)).toMatch(reason);
  expect(cluster.isRunning(1)).toBe(false);
  await expect(cluster.ready()).rejects.toThrow(reason);
  await cluster.kill(1);
  await expect(cluster.ready()).resolves.toBeUndefined();
});
