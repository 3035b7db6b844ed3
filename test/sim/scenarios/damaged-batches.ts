/** Scenarios in which replicas repair each other's batches, shared by tests and mutants. */
import { deepStrictEqual, ok, rejects, strictEqual } from 'node:assert';
import { offset } from '../../../proto/model/offset.ts';
import { layout } from '../../../proto/records/batch-layout.ts';
import { batch } from '../../broker/storage/batches.ts';
import { flipBit, truncateFile } from '../../support/runtime/disk-damage.ts';
import { copyStorage } from '../cluster/machine-storage.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { contentOf, deleteFile, filesIn, overwrite } from '../damage/log-files.ts';
import { deleteLogRows } from '../damage/row-faults.ts';
import { type DamageScene, type KeyValue, startDamageScene } from '../damage/scene.ts';

export const record = (key: number | string, bytes = 500): KeyValue => ({
  key: `k${key}`,
  value: `v${key}`.padEnd(bytes),
});

const slowScrub = { 'cleaner-check-ms': '10000' };

/** Topic `t` has 40 batches of one record. */
export async function withBatches(config: Record<string, string> = {}): Promise<DamageScene> {
  const scene = await startDamageScene({ t: config });
  for (let at = 0; at < 40; at++) await scene.send('t', record(at));
  await scene.time.advance(100);
  return scene;
}

/** Returns a function that damages the batch at an offset. It goes by the files as they are now. */
export function damagerOf(scene: DamageScene, node: SimNode, topic = 't') {
  const batches = scene.batches(node, topic);
  return (at: number, how: 'flip' | 'zero' | { readonly byte: number } = 'flip'): void => {
    const batch = batches.find(({ header }) => header.lastOffset >= at);
    ok(batch !== undefined, `node ${node.id} has no batch at offset ${at}`);
    const { path, header } = batch;
    if (how === 'zero') overwrite(node.disk, path, header.at, Buffer.alloc(header.byteLength));
    else
      flipBit(
        node.disk,
        path,
        8 * (header.at + (how === 'flip' ? header.byteLength - 5 : how.byte)),
      );
  };
}

/** Starts the brokers, and throws unless every record comes back and the partition takes writes. */
export async function expectRecovery(scene: DamageScene): Promise<void> {
  for (const node of scene.brokers) node.start();
  await scene.expectRepaired();
  await scene.send('t', record('later'));
  await scene.expectRepaired();
  await scene.expectRecords();
  strictEqual(scene.state('t')?.uncleanEpoch, undefined);
}

/** Every replica has a flipped bit in another batch. After a crash, recovery is what finds them. */
export async function expectScatteredDamageRepaired(
  stop: 'shutdown' | 'crash',
): Promise<DamageScene> {
  const scene = await withBatches();
  if (stop === 'shutdown') await scene.stopBrokers();
  for (const node of scene.brokers) node.kill();
  for (const [index, node] of scene.brokers.entries()) damagerOf(scene, node)(10 * (index + 1));
  await expectRecovery(scene);
  strictEqual(scene.world.reached.get('batches-repaired'), 3);
  return scene;
}

/** The followers crash with the first batch of a new epoch damaged, before any checkpoint has covered it. */
export async function expectEpochStartRepaired(): Promise<void> {
  const scene = await withBatches();
  const [, leader] = scene.brokers;
  await scene.run(
    scene.client.admin.electLeader({ topic: 't', partition: 0 }, { leader: leader.id }),
  );
  await scene.time.advance(200);
  for (let at = 40; at < 50; at++) await scene.send('t', record(at));
  await scene.time.advance(100);
  for (const node of scene.brokers) node.kill();
  for (const node of scene.brokers) damagerOf(scene, node)(node === leader ? 45 : 40, 'zero');
  await expectRecovery(scene);
  strictEqual(scene.world.reached.has('log-tail-truncated'), false);
}

