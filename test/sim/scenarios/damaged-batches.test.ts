import { describe, expect, it } from 'vitest';
import { layout } from '../../../proto/records/batch-layout.ts';
import { truncateFile } from '../../support/runtime/disk-damage.ts';
import { contentOf, deleteFile, filesIn } from '../damage/log-files.ts';
import {
  damagerOf,
  expectAbortsOfMissingSegmentKept,
  expectBatchAfterForeignBlockKept,
  expectBatchAfterWrongEpochKept,
  expectBatchInTornRecordDropped,
  expectBatchOfNewEpochKept,
  expectDamagedSequenceIgnored,
  expectElectionAwaitsOutsider,
  expectElectionAwaitsRepair,
  expectEndFoundPastForeignBatches,
  expectEpochStartRepaired,
  expectForeignBatchesReplaced,
  expectForeignBlockNotCopied,
  expectForeignBlockNotPreferred,
  expectForeignBlockNotServed,
  expectForeignBlockNotServedMeanwhile,
  expectForeignBlockSpliced,
  expectForeignSegmentReportedLost,
  expectLastCopyKept,
  expectLossReported,
  expectLostStartCopied,
  expectNothingBroughtBack,
  expectOldSegmentReplaced,
  expectOutdatedLogKept,
  expectOverlappingBlockReplaced,
  expectPartlyCommittedTailRestored,
  expectRecovery,
  expectRollbackRevivesNothing,
  expectScatteredDamageRepaired,
  expectSlowLogScrubbed,
  expectSurplusBytesRemoved,
  expectTombstoneNotLost,
  expectUncommittedTailDropped,
  expectWrongLastEpochRepaired,
  record,
  withBatches,
  withUnevenCompaction,
} from './damaged-batches.ts';
import { createScraper } from './setup.ts';

