/**
 * A node whose disk fails must exit and keep everything that it acknowledged (rule failed-flush-is-fatal). These
 * tests use a single node, so that replication cannot hide a loss.
 */
import { expect, test } from 'vitest';
import { expectLogsVerify, restart, startDiskCluster } from './disk-cluster.ts';
import { startProduceWorkload } from './produce-workload.ts';

test.for([1, 60])(
  'recovery does not trust the page cache after a failed write-back (%i partitions)',
  async (partitions, context) => {
    const fixture = await startDiskCluster(context, ['ext4']);
    const node = fixture.cluster.node(1);
    const disk = fixture.diskOf(node);
    // Values span several pages, because the next append rewrites the last page anyway.
    const workload = await startProduceWorkload(fixture, partitions, { valueBytes: 13_000 });
    await workload.waitForAcks(5);

    await disk.failWriteBack();
    expect(await node.ended).toBe(1);
    await disk.repair();
    await restart(node);
    await workload.waitForAcks(5);

    expect(await node.kill('SIGTERM')).toBe(0);
    await disk.remount();
    await restart(node);
    await workload.expectKept();
    await expectLogsVerify(fixture);
  },
);

test('a node logs the failure and exits when its file system is shut down', async (context) => {
  const fixture = await startDiskCluster(context, ['xfs']);
  const node = fixture.cluster.node(1);
  const workload = await startProduceWorkload(fixture, 1);
  await workload.waitForAcks(50);

  await fixture.diskOf(node).shutDown();
  expect(await node.ended).toBe(1);
  expect(node.log.join('')).toContain('"node-failed"');

  await fixture.diskOf(node).remount();
  await restart(node);
  await workload.expectKept();
  await expectLogsVerify(fixture);
});