/** A block of another topic, whose batches have the same offsets and sizes, lands at a file's start. */
export async function expectForeignBatchesReplaced(isAskedFor = false): Promise<void> {
  const scene = await startDamageScene({ t: {}, other: {} });
  for (let at = 10; at < 40; at++)
    for (const topic of ['t', 'other'])
      await scene.send(topic, { key: `${at}`, value: topic.padEnd(500, topic) });
  await scene.stopBrokers();
  const [node] = scene.brokers;
  const foreign = Buffer.concat(scene.batches(node, 'other').map(({ bytes }) => bytes));
  overwrite(node.disk, scene.batches(node, 't')[0]?.path ?? '', 0, foreign.subarray(0, 4_096));
  if (isAskedFor) {
    // Another replica needs those batches before the first has found out.
    const [, other] = scene.brokers;
    node.overrides.set('cleaner-check-ms', '1000');
    deleteFile(other.disk, scene.batches(other, 't')[0]?.path ?? '');
  }
  await expectRecovery(scene);
}

/** After a crash, two logs have a block of another topic with far higher offsets just before their ends. */
export async function expectEndFoundPastForeignBatches(): Promise<void> {
  const scene = await startDamageScene({ t: {}, other: {} });
  for (let at = 0; at < 40; at++) await scene.send('other', record(at, 100));
  for (let at = 0; at < 20; at++) await scene.send('t', record(at));
  await scene.time.advance(100);
  for (const node of scene.brokers) node.kill();
  for (const node of scene.brokers.slice(1)) {
    const foreign = Buffer.concat(scene.batches(node, 'other').map(({ bytes }) => bytes));
    overwrite(node.disk, scene.batches(node, 't')[0]?.path ?? '', 4_096, foreign.subarray(-2_048));
  }
  damagerOf(scene, scene.brokers[0])(17);
  await expectRecovery(scene);
  strictEqual(scene.world.reached.has('log-tail-truncated'), false);
}

/** After a crash, a log starts with a block of another topic, which has more offsets than the whole log. */
export async function expectOverlappingBlockReplaced(segmentBytes: string): Promise<void> {
  const scene = await startDamageScene({ t: { 'segment.bytes': segmentBytes }, other: {} });
  for (let at = 0; at < 20; at++) await scene.send('other', record('other', 100));
  for (let at = 0; at < 10; at++) await scene.send('t', record(at));
  await scene.time.advance(100);
  const [node] = scene.brokers;
  node.kill();
  const foreign = Buffer.concat(scene.batches(node, 'other').map(({ bytes }) => bytes));
  overwrite(node.disk, scene.batches(node, 't')[0]?.path ?? '', 0, foreign.subarray(0, 2_048));
  node.start();
  await scene.expectRepaired();
  await scene.expectRecords();
}

/**
 * One replica starts with a block of another topic, which has all or most of the log's offsets. It also has
 * the only copy of a later batch. The others find their damage first.
 */
export async function expectForeignBlockNotCopied(offsets: 'all' | 'most'): Promise<void> {
  await expectRecovery(await overlapLaterBatches(offsets));
}

/** The foreign block has the offset of a batch's only copy, and no trusted copy contradicts the block. */
export async function expectBatchAfterForeignBlockKept(): Promise<void> {
  const scene = await overlapLaterBatches('most', 2);
  await expectLostEverywhere(scene, '2-3');
}

/** The other replicas lack offset 3, and `lost` if it is given. */
async function overlapLaterBatches(offsets: 'all' | 'most', lost?: number): Promise<DamageScene> {
  const scene = await startDamageScene({ t: {}, other: {} });
  for (let at = 0; at < 20; at++) await scene.send('other', record('other', 600));
  const sizes = [1_400, 1_400, 1_400, ...(offsets === 'all' ? [1_400, 1_400] : [99, 99, 99, 99])];
  for (const [at, bytes] of sizes.entries()) await scene.send('t', record(at, bytes));
  await scene.stopBrokers();
  const [node, ...others] = scene.brokers;
  const foreign = Buffer.concat(scene.batches(node, 'other').map(({ bytes }) => bytes));
  overwrite(node.disk, scene.batches(node, 't')[0]?.path ?? '', 0, foreign.subarray(0, 4_096));
  node.overrides.set('cleaner-check-ms', '1000');
  for (const damage of others.map((other) => damagerOf(scene, other))) {
    damage(3);
    if (lost !== undefined) damage(lost);
  }
  return scene;
}