describe('replicas that are all damaged, at different places', { tags: 'slow' }, () => {
  it.each(['shutdown', 'crash'] as const)('repair each other after a %s', async (stop) => {
    const { world, brokers } = await expectScatteredDamageRepaired(stop);
    expect(await createScraper(world)(brokers[0], 'repaired_batches_total')).toBe(1);
  });

  it('repair every field of a header', async () => {
    const scene = await withBatches();
    await scene.stopBrokers();
    const bytes = [7, layout.batchLength + 2, layout.leaderEpoch + 3, layout.magic, layout.crc, 26];
    for (const [index, node] of scene.brokers.entries()) {
      const damage = damagerOf(scene, node);
      for (const [at, byte] of bytes.entries()) damage(6 * at + 2 * index, { byte });
    }
    await expectRecovery(scene);
  });

  it('combine overlapping ranges, of which each batch has a single copy', async () => {
    const scene = await withBatches({ 'segment.bytes': '8192' });
    await scene.stopBrokers();
    for (const [index, node] of scene.brokers.entries()) {
      const damage = damagerOf(scene, node);
      for (let at = 5; at < 35; at++) if (Math.floor((at - 5) / 10) !== index) damage(at, 'zero');
    }
    await expectRecovery(scene);
  });

  it('restore a first, a middle and a last segment that were deleted or shortened', async () => {
    const scene = await withBatches({ 'segment.bytes': '4096' });
    await scene.stopBrokers();
    for (const [index, { disk }] of scene.brokers.entries()) {
      const paths = filesIn(disk, scene.folder('t'));
      deleteFile(disk, paths.at([0, 2, -1][index] ?? 0) ?? '');
      truncateFile(disk, paths.at([-2, 1, 3][index] ?? 0) ?? '', 1_000);
    }
    await expectRecovery(scene);
  });

  it('keep the ends of their logs after a crash, if the segment of the checkpoint is short', async () => {
    const scene = await withBatches({ 'segment.bytes': '8192' });
    await scene.time.advance(20_000);
    const checkpointed = scene.brokers.map(
      ({ disk }) => filesIn(disk, scene.folder('t')).at(-1) ?? '',
    );
    for (let at = 40; at < 70; at++) await scene.send('t', record(at));
    await scene.time.advance(100);
    for (const node of scene.brokers) node.kill();
    const [first, second, third] = scene.brokers;
    truncateFile(first.disk, checkpointed[0] ?? '', 100);
    deleteFile(second.disk, checkpointed[1] ?? '');
    damagerOf(scene, third)(65, { byte: layout.leaderEpoch + 1 });
    await expectRecovery(scene);
    expect(scene.world.reached.has('log-tail-truncated')).toBe(false);
  });

  it(
    'keep their logs after a crash, if the first batch of an epoch is damaged',
    expectEpochStartRepaired,
  );

  it(
    'keep their logs after a crash, if batches of another log precede the end',
    expectEndFoundPastForeignBatches,
  );

  it.each(['4096', '1048576'])(
    'replace a first block of another log that overlaps later batches, in segments of %s bytes',
    expectOverlappingBlockReplaced,
  );

  it('copy a first segment that was lost together with the metadata', expectLostStartCopied);

  it.each(['all', 'most'] as const)(
    'do not copy a first block of another log that has %s of their offsets',
    expectForeignBlockNotCopied,
  );

  it(
    'keep the only copy of a batch whose offset a misplaced block has',
    expectBatchAfterForeignBlockKept,
  );

  it('do not serve a first block of another log before finding it', expectForeignBlockNotServed);

  it(
    'do not serve a first block of another log while the other replicas are down',
    expectForeignBlockNotServedMeanwhile,
  );

  it('repair a first block of another log although no replica is whole', expectForeignBlockSpliced);

  it.each(['batch', 'segment'] as const)(
    'wait for a better copy of a %s than a first block that ends in damage',
    expectForeignBlockNotPreferred,
  );

  it(
    'report a first segment as lost if only a block of another log is left',
    expectForeignSegmentReportedLost,
  );

  it('repair a last batch with a wrong epoch after a crash', expectWrongLastEpochRepaired);

  it('keep the only batch of a new epoch after a crash', expectBatchOfNewEpochKept);

  it('keep a last batch that follows one with a wrong epoch', expectBatchAfterWrongEpochKept);

  it('do not take a new batch for a retry of a damaged one', expectDamagedSequenceIgnored);

  it('find damage in a log that is written slowly and steadily', expectSlowLogScrubbed);

  it('repair a compacted log in place where they have the same batches', async () => {
    const scene = await withBatches({ 'cleanup.policy': 'compact' });
    await scene.stopBrokers();
    for (const [index, node] of scene.brokers.entries())
      damagerOf(scene, node)(10 * (index + 1), 'zero');
    await expectRecovery(scene);
  });

  it('repair the log of the transaction coordinator', async () => {
    const scene = await withBatches();
    for (let at = 0; at < 3; at++) await scene.transact('t', 'commit', record(`transaction ${at}`));
    await scene.stopBrokers();
    for (const [index, node] of scene.brokers.entries())
      damagerOf(scene, node, '__transactions')(2 * index);
    await expectRecovery(scene);
    await scene.transact('t', 'commit', record('afterwards'));
  });

  it('are repaired on full disks', async () => {
    const scene = await withBatches();
    await scene.time.advance(20_000);
    for (const [index, node] of scene.brokers.entries()) {
      node.disk.capacityBytes = node.disk.usedBytes;
      damagerOf(scene, node)(10 * (index + 1));
    }
    await scene.expectRepaired();
    await scene.expectRecords();
  });
});

describe('a damaged replica', { tags: 'slow' }, () => {
  it('is repaired without an election or a change of the ISR', async () => {
    const scene = await withBatches();
    await scene.time.advance(20_000);
    const before = scene.state('t');
    damagerOf(scene, scene.brokers[0])(10);
    await expectRecovery(scene);
    expect(scene.state('t')).toEqual(before);
    expect(filesIn(scene.brokers[0].disk, '/data/kept', /./)).toEqual([]);
  });

  it('keeps its other batches until the replica with the copy returns', async () => {
    const scene = await withBatches();
    await scene.stopBrokers();
    const [first, second] = scene.brokers;
    const path = scene.batches(first, 't')[0]?.path ?? '';
    for (const node of [first, second]) damagerOf(scene, node)(10);
    const damaged = contentOf(first.disk, path);
    for (const node of [first, second]) node.start();
    await scene.time.advance(30_000);
    expect(contentOf(first.disk, path)).toEqual(damaged);
    expect(scene.world.reached.has('log-repair-waiting unreachable')).toBe(true);
    expect(scene.world.reached.has('records-lost')).toBe(false);
    await expectRecovery(scene);
  });

  it('does not keep valid batches that came from another log', () =>
    expectForeignBatchesReplaced());

  it('does not pass them on to another replica', () => expectForeignBatchesReplaced(true));

  it('holds up an election that a shorter log would win', expectElectionAwaitsRepair);

  it('does so from outside the ISR and ELR too', expectElectionAwaitsOutsider);

  it('removes the bytes after a first segment that is otherwise intact', expectSurplusBytesRemoved);

  it.each(['deleted', 'emptied'])(
    'does not forget the aborts in a first segment that was %s, if it must replay them',
    expectAbortsOfMissingSegmentKept,
  );

  it('drops a damaged tail that was never committed', expectUncommittedTailDropped);

  it(
    'gets back the committed part of a compacted tail whose end was never committed',
    expectPartlyCommittedTailRestored,
  );
});

