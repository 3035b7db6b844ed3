/** Goal: an operator gets out of a full disk as docs/operations.md says, and nothing acknowledged is lost by it. */
import { expect, test } from 'vitest';
import type { Producer } from '../../client/index.ts';
import { until } from '../support/cluster-view.ts';
import { diskStage, expectSoundFiles, startAgain } from './disk-stage.ts';
import { writtenTopic } from './written-topic.ts';

const ballast = { name: 'ballast', partitions: 1, config: { 'segment.bytes': '4000000' } };
const value = Buffer.alloc(500_000);

function sendBallast(producer: Producer): Promise<unknown> {
  return producer.send({ topic: ballast.name, value });
}

test.for(['ext4', 'btrfs'] as const)(
  'a node that has filled its %s goes on once retention has made room',
  async (kind, context) => {
    const stage = await diskStage(context, [kind], { 'disk-reserve-bytes': '200000000' });
    const { cluster, client } = stage;
    const node = cluster.node(1);
    const written = await writtenTopic(stage, 1);
    await client.admin.createTopic(ballast);
    const producer = client.producer();
    const sends: Promise<unknown>[] = [];
    const isFull = (): Promise<number | undefined> => {
      sends.push(sendBallast(producer).catch(() => undefined));
      return node.metric('highwater_disk_full');
    };
    await until(isFull, (told) => told === 1, 'a full disk', 60_000);

    await client.admin.alterTopic(ballast.name, { 'retention.bytes': 1 });
    await Promise.all(sends);
    await written.acknowledges(50);
    await written.expectKept();
    await expectSoundFiles(stage);
  },
);

test('a node that was killed on a disk which a stranger has filled starts, and makes room', async (context) => {
  const stage = await diskStage(context, ['xfs'], { 'disk-reserve-bytes': '2000000' });
  const { cluster, client, diskOf } = stage;
  const node = cluster.node(1);
  await client.admin.createTopic(ballast);
  const producer = client.producer();
  for (let sent = 0; sent < 20; sent++) await sendBallast(producer);
  const written = await writtenTopic(stage, 1);
  await written.acknowledges(50);

  await diskOf(node).fill();
  await node.kill('SIGKILL');
  await startAgain(node);
  expect(await node.metric('highwater_disk_free_bytes')).toBeLessThan(2_000_000);

  await client.admin.deleteTopic(ballast.name);
  await written.acknowledges(50);
  await written.expectKept();
  await expectSoundFiles(stage);
});