/** A log starts with a block of another topic, and is read before the scrubber has found that. */
export async function expectForeignBlockNotServed(): Promise<void> {
  const { scene, expectRefused } = await misplaceFirstBlock({ settings: slowScrub });
  for (const node of scene.brokers) node.start();
  await scene.time.advance(500);
  await expectRefused();
  await scene.expectRepaired(300_000);
  await scene.expectRecords();
}

/** Stops the brokers, and gives the first one a first block of another topic. */
async function misplaceFirstBlock(options?: Parameters<typeof startDamageScene>[1]) {
  const scene = await startDamageScene({ t: {}, other: {} }, options);
  for (let at = 0; at < 20; at++) await scene.send('other', record('other', 600));
  for (let at = 0; at < 10; at++) await scene.send('t', record(at, 700));
  await scene.stopBrokers();
  const [node] = scene.brokers;
  const foreign = Buffer.concat(scene.batches(node, 'other').map(({ bytes }) => bytes));
  overwrite(node.disk, scene.batches(node, 't')[0]?.path ?? '', 0, foreign.subarray(0, 4_096));
  const read = async () =>
    scene.replica(node, 't')?.reader.read({ from: offset(0), maxBytes: 1, upTo: offset(10) });
  return { scene, expectRefused: () => rejects(scene.run(read()), { code: 'CORRUPT_LOG' }) };
}

/** The repair has found the damage after the block, and waits for the other replicas. */
export async function expectForeignBlockNotServedMeanwhile(): Promise<void> {
  const { scene, expectRefused } = await misplaceFirstBlock();
  const [node, ...others] = scene.brokers;
  node.start();
  await scene.time.advance(30_000);
  await expectRefused();
  for (const each of others) each.start();
  await scene.expectRepaired();
  await scene.expectRecords();
}

/** The replica with the foreign block has the only copy of the batch that follows it. */
export async function expectForeignBlockSpliced(): Promise<void> {
  const { scene } = await misplaceFirstBlock();
  for (const node of scene.brokers.slice(1)) damagerOf(scene, node)(6);
  for (const node of scene.brokers) node.start();
  await scene.expectRepaired();
  await scene.expectRecords();
}

/**
 * One replica starts with a block of another topic, and has lost its second segment, so the block does not
 * reach the end of the first. Another needs some of those offsets while the only whole replica is down.
 */
export async function expectForeignBlockNotPreferred(loss: 'batch' | 'segment'): Promise<void> {
  const scene = await startDamageScene({ t: { 'segment.bytes': '4096' }, other: {} });
  for (let at = 0; at < 20; at++) await scene.send('other', record('other', 600));
  for (let at = 0; at < 12; at++) await scene.send('t', record(at, 1_200));
  await scene.stopBrokers();
  const [needy, misled, whole] = scene.brokers;
  const [first = '', second = ''] = filesIn(misled.disk, scene.folder('t'));
  const foreign = Buffer.concat(scene.batches(misled, 'other').map(({ bytes }) => bytes));
  overwrite(misled.disk, first, 0, foreign.subarray(0, 4_096));
  deleteFile(misled.disk, second);
  if (loss === 'batch') damagerOf(scene, needy)(1);
  else deleteFile(needy.disk, first);
  for (const node of [needy, misled]) node.start();
  await scene.time.advance(10_000);
  whole.start();
  await scene.expectRepaired();
  await scene.expectRecords();
}

