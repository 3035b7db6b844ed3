/**
 * Goal: a node whose disk fails ends with a sentence, and has afterwards what it acknowledged (rule B5.2).
 * Method: a cluster of one node, which has nobody to fetch from.
 */
import { expect, test } from 'vitest';
import { diskStage, expectSoundFiles, startAgain } from './disk-stage.ts';
import { writtenTopic } from './written-topic.ts';

test.for([1, 60])(
  'a start after a failed write-back does not believe the page cache: %i partitions',
  async (partitions, context) => {
    const stage = await diskStage(context, ['ext4']);
    const node = stage.cluster.node(1);
    const disk = stage.diskOf(node);
    // Of several pages each: the last one is written again by the next append anyway.
    const written = await writtenTopic(stage, partitions, { valueBytes: 13_000 });
    await written.acknowledges(5);

    await disk.failWriteBack();
    expect(await node.ended).toBe(1);
    await disk.mend();
    await startAgain(node);
    await written.acknowledges(5);

    expect(await node.kill('SIGTERM')).toBe(0);
    await disk.remount();
    await startAgain(node);
    await written.expectKept();
    await expectSoundFiles(stage);
  },
);

test('a node whose file system is shut down beneath it ends, and says why', async (context) => {
  const stage = await diskStage(context, ['xfs']);
  const node = stage.cluster.node(1);
  const written = await writtenTopic(stage, 1);
  await written.acknowledges(50);

  await stage.diskOf(node).shutDown();
  expect(await node.ended).toBe(1);
  expect(node.log.join('')).toContain('"node-failed"');

  await stage.diskOf(node).remount();
  await startAgain(node);
  await written.expectKept();
  await expectSoundFiles(stage);
});
