import { describe, expect, it } from 'vitest';
import { Session } from '../../../client/session.ts';
import { readAll } from '../../client/support/records.ts';
import { truncateFile } from '../../support/runtime/disk-damage.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { recoverQuorumFrom } from '../cluster/variants/lost-quorum.ts';
import { deleteFile, filesIn, overwrite, storedBatches } from '../damage/log-files.ts';
import { corruptRow } from '../quorum/damage.ts';
import { startCluster } from './setup.ts';
import { expectRecordsAfterRecovery } from './vital-rows.ts';

/** A node that has stopped cleanly, with 40 batches in the three segments of topic `t`. */
async function stoppedNode(config: Record<string, string> = {}) {
  const { world, cluster, client } = await startCluster(['broker,controller'], 1_000, {
    settings: { 'cleaner-check-ms': '200', 'retention-check-ms': '1000' },
    tiering: { checkMs: 200, objectsPerPage: 4, orphanGraceMs: 100 },
  });
  const { time } = world;
  const run = <Value>(work: Promise<Value>) => time.complete(work, 30_000);
  const node = cluster.nodes[0] as SimNode;
  const { topicId } = await run(
    client.admin.createTopic({ name: 't', config: { 'segment.bytes': '8192', ...config } }),
  );
  const producer = client.producer({ acks: 'all' });
  const send = () => run(producer.send({ topic: 't', value: Buffer.alloc(500, 'v') }));
  for (let count = 0; count < 40; count++) await send();
  await time.advance(1_000);
  await run(node.running?.stop() ?? Promise.resolve());
  node.kill();
  const folder = `/data/logs/${topicId}-0`;
  return {
    ...{ world, cluster, client, run, node, send },
    segments: filesIn(node.disk, folder),
    zeroBatch(index: number): void {
      const batch = storedBatches(node.disk, folder)[index];
      if (batch === undefined) throw new Error(`there is no batch ${index}`);
      overwrite(node.disk, batch.path, batch.header.at, Buffer.alloc(batch.bytes.length));
    },
    async start(): Promise<void> {
      node.start();
      await time.advance(15_000);
    },
    async count(): Promise<number> {
      const options = { topic: 't', follow: false, session: new Session() };
      return (await run(readAll(client, options))).length;
    },
    problems: async () => (await run(client.admin.health())).problems,
  };
}

describe('the only replica of a partition', { tags: 'slow' }, () => {
  it('serves what is left of a shortened last segment after an unclean election', async () => {
    const scene = await stoppedNode();
    truncateFile(scene.node.disk, scene.segments.at(-1) ?? '', 1_000);
    await scene.start();
    expect((await scene.problems()).join()).toContain('offsets 29 to 39 of t/0');
    await scene.run(
      scene.client.admin.electLeader({ topic: 't', partition: 0 }, { unclean: true }),
    );
    await scene.send();
    await scene.world.time.advance(2_000);
    expect([await scene.count(), await scene.problems()]).toEqual([30, []]);
  });

  it('reports lost records across a crash, until retention has removed them', async () => {
    const scene = await stoppedNode();
    scene.zeroBatch(5);
    await scene.start();
    await scene.send();
    scene.node.losePower();
    await scene.start();
    expect(await scene.problems()).toEqual([expect.stringContaining('offset 5 of t/0')]);
    await scene.run(scene.client.admin.alterTopic('t', { 'retention.ms': '2000' }));
    await scene.world.time.advance(5_000);
    expect([await scene.count(), await scene.problems()]).toEqual([0, []]);
  });

  it('is repaired from the bucket if its topic is tiered', async () => {
    const scene = await stoppedNode({
      'remote.storage.enable': 'true',
      'remote.upload.interval.ms': '100',
    });
    scene.zeroBatch(5);
    scene.zeroBatch(4);
    deleteFile(scene.node.disk, scene.segments[1] ?? '');
    await scene.start();
    expect([await scene.count(), await scene.problems()]).toEqual([40, []]);
    expect(scene.world.reached.has('records-lost')).toBe(false);
  });
});

describe('the only voter', { tags: 'slow' }, () => {
  it.each(['quorum/vote', 'log-node/journal-floor', 'log-node/journal-files'])(
    'keeps its records when it is recovered from a damaged row %s',
    (row) => expectRecordsAfterRecovery(row),
  );

  it('redoes later journal blocks after losing a floor that lay above its last block', () =>
    expectRecordsAfterRecovery('log-node/journal-floor', { isIdle: true }));

  it.each([18, 24, 27])(
    'finds the journal blocks that it needs among %i, without its floor',
    (rounds) => expectRecordsAfterRecovery('log-node/journal-floor', { rounds }),
  );

  it('refuses to start with a damaged Raft log, until the quorum is recovered', async () => {
    const scene = await stoppedNode();
    const { world, cluster, run, node } = scene;
    const last = ({ length }: number[]) => length - 1;
    await run(corruptRow(node.storage.mount(world.time.clock), 'quorum-log', last, '/data/meta'));
    node.start();
    expect(await world.time.runUntil(() => node.state === 'down', 5_000)).toBe(true);
    expect(world.reached.has('node-failed CORRUPT_LOG')).toBe(true);
    await run(recoverQuorumFrom(cluster, node));
    await scene.start();
    expect(await scene.count()).toBe(40);
  });
});