/** The only first segment that is left is a block of another topic, which has more offsets. */
export async function expectForeignSegmentReportedLost(): Promise<void> {
  const scene = await startDamageScene({ t: { 'segment.bytes': '4096' }, other: {} });
  for (let at = 0; at < 20; at++) await scene.send('other', record('other', 600));
  for (let at = 0; at < 12; at++) await scene.send('t', record(at, 1_200));
  await scene.stopBrokers();
  const [misled, ...others] = scene.brokers;
  const [first = ''] = filesIn(misled.disk, scene.folder('t'));
  const foreign = Buffer.concat(scene.batches(misled, 'other').map(({ bytes }) => bytes));
  overwrite(misled.disk, first, 0, foreign.subarray(0, 4_096));
  for (const { disk } of others) deleteFile(disk, first);
  await expectLostEverywhere(scene, '0-3');
}

async function expectLostEverywhere(scene: DamageScene, offsets: string): Promise<void> {
  for (const node of scene.brokers) node.start();
  await scene.time.advance(30_000);
  for (const node of scene.brokers) {
    const ranges = node.running?.broker?.replicaManager?.batchRepairs.unrepaired() ?? [];
    deepStrictEqual(
      ranges.map(({ obstacle, from, to }) => `${obstacle} ${from}-${to}`),
      [`lost ${offsets}`],
    );
  }
}

/** The brokers crash with a raised epoch in the batch before the last, which makes the last look wrong. */
export async function expectBatchAfterWrongEpochKept(): Promise<void> {
  const scene = await withBatches();
  for (const node of scene.brokers) node.kill();
  const [first, ...others] = scene.brokers;
  damagerOf(scene, first)(10);
  for (const node of others) damagerOf(scene, node)(38, { byte: layout.leaderEpoch });
  await expectRecovery(scene);
  strictEqual(scene.world.reached.has('log-tail-truncated'), false);
}

/** A broker crashes with a raised epoch in its last batch, which nothing after it contradicts. */
export async function expectWrongLastEpochRepaired(): Promise<void> {
  const scene = await withBatches();
  for (const node of scene.brokers) node.kill();
  damagerOf(scene, scene.brokers[0])(39, { byte: layout.leaderEpoch + 1 });
  await expectRecovery(scene);
}

/** A follower has crashed as one of version 0.1.0 could: with one batch of an epoch that it has only verified. */
export async function expectBatchOfNewEpochKept(): Promise<void> {
  const scene = await withBatches();
  const [follower, leader] = scene.brokers;
  await scene.run(
    scene.client.admin.electLeader({ topic: 't', partition: 0 }, { leader: leader.id }),
  );
  await scene.time.advance(200);
  follower.kill();
  await scene.send('t', record(40));
  for (const node of scene.brokers) node.kill();
  const [path = ''] = filesIn(leader.disk, scene.folder('t'));
  follower.disk.replaceContent(path, contentOf(leader.disk, path));
  await expectRecovery(scene);
  strictEqual(scene.world.reached.has('log-tail-truncated'), false);
}

/** The leader rebuilds its producers from a log in which a batch claims more sequences than it had. */
export async function expectDamagedSequenceIgnored(): Promise<void> {
  const scene = await startDamageScene({ t: {} }, { settings: slowScrub });
  for (let at = 0; at < 5; at++) await scene.send('t', record(at));
  await scene.stopBrokers();
  const [leader] = scene.brokers;
  await scene.run(deleteLogRows(scene.world, leader, 'log-producers'));
  damagerOf(scene, leader)(3, { byte: layout.lastOffsetDelta + 2 });
  for (const node of scene.brokers) node.start();
  await scene.time.advance(500);
  await scene.run(
    scene.client.admin.electLeader({ topic: 't', partition: 0 }, { leader: leader.id }),
  );
  await scene.send('t', record('later'));
  await scene.expectRepaired(300_000);
  await scene.expectRecords();
}

