/** Repairs that cannot happen at once. */
import { describe, expect, it } from 'vitest';
import { truncateFile } from '../../support/runtime/disk-damage.ts';
import { failWith, onOperation } from '../../support/runtime/disk-faults.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { deleteFile, filesIn } from '../damage/log-files.ts';
import { damagerOf, emptyCaches, expectRecovery, record, withBatches } from './damaged-batches.ts';

const unrepaired = ({ running }: SimNode) =>
  running?.broker?.replicaManager?.batchRepairs.unrepaired();

describe('a follower that an append has stopped, because its segment is too short', {
  tags: 'slow',
}, () => {
  async function stopped() {
    const scene = await withBatches();
    const [leader, other, follower] = scene.brokers;
    await scene.time.advance(20_000);
    truncateFile(follower.disk, filesIn(follower.disk, scene.folder('t'))[0] ?? '', 0);
    await scene.run(scene.client.producer({ acks: 'leader' }).send({ topic: 't', ...record(40) }));
    scene.written.get('t')?.push(record(40));
    await scene.time.advance(50);
    expect(scene.replica(follower, 't')?.isStopped).toBe(true);
    return { scene, sources: [leader, other], follower };
  }

  it('is repaired once the other replicas are back', async () => {
    const { scene, sources, follower } = await stopped();
    for (const node of sources) node.kill();
    await scene.time.advance(20_000);
    expect(unrepaired(follower)).toMatchObject([{ from: 0, obstacle: 'unreachable' }]);
    expect(scene.state('t')?.leader).toBeUndefined();
    await expectRecovery(scene);
  });

  it('is repaired if the leader is lost during the corruption scan', async () => {
    const { scene, sources, follower } = await stopped();
    follower.onOperation = (kind) => {
      if (kind === 'list') scene.time.clock.soon(() => sources[0]?.kill());
    };
    await scene.time.runUntil(() => scene.batches(follower, 't').length === 41, 30_000);
    follower.onOperation = undefined;
    expect(sources[0]?.state).toBe('down');
    await expectRecovery(scene);
  });

  it('is repaired if the first corruption scan fails', async () => {
    const { scene, follower } = await stopped();
    follower.disk.faults.add(onOperation('list'), failWith('ENOMEM'));
    await scene.time.advance(10_000);
    expect(scene.world.reached.has('batches-repaired')).toBe(false);
    follower.disk.faults.clear();
    await expectRecovery(scene);
  });
});

describe('a follower that finds corruption while its ISR expansion is in flight', {
  tags: 'slow',
}, () => {
  it('keeps its log, may be elected, and is repaired when the old leader returns', async () => {
    const scene = await withBatches();
    const { time, world, cluster } = scene;
    const [leader, follower, other] = scene.brokers;
    const [controller] = cluster.nodes;
    for (const node of [follower, other]) node.kill();
    await time.advance(5_000);
    world.network.cutBoth(leader.id, follower.id);
    follower.start();
    await time.advance(5_000);
    controller?.kill();
    world.network.healAll();
    await time.advance(5_000);
    world.network.cutBoth(leader.id, follower.id);
    damagerOf(scene, follower)(39);
    await time.runUntil(() => unrepaired(follower)?.length === 1, 60_000);
    controller?.start();
    await time.runUntil(() => scene.state('t')?.isr.includes(follower.id) === true, 30_000);
    leader.kill();
    await time.advance(5_000);
    expect(scene.state('t')?.leader).toBe(follower.id);
    expect(scene.replica(follower, 't')?.logEndOffset).toBe(40);
    world.network.healAll();
    await expectRecovery(scene);
  });
});

describe('a corrupt replica that is the last one left', { tags: 'slow' }, () => {
  it('leads with its intact records, and reports the others as lost', async () => {
    const scene = await withBatches();
    const [damaged, ...others] = scene.brokers;
    await emptyCaches(scene);
    damagerOf(scene, damaged)(39);
    for (const node of others) node.loseDisk();
    await scene.time.advance(5_000);
    for (const node of others) node.start();
    await scene.time.advance(30_000);
    expect(scene.state('t')).toMatchObject({ leader: damaged.id, uncleanEpoch: undefined });
    expect(unrepaired(damaged)).toMatchObject([{ from: 39, to: 40, obstacle: 'lost' }]);
  });
});

describe('unclean.recovery=longest', { tags: 'slow' }, () => {
  it('keeps the records of a stale replica if the in-sync one has lost its files', async () => {
    const scene = await withBatches({ 'min.insync.replicas': '1', 'unclean.recovery': 'longest' });
    const [stale] = scene.brokers;
    stale.kill();
    await scene.time.advance(20_000);
    const [leader, emptied] = scene.brokers
      .slice(1)
      .toSorted((a) => (a.id === scene.state('t')?.leader ? -1 : 1)) as [SimNode, SimNode];
    for (const path of filesIn(emptied.disk, scene.folder('t'))) deleteFile(emptied.disk, path);
    leader.loseDisk();
    await scene.time.advance(20_000);
    for (const node of scene.brokers) node.start();
    await scene.expectRepaired();
    await scene.expectRecords();
  });
});
