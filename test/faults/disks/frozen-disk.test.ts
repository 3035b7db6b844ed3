/**
 * The cluster must continue without a node whose disk hangs (rule hung-flush-is-fatal). That node either exits or
 * appears paused, depending on which operation hits the disk first.
 */
import { expect, test } from 'vitest';
import { until, waitForLeader } from '../../../tools/testing/cluster-view.ts';
import { expectLogsVerify, startDiskCluster } from './disk-cluster.ts';
import { startProduceWorkload, topic } from './produce-workload.ts';

test('a leader with a frozen disk is replaced, and rejoins the ISR after the disk thaws', async (context) => {
  const fixture = await startDiskCluster(context, ['ext4', 'ext4', 'ext4'], {
    'disk-stall-ms': '3000',
  });
  const { cluster, client, diskOf } = fixture;
  const partition = { topic, partition: 0 };
  const workload = await startProduceWorkload(fixture, 1);
  await workload.waitForAcks(50);
  const node = cluster.node(await waitForLeader(client, partition, 3));

  await diskOf(node).freeze();
  expect(await waitForLeader(client, partition, 2)).not.toBe(node.id);
  await workload.waitForAcks(50);

  await diskOf(node).thaw();
  const restartIfExited = (): Promise<number> => {
    if (!node.isRunning) node.start();
    return node.ready().then(() => waitForLeader(client, partition, 3));
  };
  await until(restartIfExited, () => true, 'the node is in sync again', 60_000);
  await workload.expectKept();
  await expectLogsVerify(fixture);
});