/** A follower's log is never quiet for long enough to be checkpointed, and nothing reads its files. */
export async function expectSlowLogScrubbed(): Promise<void> {
  const scene = await withBatches({ flush: 'os' });
  const [, follower] = scene.brokers;
  damagerOf(scene, follower)(20);
  for (let at = 40; at < 50; at++) {
    await scene.send('t', record(at));
    await scene.time.advance(1_000);
  }
  strictEqual(scene.world.reached.get('batches-repaired'), 1);
  await scene.expectRecords();
}

/** A replica loses its first segment, and the metadata that says where its log starts. */
export async function expectLostStartCopied(): Promise<void> {
  const scene = await withBatches({ 'segment.bytes': '4096' });
  const [node] = scene.brokers;
  await scene.stopBrokers();
  deleteFile(node.disk, scene.batches(node, 't')[0]?.path ?? '');
  await scene.run(deleteLogRows(scene.world, node));
  await expectRecovery(scene);
}

/** A replica must rebuild its list of aborted transactions while the segment with an abort is missing. */
export async function expectAbortsOfMissingSegmentKept(fault: string): Promise<void> {
  const scene = await startDamageScene({ t: { 'segment.bytes': '4096' } });
  await scene.transact('t', 'abort', record('aborted'));
  for (let at = 0; at < 20; at++) await scene.send('t', record(at));
  await scene.stopBrokers();
  const [node] = scene.brokers;
  const [path = ''] = filesIn(node.disk, scene.folder('t'));
  if (fault === 'deleted') deleteFile(node.disk, path);
  else truncateFile(node.disk, path, 0);
  await scene.run(deleteLogRows(scene.world, node, 'log-aborted'));
  for (const each of scene.brokers) each.start();
  await scene.time.advance(500);
  await scene.send('t', record('during the repair'));
  await expectRecovery(scene);
}

/** No replica has offset 20. Returns once that has been reported. */
export async function expectLossReported(): Promise<DamageScene> {
  const scene = await withBatches();
  await scene.stopBrokers();
  for (const node of scene.brokers) damagerOf(scene, node)(20, 'zero');
  for (const node of scene.brokers) node.start();
  await scene.time.advance(20_000);
  strictEqual(scene.world.reached.get('records-lost'), 3);
  await scene.send('t', record('later'));
  for (const node of scene.brokers) {
    const read = async (from: number) =>
      scene
        .replica(node, 't')
        ?.reader.read({ from: offset(from), maxBytes: 1_000_000, upTo: offset(40) });
    strictEqual((await scene.run(read(0)))?.endOffset, 20);
    await rejects(scene.run(read(20)), {
      code: 'CORRUPT_LOG',
      message: /no other replica has supplied offset 20;/,
    });
    strictEqual((await scene.run(read(21)))?.endOffset, 40);
  }
  return scene;
}

const compacted = {
  'cleanup.policy': 'compact',
  'segment.bytes': '4096',
  'min.cleanable.dirty.ratio': '0',
  'delete.retention.ms': '1',
};

/**
 * The first broker has compacted away a deleted key with its tombstone, and an aborted record with its
 * marker. The others have not compacted at all. Each filler takes up a segment.
 */
export async function withUnevenCompaction(): Promise<DamageScene> {
  const scene = await startDamageScene(
    { t: compacted },
    { settings: { 'cleaner-check-ms': '3600000' } },
  );
  const [cleaned] = scene.brokers;
  cleaned.overrides.set('cleaner-check-ms', '200');
  cleaned.restart();
  await scene.time.advance(3_000);
  await scene.send('t', record('first', 4_000));
  await scene.send('t', record('deleted'));
  await scene.transact('t', 'abort', record('aborted'));
  await scene.send('t', record('second', 4_000));
  await scene.send('t', { key: 'kdeleted', value: null });
  for (const filler of ['third', 'fourth', 'fifth']) {
    await scene.send('t', record(filler, 4_000));
    await scene.time.advance(2_000);
  }
  const counts = scene.brokers.map(
    (node) => scene.batches(node, 't').filter(({ header }) => header.recordCount > 0).length,
  );
  deepStrictEqual(counts, [5, 9, 9]);
  await scene.stopBrokers();
  return scene;
}

