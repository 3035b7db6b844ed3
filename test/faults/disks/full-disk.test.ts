/** The documented ways out of a full disk must work without losing acknowledged records. */
import { expect, test } from 'vitest';
import type { Producer } from '../../../client/index.ts';
import { until } from '../../../tools/testing/cluster-view.ts';
import { expectLogsVerify, restart, startDiskCluster } from './disk-cluster.ts';
import { startProduceWorkload } from './produce-workload.ts';

const ballast = { name: 'ballast', partitions: 1, config: { 'segment.bytes': '4000000' } } as const;
const value = Buffer.alloc(500_000);

function sendBallast(producer: Producer): Promise<unknown> {
  return producer.send({ topic: ballast.name, value });
}

test.for(['ext4', 'btrfs'] as const)(
  'a node that has filled its %s disk resumes once retention frees space',
  async (kind, context) => {
    const fixture = await startDiskCluster(context, [kind], { 'disk-reserve-bytes': '200000000' });
    const { cluster, client } = fixture;
    const node = cluster.node(1);
    const workload = await startProduceWorkload(fixture, 1);
    await client.admin.createTopic(ballast);
    const producer = client.producer();
    const sends: Promise<unknown>[] = [];
    const isFull = (): Promise<number | undefined> => {
      sends.push(sendBallast(producer).catch(() => undefined));
      return node.metric('highwater_disk_full');
    };
    await until(isFull, (gauge) => gauge === 1, 'a full disk', 60_000);

    await client.admin.alterTopic(ballast.name, { 'retention.bytes': 1 });
    await Promise.all(sends);
    await workload.waitForAcks(50);
    await workload.expectKept();
    await expectLogsVerify(fixture);
  },
);

test('a killed node restarts on a disk that another program has filled, and can delete a topic', async (context) => {
  const fixture = await startDiskCluster(context, ['xfs'], { 'disk-reserve-bytes': '2000000' });
  const { cluster, client, diskOf } = fixture;
  const node = cluster.node(1);
  await client.admin.createTopic(ballast);
  const producer = client.producer();
  for (let sent = 0; sent < 20; sent++) await sendBallast(producer);
  const workload = await startProduceWorkload(fixture, 1);
  await workload.waitForAcks(50);

  await diskOf(node).fill();
  await node.kill('SIGKILL');
  await restart(node);
  expect(await node.metric('highwater_disk_free_bytes')).toBeLessThan(2_000_000);

  await client.admin.deleteTopic(ballast.name);
  await workload.waitForAcks(50);
  await workload.expectKept();
  await expectLogsVerify(fixture);
});
