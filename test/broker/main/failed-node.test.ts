/** A node of a testing cluster that ends by itself. */
import { once } from 'node:events';
import { expect, it, onTestFinished } from 'vitest';
import { startCluster } from '../../../broker/testing/cluster.ts';
import { connect } from '../../../client/connect.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { failDisk } from './failing-disk.ts';

it('is a warning of the process, and ready() rejects with why until it is killed', async () => {
  const { root: data, dispose } = await scratch();
  onTestFinished(dispose);
  await using cluster = await startCluster({ nodes: 1, data });
  await using client = await connect({ brokers: cluster.brokers });
  const warned = once(process, 'warning');
  await failDisk(client, data);
  const why = /node 1 has failed and ends: .*ENOTDIR/;
  expect(String(await warned)).toMatch(why);
  expect(cluster.isRunning(1)).toBe(false);
  await expect(cluster.ready()).rejects.toThrow(why);
  await cluster.kill(1);
  await expect(cluster.ready()).resolves.toBeUndefined();
});