/** The replica that is compacted furthest loses the place where the deleted and aborted records were. */
export async function expectNothingBroughtBack(): Promise<void> {
  const scene = await withUnevenCompaction();
  const [cleaned] = scene.brokers;
  // A shortened file does not even show how many bytes are missing.
  const hole = scene.batches(cleaned, 't').find(({ header }) => header.baseOffset === 1);
  ok(hole !== undefined);
  cleaned.disk.replaceContent(
    hole.path,
    cleaned.disk.file(hole.path).content().subarray(0, hole.header.at),
  );
  // It must not compact again before it is checked.
  cleaned.overrides.clear();
  for (const node of scene.brokers) node.start();
  await scene.time.advance(3_000);
  await rejects(scene.expectRecords(), { code: 'CORRUPT_LOG' });
  await expectRecovery(scene);
}

/** A replica that still has the deleted value loses its tombstone, which the only other one has dropped. */
export async function expectTombstoneNotLost(): Promise<void> {
  const scene = await withUnevenCompaction();
  const [, damaged] = scene.brokers;
  const tombstone = scene.batches(damaged, 't').find(({ header }) => header.baseOffset === 5);
  ok(tombstone !== undefined);
  damaged.disk.replaceContent(
    tombstone.path,
    damaged.disk.file(tombstone.path).content().subarray(0, tombstone.header.at),
  );
  damaged.overrides.set('cleaner-check-ms', '200');
  await expectRecovery(scene);
}

/** A leader's last batch, which no follower has, is damaged. */
export async function expectUncommittedTailDropped(): Promise<void> {
  const scene = await withBatches();
  const [leader, ...followers] = scene.brokers;
  for (const node of followers) node.kill();
  await scene.run(
    scene.client.producer({ acks: 'leader' }).send({ topic: 't', value: 'unreplicated' }),
  );
  await scene.time.advance(20_000);
  leader.kill();
  damagerOf(scene, leader)(40);
  leader.start();
  await scene.time.advance(1_000);
  await expectRecovery(scene);
}

/**
 * A leader's compacted log loses its end: a committed transaction, which cannot be spliced, and a batch
 * that no follower has, so that none can replace the segment.
 */
export async function expectPartlyCommittedTailRestored(): Promise<void> {
  const scene = await startDamageScene({ t: { 'cleanup.policy': 'compact' } });
  const [leader, ...followers] = scene.brokers;
  await scene.send('t', record('first', 5_000));
  await scene.transact('t', 'commit', record('committed'));
  await scene.time.advance(1_000);
  for (const node of followers) node.kill();
  const unreplicated = { topic: 't', ...record('unreplicated') };
  await scene.run(scene.client.producer({ acks: 'leader' }).send(unreplicated));
  await scene.time.advance(20_000);
  leader.kill();
  const [, lost] = scene.batches(leader, 't');
  ok(lost !== undefined);
  truncateFile(leader.disk, lost.path, lost.header.at);
  await expectRecovery(scene);
}

/** Restarts the brokers, so that no batch is served from memory. */
export async function emptyCaches(scene: DamageScene): Promise<void> {
  await scene.stopBrokers();
  for (const node of scene.brokers) node.start();
  await scene.expectRepaired();
}

/** Appends fillers until every replica has compacted all that came before them. */
async function compactFully(scene: DamageScene): Promise<void> {
  for (const filler of ['x', 'y', 'z']) {
    await scene.send('t', record(filler, 4_000));
    await scene.time.advance(1_000);
  }
}

