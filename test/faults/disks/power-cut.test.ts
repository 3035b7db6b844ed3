/**
 * Data acknowledged at flush=ack must survive a simultaneous power cut of all nodes. The file
 * systems are shut down under load, without a flush, and then remounted.
 */
import { test } from 'vitest';
import { expectLogsVerify, restart, startDiskCluster } from './disk-cluster.ts';
import { MixedWorkload } from './mixed-workload.ts';
import { startProduceWorkload } from './produce-workload.ts';

test.for([
  { partitions: 2, records: 200, cuts: 2 },
  // This many partitions go through the flush journal.
  { partitions: 200, records: 4, cuts: 1 },
])(
  'records of $partitions partitions, topics and commits survive power cuts of all nodes',
  async ({ partitions, records, cuts }, context) => {
    const fixture = await startDiskCluster(context, ['ext4', 'xfs', 'btrfs'], {
      'cleaner-check-ms': '100',
    });
    const { cluster, client, diskOf } = fixture;
    const workload = await startProduceWorkload(fixture, partitions, {
      config: { 'segment.bytes': '8192' },
    });
    const work = await MixedWorkload.begin(client);
    context.onTestFinished(() => void work.stop());
    for (let cut = 0; cut < cuts; cut++) {
      await Promise.all([workload.waitForAcks(records), work.nextRound()]);
      await Promise.all(cluster.nodes.map((node) => diskOf(node).shutDown()));
      await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
      await Promise.all(cluster.nodes.map((node) => diskOf(node).remount()));
      await restart(...cluster.nodes);
    }
    await Promise.all([work.expectKept(), workload.expectKept()]);
    await expectLogsVerify(fixture);
  },
);
