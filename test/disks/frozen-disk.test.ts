/**
 * Goal: the cluster goes on without a node whose disk does not answer, and takes it in again (rule B5.9).
 * Whether that node says so itself and ends, or stands still as a paused one, depends on what meets the disk first.
 */
import { expect, test } from 'vitest';
import { leaderWithIsr, until } from '../support/cluster-view.ts';
import { diskStage, expectSoundFiles } from './disk-stage.ts';
import { topic, writtenTopic } from './written-topic.ts';

test('a leader whose disk is frozen is replaced, and comes back', async (context) => {
  const stage = await diskStage(context, ['ext4', 'ext4', 'ext4'], { 'disk-stall-ms': '3000' });
  const { cluster, client, diskOf } = stage;
  const place = { topic, partition: 0 };
  const written = await writtenTopic(stage, 1);
  await written.acknowledges(50);
  const node = cluster.node(await leaderWithIsr(client, place, 3));

  await diskOf(node).freeze();
  expect(await leaderWithIsr(client, place, 2)).not.toBe(node.id);
  await written.acknowledges(50);

  await diskOf(node).thaw();
  const supervised = (): Promise<number> => {
    if (!node.isRunning) node.start();
    return node.ready().then(() => leaderWithIsr(client, place, 3));
  };
  await until(supervised, () => true, 'the node is in sync again', 60_000);
  await written.expectKept();
  await expectSoundFiles(stage);
});