/**
 * A follower's directory returns to a moment before a key was deleted, too recent for the controller
 * to notice. The tombstone is gone everywhere, and its batch may have had other records.
 */
export async function expectRollbackRevivesNothing(others: KeyValue[] = []): Promise<DamageScene> {
  const scene = await startDamageScene({ t: compacted });
  const [, follower] = scene.brokers;
  await scene.send('t', record('deleted'));
  for (let at = 0; at < 10; at++) await scene.send('t', record(at, 3_000));
  await scene.time.advance(100);
  const earlier = copyStorage(follower);
  await scene.send('t', { key: 'kdeleted', value: null }, ...others);
  await compactFully(scene);
  follower.loseDisk(earlier);
  await scene.time.advance(2_000);
  // It must not compact before its segments are checked.
  follower.overrides.set('cleaner-check-ms', '3600000');
  follower.start();
  await scene.time.runUntil(() => follower.running?.broker !== undefined, 10_000);
  deepStrictEqual(scene.state('t')?.suspects, []);
  await expectRecovery(scene);
  return scene;
}

/** A segment returns to its state before compaction, with a value whose tombstone has been dropped. */
export async function expectOldSegmentReplaced(
  moment: 'running' | 'stopped',
  lostTable?: string,
): Promise<void> {
  const scene = await startDamageScene({ t: compacted });
  const [node] = scene.brokers;
  await scene.send('t', record('deleted'), record('kept', 3_000));
  await scene.send('t', record('next', 3_000));
  await scene.time.advance(100);
  const [path = ''] = filesIn(node.disk, scene.folder('t'));
  const earlier = contentOf(node.disk, path);
  await scene.send('t', { key: 'kdeleted', value: null });
  await compactFully(scene);
  if (moment === 'stopped') await scene.stopBrokers();
  node.disk.replaceContent(path, earlier);
  if (lostTable !== undefined) await scene.run(deleteLogRows(scene.world, node, lostTable));
  for (const each of scene.brokers) each.start();
  await scene.time.advance(20_000);
  await expectRecovery(scene);
}

/**
 * A follower loses storage in a crash and has a damaged batch. It also has the only intact copy of a
 * later one, which the others have yet to find out.
 */
export async function expectLastCopyKept(
  loss: 'journal' | 'end' | 'metadata',
  config: Record<string, string> = {},
): Promise<void> {
  const scene = await startDamageScene({ t: config, a: {}, b: {}, c: {}, d: {}, e: {} });
  const [leader, other, loser] = scene.brokers;
  for (let at = 0; at < 40; at++) await scene.sendToAll(record(at));
  await emptyCaches(scene);
  await scene.sendToAll(record(40));
  await scene.time.advance(100);
  loser.kill();
  for (const node of [leader, other]) damagerOf(scene, node)(20);
  damagerOf(scene, loser)(5, 'zero');
  const [path = ''] = filesIn(loser.disk, scene.folder('t'));
  if (loss === 'end') truncateFile(loser.disk, path, loser.disk.file(path).size - 2_000);
  else if (loss === 'metadata') await scene.run(deleteLogRows(scene.world, loser));
  else
    for (const file of filesIn(loser.disk, '/data/journal', /journal$/))
      deleteFile(loser.disk, file);
  loser.start();
  await scene.time.runUntil(() => scene.state('t')?.suspects.includes(loser.id) === true, 10_000);
  await expectRecovery(scene);
}

/** As above, but the follower's compacted log must be replaced, which the leader cannot do alone. */
export async function expectOutdatedLogKept(): Promise<void> {
  const scene = await startDamageScene({ t: compacted });
  const [leader, follower, other] = scene.brokers;
  await scene.send('t', record('only copy', 4_000));
  await scene.send('t', record('deleted'));
  await scene.time.advance(100);
  const earlier = copyStorage(follower);
  await scene.send('t', { key: 'kdeleted', value: null });
  await compactFully(scene);
  await emptyCaches(scene);
  follower.loseDisk(earlier);
  for (const node of [leader, other]) damagerOf(scene, node)(0);
  await expectRecovery(scene);
}

