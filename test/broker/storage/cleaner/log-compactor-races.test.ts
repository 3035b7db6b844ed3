import { describe, expect, it } from 'vitest';
import type { LogRead } from '../../../../broker/storage/log/log-reader.ts';
import { defaultLogConfig } from '../../../../broker/storage/log-config.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { allOf, hang, onOperation, onPath } from '../../../support/runtime/disk-faults.ts';
import { keyOf, LogWorld } from '../log-world.ts';
import { decodeBatches, keyedBatch } from './keyed-batches.ts';

async function singleKeyLog(batches: number, tailCacheBytes = 0): Promise<LogWorld> {
  const world = new LogWorld();
  world.config = {
    ...defaultLogConfig,
    segmentBytes: 400,
    retentionMs: -1,
    compaction: { minDirtyRatio: 0, minLagMs: 0, deleteRetentionMs: 1000 },
  };
  world.limits = { reserveBytes: 0, tailCacheBytes };
  await world.start();
  const log = await world.create();
  for (let at = 0; at < batches; at++) {
    log.append([keyedBatch({ baseOffset: at }, [{ key: 'k', value: `v${at}` }])]);
    await world.settle();
  }
  log.setHighWatermark(log.logEndOffset);
  return world;
}

/** Commits a tombstone at offset 10, and enough other records to seal its segment. */
async function deleteAt10(world: LogWorld): Promise<void> {
  const log = world.log();
  for (let at = 10; at < 20; at++) {
    const record = at === 10 ? { key: 'k', value: null } : { key: 'other', value: 'v' };
    log.append([keyedBatch({ baseOffset: at }, [record])]);
    await world.settle();
  }
  log.setHighWatermark(log.logEndOffset);
}

function read(world: LogWorld, from: number): Promise<LogRead> {
  const log = world.log();
  return Promise.resolve(log.read({ from: offset(from), maxBytes: 1, upTo: log.logEndOffset }));
}

function compact(world: LogWorld): ReturnType<LogWorld['directory']['compact']> {
  const throttle = new TokenBucket(world.clock, 1e9);
  return world.directory.compact(keyOf(0), {
    throttle,
    maxMapBytes: 1024 * 1024,
    mayDropTombstones: true,
  });
}