describe('a replica that has lost storage', { tags: 'slow' }, () => {
  describe.each(['delete', 'compact'])('with cleanup.policy=%s', (policy) => {
    it.each(['journal', 'end', 'metadata'] as const)(
      'keeps the last copy of a batch after losing its %s',
      (loss) => expectLastCopyKept(loss, { 'cleanup.policy': policy }),
    );
  });

  it(
    'keeps an outdated compacted log until the leader can replace all of it',
    expectOutdatedLogKept,
  );

  it.each([
    ['alone', []],
    ['with another record', [record('other')]],
  ])('does not revive a key whose tombstone was in a batch %s', async (_, others) => {
    await expectRollbackRevivesNothing(others);
  });
});

describe('the repair of a compacted log', { tags: 'slow' }, () => {
  it.each(['running', 'stopped'] as const)(
    'replaces an old copy of a segment that appears while the node is %s',
    (moment) => expectOldSegmentReplaced(moment),
  );

  it.each(['log-compaction', 'log-segment-sizes'])(
    'replaces an old copy of a segment although the rows of %s are lost too',
    (table) => expectOldSegmentReplaced('stopped', table),
  );

  it('takes a replacement from a replica that left the ISR first in a full outage', async () => {
    const scene = await withUnevenCompaction();
    const [first, second, whole] = scene.brokers;
    await expectRecovery(scene);
    whole.kill();
    await scene.time.advance(2_000);
    for (const filler of ['a', 'b', 'c']) await scene.send('t', record(filler, 4_000));
    for (const node of [first, second]) node.kill();
    for (const { disk } of [first, second])
      deleteFile(disk, filesIn(disk, scene.folder('t'))[0] ?? '');
    for (const node of scene.brokers) node.start();
    await expectRecovery(scene);
  });

  it('keeps the new segments within segment.bytes', async () => {
    const scene = await expectRollbackRevivesNothing();
    const { disk } = scene.brokers[1];
    const sizes = filesIn(disk, scene.folder('t')).map((path) => disk.file(path).size);
    expect(scene.world.reached.get('compacted-log-outdated')).toBe(1);
    expect(Math.max(...sizes)).toBeLessThan(4_200);
  });

  it('is not needed by a follower that was only away while the others compacted', async () => {
    const scene = await withUnevenCompaction();
    const [, away] = scene.brokers;
    await expectRecovery(scene);
    away.kill();
    await scene.send('t', { key: 'kfirst', value: null });
    for (let round = 0; round < 4; round++) {
      await scene.send('t', record('again', 4_000));
      await scene.time.advance(1_000);
    }
    await expectRecovery(scene);
    expect(scene.world.reached.has('compacted-log-outdated')).toBe(false);
  });

  it('brings back neither a deleted key nor an aborted record', expectNothingBroughtBack);

  it('does not lose the tombstone of a value that it keeps', expectTombstoneNotLost);

  it.each([1, 4, 7, 9, 11, 13, 15, 17, 19])(
    'survives a power loss at step %i of a replacement',
    async (step) => {
      const scene = await withUnevenCompaction();
      const [node] = scene.brokers;
      damagerOf(scene, node)(1, 'zero');
      let steps = 0;
      node.onOperation = (kind, path) => {
        if (path.endsWith('.copied') || (steps > 0 && kind !== 'read' && kind !== 'stat')) steps++;
      };
      for (const each of scene.brokers) each.start();
      await scene.time.runUntil(() => steps >= 2 * step, 60_000);
      node.losePower();
      await expectRecovery(scene);
      expect(filesIn(node.disk, scene.folder('t'), /copied|commit|swap/)).toEqual([]);
    },
  );

  it('waits for disk space, and discards nothing meanwhile', async () => {
    const scene = await withUnevenCompaction();
    const [node] = scene.brokers;
    for (const each of scene.brokers) each.start();
    await scene.time.advance(20_000);
    damagerOf(scene, node)(1, 'zero');
    node.disk.capacityBytes = node.disk.usedBytes + 1_000;
    const before = scene.batches(node, 't');
    await scene.time.advance(20_000);
    expect(scene.world.reached.has('log-repair-failed')).toBe(true);
    expect(scene.batches(node, 't')).toEqual(before);
    expect(await createScraper(scene.world)(node, 'damaged_ranges')).toBe(1);
    node.disk.capacityBytes = 2 ** 40;
    await expectRecovery(scene);
  });
});

