import { describe, expect, it } from 'vitest';
import { foldersIn } from '../damage/log-files.ts';
import { damagerOf, expectRecovery, withUnevenCompaction } from './damaged-batches.ts';

/** Returns once the first broker has begun this many slow disk operations of a replacement. */
async function replacingSegments(operations: number) {
  const scene = await withUnevenCompaction();
  const [node] = scene.brokers;
  const folder = scene.folder('t');
  damagerOf(scene, node)(1, 'zero');
  const { latency } = node.disk;
  let begun = 0;
  node.disk.latency = (operation) => {
    const { path } = operation;
    if (!path.startsWith(folder) || (begun === 0 && !path.endsWith('.copied')))
      return latency?.(operation) ?? 0;
    begun++;
    return 15;
  };
  for (const each of scene.brokers) each.start();
  expect(await scene.time.runUntil(() => begun >= operations, 20_000)).toBe(true);
  const { starts } = node;
  const expectRemoved = async (): Promise<void> => {
    await scene.time.advance(4_000);
    expect(node.starts).toBe(starts);
    expect(foldersIn(node.disk, '/data/logs')).not.toContain(folder);
  };
  return { scene, expectRemoved };
}

describe.each([1, 5, 11, 19])(
  'a broker at disk operation %i of a replacement',
  { tags: 'slow' },
  (operations) => {
    it('keeps running and removes the log if the topic is deleted', async () => {
      const { scene, expectRemoved } = await replacingSegments(operations);
      await scene.run(scene.client.admin.deleteTopic('t'));
      await expectRemoved();
    });

    it('gets a whole log if its replica is moved away and back', async () => {
      const { scene, expectRemoved } = await replacingSegments(operations);
      const assign = (replicas: number[]) =>
        scene.run(scene.client.admin.reassignPartition({ topic: 't', partition: 0 }, replicas));
      const all = scene.brokers.map(({ id }) => id);
      await assign(all.slice(1));
      await expectRemoved();
      await assign(all);
      await expectRecovery(scene);
    });
  },
);