describe('compaction concurrent with other operations', () => {
  it('does not let a read that overlaps a segment replacement cache a stale file position', async () => {
    const world = await singleKeyLog(20);
    let reads = 0;
    const hanging = world.disk.faults.add(
      ({ kind, path }) => kind === 'read' && path.endsWith('.log') && reads++ === 0,
      { kind: 'hang' },
    );
    const early = read(world, 0);
    await world.settle();
    expect(hanging.hitCount).toBe(1);

    const report = await world.run(compact(world));
    expect(report?.recordsDropped).toBeGreaterThan(0);
    await world.run(read(world, 0));
    hanging.remove();
    await world.run(early);

    for (let from = 0; from < 20; from++) {
      const found = await world.run(read(world, from));
      const [batch] = decodeBatches(Buffer.concat(found.buffers));
      expect(batch?.baseOffset).toBeLessThanOrEqual(from);
      expect(batch?.lastOffset).toBeGreaterThanOrEqual(from);
    }
  });

  it('does not replace same-sized segments that were written after a reset', async () => {
    const world = await singleKeyLog(20);
    const log = world.log();
    const hanging = world.disk.faults.add(
      ({ kind, path }) => kind === 'sync' && path.endsWith('.cleaned'),
      { kind: 'hang' },
    );
    const compacting = compact(world);
    await world.settle(100);
    expect(hanging.hitCount).toBe(1);

    await world.run(log.truncation.resetTo(offset(0)));
    for (let at = 0; at < 20; at++) {
      log.append([keyedBatch({ baseOffset: at }, [{ key: 'w', value: `v${at}` }])]);
      await world.settle();
    }
    hanging.remove();
    expect((await world.run(compacting))?.kind).toBe('changed');
    const found = await world.run(read(world, 0));
    const [batch] = decodeBatches(Buffer.concat(found.buffers));
    expect(batch?.records[0]).toMatchObject({ offset: 0, key: 'w', value: 'v0' });
  });

  it('does not report damage when a segment is truncated during the scan', async () => {
    const world = await singleKeyLog(20);
    let reads = 0;
    const hanging = world.disk.faults.add(
      ({ kind, path }) => kind === 'read' && path.endsWith('00.log') && reads++ === 0,
      { kind: 'hang' },
    );
    const compacting = compact(world);
    await world.settle(100);
    expect(hanging.hitCount).toBe(1);

    await world.run(world.log().truncation.truncateTo(offset(0), { keepCopy: true }));
    hanging.remove();
    expect(await world.run(compacting)).toMatchObject({ kind: 'changed', damage: undefined });
  });

  it('stays below the high watermark when records are deleted during planning', async () => {
    const world = await singleKeyLog(25);
    // The crash discards the indexes, so planning has to scan the segments.
    await world.crash();
    const log = world.log();
    const bases = (await world.files()).map((name) => offset(Number.parseInt(name, 10)));
    const [, second = offset(0), , watermark = offset(0)] = bases;
    expect(bases).toHaveLength(5);
    log.setHighWatermark(watermark);
    const hanging = world.disk.faults.add(
      ({ kind, path }) => kind === 'read' && path.endsWith(`${second}.log`),
      { kind: 'hang' },
    );
    const compacting = compact(world);
    await world.settle(100);
    expect(hanging.hitCount).toBe(1);
    await world.run(log.retention.deleteRecords(second));
    hanging.remove();
    await world.run(compacting);

    // Records above the high watermark may be truncated, so the last one below it must survive.
    const found = await world.run(read(world, watermark - 1));
    const [batch] = decodeBatches(Buffer.concat(found.buffers));
    expect(batch?.records[0]).toMatchObject({ offset: watermark - 1, key: 'k' });
  });

  it('leaves no file behind when its segments are deleted before the swap', async () => {
    const beforeSwap = { kind: 'sync', path: '.cleaned', segmentBytes: 400 };
    // The first read builds the map, and the second belongs to the rewrite.
    const whileWriting = { kind: 'read', path: '00.log', segmentBytes: 2000 };
    for (const { kind, path, segmentBytes } of [beforeSwap, whileWriting]) {
      const world = await singleKeyLog(20);
      const log = world.log();
      log.metadata.configure({ ...world.config, segmentBytes });
      let count = kind === 'read' ? -1 : 0;
      const hanging = world.disk.faults.add(
        (operation) => operation.kind === kind && operation.path.endsWith(path) && count++ === 0,
        { kind: 'hang' },
      );
      const compacting = compact(world);
      await world.settle(100);
      expect(hanging.hitCount).toBe(1);
      await world.run(log.retention.deleteRecords(offset(15)));
      hanging.remove();
      expect((await world.run(compacting))?.kind).toBe('changed');
      expect(await world.files()).toEqual(['00000000000000000015.log']);
    }
  });

  it('keeps a tombstone that was committed during the pass', async () => {
    const world = await singleKeyLog(10);
    const log = world.log();
    const compaction = { minDirtyRatio: 0, minLagMs: 0, deleteRetentionMs: 0 };
    log.metadata.configure({ ...world.config, compaction });
    const slow = world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.cleaned$/)), hang);
    const compacting = compact(world);
    await world.settle();
    expect(slow.hitCount).toBe(1);
    await deleteAt10(world);
    slow.remove();
    await world.run(compacting);
    const [batch] = decodeBatches(Buffer.concat((await world.run(read(world, 10))).buffers));
    expect(batch?.records).toMatchObject([{ offset: 10, key: 'k', value: null }]);
  });

  it("keeps a tombstone for one more compaction run after its key's records are removed", async () => {
    const world = await singleKeyLog(10);
    const log = world.log();
    const compaction = { minDirtyRatio: 0, minLagMs: 0, deleteRetentionMs: 0 };
    log.metadata.configure({ ...world.config, compaction });
    await deleteAt10(world);
    const recordsAt = async (at: number) =>
      decodeBatches(Buffer.concat((await world.run(read(world, at))).buffers))[0]?.records;
    const slow = world.disk.faults.add(allOf(onOperation('sync'), onPath(/\.cleaned$/)), hang);
    const compacting = compact(world);
    await world.settle();
    expect(await recordsAt(0)).toMatchObject([{ key: 'k', value: 'v0' }]);
    slow.remove();
    await world.run(compacting);
    expect(await recordsAt(10)).toMatchObject([{ key: 'k', value: null }]);
    await world.run(compact(world));
    expect(await recordsAt(10)).toEqual([]);
  });

  it('evicts compacted records from the tail cache', async () => {
    const world = await singleKeyLog(10, 10_000);
    const log = world.log();
    await deleteAt10(world);
    await world.run(compact(world));
    await world.settle(2_000);
    await world.run(compact(world));
    const keysAt = async (at: number) =>
      decodeBatches(Buffer.concat((await world.run(read(world, at))).buffers)).flatMap(
        ({ records }) => records.map(({ key }) => key),
      );
    const first = await keysAt(9);
    expect(log.isInMemory(offset(19))).toBe(true);

    const other = await world.create(1);
    await world.appendSingly(other, 2, 5_000);
    expect([first, await keysAt(10)]).toEqual([[], []]);
  });

  it('persists the high watermark before removing records', async () => {
    const world = await singleKeyLog(20);
    const log = world.log();
    log.setHighWatermark(offset(0));
    await world.run(log.checkpoints.flush());
    log.setHighWatermark(offset(20));
    const second = world.disk.faults.add(
      allOf(onOperation('sync'), onPath(/5-\d+\.cleaned$/)),
      hang,
    );
    compact(world).catch(() => undefined);
    await world.settle();
    expect(second.hitCount).toBe(1);
    world.powerLoss(new SeededRandom(1), 'drop');
    second.remove();
    await world.start();
    const [first] = decodeBatches(Buffer.concat((await world.run(read(world, 0))).buffers));
    expect(first?.records).toEqual([]);
    // Replication recopies a compacted log only if it is truncated below its high watermark.
    expect(world.log().highWatermark).toBe(20);
  });

  it.each(['read', 'write'] as const)(
    'removes no record when it is disabled during a %s',
    async (operation) => {
      const world = await singleKeyLog(20);
      const held = world.disk.faults.add(onOperation(operation), hang);
      const report = compact(world);
      await world.settle(100);
      expect(held.hitCount).toBe(1);
      world.log().metadata.configure({ ...world.config, compaction: undefined });
      held.remove();
      expect(await world.run(report)).toMatchObject({ kind: 'changed', recordsDropped: 0 });
    },
  );

  it('does not merge segments in a way that prevents retention', async () => {
    const world = await singleKeyLog(0);
    const log = world.log();
    log.metadata.configure({
      ...world.config,
      segmentBytes: 1e6,
      segmentMs: 900,
      retentionMs: 20_000,
    });
    for (let second = 0; second < 40; second++) {
      const record = { key: `k${second}`, value: 'v', timestamp: Math.floor(world.clock.wall()) };
      log.append([keyedBatch({ baseOffset: second }, [record])]);
      await world.settle(1_000);
      log.setHighWatermark(log.logEndOffset);
      await world.run(compact(world));
      await world.run(log.retention.apply());
    }
    expect(log.logStartOffset).toBeGreaterThanOrEqual(15);
    expect(log.logStartOffset).toBeLessThanOrEqual(21);
    expect((await world.run(world.files())).length).toBeLessThanOrEqual(7);
  });
});
