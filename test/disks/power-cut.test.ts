/**
 * Goal: what was acknowledged at `flush=ack` survives a power cut of every node at once.
 * Method: under load the three file systems are shut down without a flush, and mounted again.
 */
import { test } from 'vitest';
import { diskStage, expectSoundFiles, startAgain } from './disk-stage.ts';
import { SideWork } from './side-work.ts';
import { writtenTopic } from './written-topic.ts';

test.for([
  { partitions: 2, records: 200, cuts: 2 },
  // So many are stored by the flush journal.
  { partitions: 200, records: 4, cuts: 1 },
])(
  'records of $partitions partitions, topics and commits survive power cuts of all nodes',
  async ({ partitions, records, cuts }, context) => {
    const stage = await diskStage(context, ['ext4', 'xfs', 'btrfs'], { 'cleaner-check-ms': '100' });
    const { cluster, client, diskOf } = stage;
    const written = await writtenTopic(stage, partitions, { config: { 'segment.bytes': '8192' } });
    const work = await SideWork.begin(client);
    context.onTestFinished(() => void work.stop());
    for (let cut = 0; cut < cuts; cut++) {
      await Promise.all([written.acknowledges(records), work.goesOn()]);
      await Promise.all(cluster.nodes.map((node) => diskOf(node).shutDown()));
      await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
      await Promise.all(cluster.nodes.map((node) => diskOf(node).remount()));
      await startAgain(...cluster.nodes);
    }
    await Promise.all([work.expectKept(), written.expectKept()]);
    await expectSoundFiles(stage);
  },
);