/**
 * After a full outage, one eligible replica has lost its last records unnoticed, and the other has a
 * damaged batch. The third has the only copy of that, and returns last.
 */
export async function expectElectionAwaitsRepair(): Promise<void> {
  const scene = await withBatches();
  const [damaged, rolledBack, late] = scene.brokers;
  const earlier = copyStorage(rolledBack);
  for (let at = 40; at < 50; at++) await scene.send('t', record(at));
  late.kill();
  await scene.time.advance(500);
  for (const node of [damaged, rolledBack]) node.kill();
  await scene.time.advance(500);
  rolledBack.loseDisk(earlier);
  damagerOf(scene, damaged)(45);
  for (const node of [damaged, rolledBack]) node.start();
  await scene.time.advance(5_000);
  await expectRecovery(scene);
}

/**
 * After a full outage, neither eligible replica has the last records. The third has them, but cannot yet
 * reach the others to repair an earlier batch.
 */
export async function expectElectionAwaitsOutsider(): Promise<void> {
  const scene = await withBatches();
  const [emptied, rolledBack, outsider] = scene.brokers;
  const earlier = copyStorage(rolledBack);
  for (let at = 40; at < 50; at++) await scene.send('t', record(at));
  outsider.kill();
  await scene.time.advance(500);
  for (const node of [emptied, rolledBack]) node.kill();
  await scene.time.advance(500);
  rolledBack.loseDisk(earlier);
  emptied.loseDisk();
  damagerOf(scene, outsider)(20);
  scene.cluster.network.cutBoth(outsider.id, [emptied.id, rolledBack.id]);
  outsider.start();
  await scene.time.advance(1_000);
  for (const node of [emptied, rolledBack]) node.start();
  await scene.time.advance(5_000);
  scene.cluster.network.healAll();
  await expectRecovery(scene);
}

/** The first segment has all its batches within 4 KiB, and then bytes that do not belong there. */
export async function expectSurplusBytesRemoved(): Promise<void> {
  const scene = await withBatches({ 'segment.bytes': '4096' });
  const [node] = scene.brokers;
  await scene.stopBrokers();
  const [path = ''] = filesIn(node.disk, scene.folder('t'));
  node.disk.replaceContent(path, Buffer.concat([contentOf(node.disk, path), Buffer.alloc(50, 7)]));
  await expectRecovery(scene);
}

/**
 * A replica's last batch is torn, and its record holds a valid batch of offset 41, which recovery takes
 * for the end of the log. The other replicas then store `batches`, each given by its offsets.
 */
export async function expectBatchInTornRecordDropped(
  role: 'leader' | 'follower',
  batches: readonly (readonly number[])[],
): Promise<void> {
  const scene = await withBatches();
  const { leader, leaderEpoch: epoch = 0 } = scene.state('t') ?? {};
  const [first, second] = scene.brokers;
  const node = (first.id === leader) === (role === 'leader') ? first : second;
  const value = Buffer.concat([batch({ baseOffset: 41, epoch }), Buffer.alloc(300)]);
  await scene.run(scene.client.producer().send({ topic: 't', value }));
  node.kill();
  const [torn] = scene.batches(node, 't').slice(-1);
  ok(torn !== undefined && (node.id === leader) === (role === 'leader'));
  truncateFile(node.disk, torn.path, torn.header.at + torn.header.byteLength - 200);
  for (const offsets of batches) await scene.send('t', ...offsets.map((at) => record(at)));
  node.start();
  await scene.expectRepaired();
  ok(scene.world.reached.has('log-damaged'));
  const logs = scene.brokers.map((each) => scene.batches(each, 't').map(({ bytes }) => bytes));
  deepStrictEqual(logs, [logs[1], logs[2], logs[0]]);
}