describe('records of which no replica has a copy', { tags: 'slow' }, () => {
  it('are reported and refused, until they are deleted', async () => {
    const scene = await expectLossReported();
    const damaged = () => createScraper(scene.world)(scene.brokers[0], 'damaged_ranges');
    expect(await damaged()).toBe(1);
    const health = await scene.run(scene.client.admin.health());
    expect(health.status).toBe('degraded');
    expect(health.problems[0]).toMatch('1 damaged range of records (offset 20 of t/0)');
    // Later scrubs find the same damage, which is no news.
    const reports = scene.world.reached.get('log-damaged');
    await scene.time.advance(130_000);
    expect(scene.world.reached.get('log-damaged')).toBe(reports);
    await scene.run(scene.client.admin.deleteRecords({ topic: 't', partition: 0, before: 21n }));
    scene.written.get('t')?.splice(0, 21);
    await scene.expectRepaired();
    await scene.expectRecords();
    expect(await damaged()).toBe(0);
  });

  it('do not keep a replica from repairing the damaged batches next to them', async () => {
    const scene = await withBatches();
    await scene.stopBrokers();
    for (const [index, node] of scene.brokers.entries()) {
      const damage = damagerOf(scene, node);
      for (const at of [
        [18, 19, 20, 21, 22, 23],
        [20, 23],
        [20, 21],
      ][index] ?? [])
        damage(at, 'zero');
    }
    for (const node of scene.brokers) node.start();
    await scene.time.advance(30_000);
    for (const { running } of scene.brokers)
      expect(running?.broker?.replicaManager?.batchRepairs.unrepaired()).toMatchObject([
        { from: 20, to: 21, obstacle: 'lost' },
      ]);
  });

  it('need an unclean election if recovery finds them and they may be uncommitted', async () => {
    const scene = await withBatches();
    for (const node of scene.brokers) node.kill();
    for (const node of scene.brokers) damagerOf(scene, node)(20);
    for (const node of scene.brokers) node.start();
    await scene.time.advance(20_000);
    expect(scene.state('t')?.leader).toBeUndefined();
    await scene.run(
      scene.client.admin.electLeader({ topic: 't', partition: 0 }, { unclean: true }),
    );
    scene.written.get('t')?.splice(20);
    await scene.expectRepaired();
    await scene.expectRecords();
  });

  it('leave an empty log after an unclean election, if the first segment is missing', async () => {
    const scene = await withBatches({ 'segment.bytes': '4096' });
    for (const node of scene.brokers) node.kill();
    for (const node of scene.brokers) {
      // This may be uncommitted, so no replica can be elected cleanly.
      damagerOf(scene, node)(37);
      deleteFile(node.disk, filesIn(node.disk, scene.folder('t'))[0] ?? '');
      node.start();
    }
    await scene.time.advance(20_000);
    await scene.run(
      scene.client.admin.electLeader({ topic: 't', partition: 0 }, { unclean: true }),
    );
    scene.written.get('t')?.splice(0);
    await scene.expectRepaired();
    await scene.send('t', record('later'));
    await scene.expectRepaired();
    await scene.expectRecords();
    const leader = scene.brokers.find(({ id }) => id === scene.state('t')?.leader);
    expect(leader && filesIn(leader.disk, '/data/kept', /./)).toHaveLength(5);
  });

  it("keep the records before them with unclean.recovery=longest, even in a log's first block", async () => {
    const scene = await withBatches({ 'unclean.recovery': 'longest' });
    for (const node of scene.brokers) node.kill();
    for (const node of scene.brokers) damagerOf(scene, node)(2, 'zero');
    for (const node of scene.brokers) node.start();
    scene.written.get('t')?.splice(2);
    await scene.expectRepaired();
    await scene.expectRecords();
  });
});

describe('a torn batch whose record holds a valid batch of the next offset', {
  tags: 'slow',
}, () => {
  it.for([
    { role: 'leader', batches: [[41], [42]] },
    { role: 'follower', batches: [[41], [42]] },
    { role: 'leader', batches: [[41, 42]] },
    { role: 'follower', batches: [[41, 42]] },
  ] as const)(
    'is discarded by a $role, if the real batches hold $batches',
    async ({ role, batches }) => {
      await expectBatchInTornRecordDropped(role, batches);
    },
  );
});
