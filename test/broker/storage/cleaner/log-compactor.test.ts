import { beforeEach, describe, expect, it } from 'vitest';
import type { CompactionReport } from '../../../../broker/storage/cleaner/log-compactor.ts';
import type { PartitionLog } from '../../../../broker/storage/log/partition-log.ts';
import { defaultLogConfig, type LogConfig } from '../../../../broker/storage/log-config.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { gzipCodec } from '../../../../proto/records/compression/gzip.ts';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import { allOf, failWith, onOperation, onPath } from '../../../support/runtime/disk-faults.ts';
import { keyOf, LogWorld } from '../log-world.ts';
import { type DecodedBatch, decodeBatches, type KeyedRecord, keyedBatch } from './keyed-batches.ts';

const compacted: LogConfig = {
  ...defaultLogConfig,
  segmentBytes: 400,
  retentionMs: -1,
  compaction: { minDirtyRatio: 0, minLagMs: 0, deleteRetentionMs: 1000 },
};

let world: LogWorld;
let log: PartitionLog;

beforeEach(async () => {
  world = new LogWorld();
  world.config = compacted;
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  log = await world.create();
});

async function put(
  records: readonly KeyedRecord[],
  seal: Parameters<typeof keyedBatch>[0]['seal'] = {},
): Promise<void> {
  log.append([keyedBatch({ baseOffset: log.logEndOffset, seal }, records)]);
  await world.settle();
}

/** Appends `count` single-record batches that cycle through `keys` keys. */
async function putMany(count: number, keys: number): Promise<void> {
  for (let at = 0; at < count; at++) await put([{ key: `k${at % keys}`, value: `v${at}` }]);
}

async function compact(
  options: { maxMapBytes?: number; mayDropTombstones?: boolean } = {},
): Promise<CompactionReport | undefined> {
  log.setHighWatermark(log.logEndOffset);
  const throttle = new TokenBucket(world.clock, 1e9);
  const { maxMapBytes = 1024 * 1024, mayDropTombstones = true } = options;
  return world.run(world.directory.compact(keyOf(0), { throttle, maxMapBytes, mayDropTombstones }));
}

async function readAll(): Promise<DecodedBatch[]> {
  const found: DecodedBatch[] = [];
  for (let from = log.logStartOffset; from < log.logEndOffset;) {
    const request = { from, maxBytes: 1000, upTo: log.logEndOffset };
    const read = await world.run(Promise.resolve(log.read(request)));
    expect(read.endOffset).toBeGreaterThan(from);
    for (const buffer of read.buffers) found.push(...decodeBatches(buffer));
    from = read.endOffset;
  }
  return found;
}

/** The table that a consumer builds by reading from the beginning. */
function latestValues(batches: readonly DecodedBatch[]): Record<string, string | null> {
  const table: Record<string, string | null> = {};
  for (const { key, value } of batches.flatMap((batch) => batch.records)) {
    if (key !== null) table[key] = value;
  }
  return table;
}

function expectNoGaps(batches: readonly DecodedBatch[]): void {
  let next: number = log.logStartOffset;
  for (const batch of batches) {
    expect(batch.baseOffset).toBe(next);
    next = batch.lastOffset + 1;
    for (const record of batch.records) {
      expect(record.offset).toBeGreaterThanOrEqual(batch.baseOffset);
      expect(record.offset).toBeLessThanOrEqual(batch.lastOffset);
    }
  }
  expect(next).toBe(log.logEndOffset);
}

describe('log compaction', () => {
  it('keeps the latest record of each key at its offset and leaves no gaps', async () => {
    await putMany(40, 4);
    const before = await readAll();
    const report = await compact();
    const after = await readAll();
    expect(report?.kind).toBe('done');
    expect(report?.recordsDropped).toBeGreaterThan(20);
    expectNoGaps(after);
    expect(latestValues(after)).toEqual(latestValues(before));
    const offsets = new Map(
      before.flatMap((item) => item.records).map((item) => [item.offset, item]),
    );
    for (const record of after.flatMap((item) => item.records)) {
      expect(record).toEqual(offsets.get(record.offset));
    }
    expect(log.files.bytes).toBeLessThan(40 * 80);
  });

  it('keeps all records at or above the high watermark', async () => {
    await putMany(20, 1);
    log.setHighWatermark(offset(7));
    const throttle = new TokenBucket(world.clock, 1e9);
    const request = { throttle, maxMapBytes: 1e6, mayDropTombstones: true };
    await world.run(world.directory.compact(keyOf(0), request));
    const kept = (await readAll()).flatMap((item) => item.records.map((record) => record.offset));
    expect(kept).toEqual(expect.arrayContaining([7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19]));
    expect(kept).not.toContain(0);
  });

  it('keeps records without a key', async () => {
    for (let at = 0; at < 12; at++)
      await put([
        { key: null, value: `n${at}` },
        { key: 'k', value: `v${at}` },
      ]);
    await compact();
    const records = (await readAll()).flatMap((item) => item.records);
    expect(records.filter((record) => record.key === null)).toHaveLength(12);
    expect(records.filter((record) => record.key === 'k').length).toBeLessThan(6);
  });

  it('removes individual records from a compressed batch', async () => {
    const seal = { codec: gzipCodec };
    const records = Array.from({ length: 8 }, (_, at) => ({
      key: `k${at}`,
      value: 'long enough to be worth its compression '.repeat(4),
    }));
    await put(records, seal);
    await put(records.slice(0, 6), seal);
    await putMany(12, 1);
    await compact();
    const [first] = await readAll();
    expect(first?.records.map((record) => record.key)).toEqual(['k6', 'k7']);
    expect(first?.lastOffset).toBe(7);
  });

  it('keeps records younger than the minimum lag', async () => {
    world.config = {
      ...compacted,
      compaction: { minDirtyRatio: 0, minLagMs: 60_000, deleteRetentionMs: 0 },
    };
    log.metadata.configure(world.config);
    const timestamp = world.clock.wall();
    for (let at = 0; at < 12; at++) await put([{ key: 'k', value: `v${at}`, timestamp }]);
    await compact();
    expect((await readAll()).flatMap((item) => item.records)).toHaveLength(12);
    await world.settle(70_000);
    await compact();
    expect((await readAll()).flatMap((item) => item.records).length).toBeLessThan(6);
  });

  it('waits until the minimum dirty ratio is reached', async () => {
    world.config = {
      ...compacted,
      compaction: { minDirtyRatio: 0.5, minLagMs: 0, deleteRetentionMs: 0 },
    };
    log.metadata.configure(world.config);
    await putMany(40, 40);
    expect((await compact())?.kind).toBe('done');
    await putMany(10, 10);
    expect((await compact())?.kind ?? 'nothing-due').toBe('nothing-due');
    await putMany(60, 10);
    expect((await compact())?.kind).toBe('done');
  });

  it('preserves duplicate detection across a crash', async () => {
    for (let at = 0; at < 9; at++) {
      const seal = { producerId: 7, producerEpoch: 0, baseSequence: at };
      await put([{ key: 'same', value: `v${at}` }], seal);
    }
    await putMany(12, 1);
    await compact();
    const left = (await readAll()).filter((batch) => batch.producerId === 7);
    expect(left.map((batch) => batch.baseOffset)).toEqual([4, 5, 6, 7, 8]);
    await world.crash();
    log = world.log();
    for (let at = 4; at < 9; at++) {
      const verdict = log.producers.check({
        producerId: 7,
        producerEpoch: 0,
        baseSequence: at,
        lastOffsetDelta: 0,
        baseOffset: 0,
        maxTimestamp: 1,
      });
      expect(verdict).toMatchObject({ kind: 'duplicate', baseOffset: at });
    }
  });

  it('takes several passes when the keys do not fit in the offset map', async () => {
    const keys = 120;
    for (let at = 0; at < 30; at++) {
      const records = Array.from({ length: 12 }, (_, index) => ({
        key: `k${(at * 12 + index) % keys}`,
        value: `v${at}`,
      }));
      await put(records);
    }
    const before = latestValues(await readAll());
    // Only the first pass finds the log dirty enough. The others finish its work.
    log.metadata.configure({
      ...compacted,
      compaction: { minDirtyRatio: 0.9, minLagMs: 0, deleteRetentionMs: 1 },
    });
    let passes = 1;
    while ((await compact({ maxMapBytes: 0 }))?.kind === 'partial') passes++;
    expect(passes).toBeGreaterThan(3);
    const after = await readAll();
    expectNoGaps(after);
    expect(latestValues(after)).toEqual(before);
    const perKey = after.flatMap((item) => item.records).length / keys;
    expect(perKey).toBeLessThan(1.3);
  });

  it('counts a partly compacted segment as dirty, and finishes it after a restart', async () => {
    const compaction = { minDirtyRatio: 0.5, minLagMs: 0, deleteRetentionMs: 1 };
    world.config = { ...compacted, compaction };
    log.metadata.configure(world.config);
    await put(Array.from({ length: 200 }, (_, at) => ({ key: `k${at % 100}`, value: 'v' })));
    await putMany(1, 1);
    expect((await compact({ maxMapBytes: 0 }))?.kind).toBe('partial');
    expect.soft(world.directory.dirtyBytes(keyOf(0))).toBe(log.files.bytes);
    await world.stop();
    await world.start();
    log = world.log(0);
    expect(await compact()).toMatchObject({ kind: 'done', recordsDropped: 100 });
  });

  it('finishes a pass although the oldest segment is deleted while it reads the keys', async () => {
    await putMany(40, 4);
    log.setHighWatermark(log.logEndOffset);
    const throttle = new TokenBucket(world.clock, 1_000);
    const request = { throttle, maxMapBytes: 0, mayDropTombstones: true };
    const pass = world.directory.compact(keyOf(0), request);
    await world.settle(1_500);
    await world.run(log.retention.deleteRecords(offset(7)));
    expect((await world.run(pass))?.kind).toBe('done');
    expect(latestValues(await readAll())).toEqual({ k0: 'v36', k1: 'v37', k2: 'v38', k3: 'v39' });
  });

  it('merges adjacent small segments', async () => {
    await putMany(60, 2);
    await compact();
    await putMany(30, 2);
    await compact();
    const names = await world.run(world.files());
    // Uncompacted there would be 30. Segments that just shrank are merged only by the next pass.
    expect(names.filter((name) => name.endsWith('.log')).length).toBeLessThan(13);
    expect(names.filter((name) => !name.endsWith('.log'))).toEqual([]);
    expectNoGaps(await readAll());
  });

  it('leaves a valid log when it is stopped midway', async () => {
    await putMany(60, 2);
    log.setHighWatermark(log.logEndOffset);
    const throttle = new TokenBucket(world.clock, 1000);
    const running = world.directory.compact(keyOf(0), {
      throttle,
      maxMapBytes: 1e6,
      mayDropTombstones: true,
    });
    await world.settle(50);
    throttle.close();
    expect((await world.run(running))?.kind).toBe('stopped');
    expectNoGaps(await readAll());
    expect((await compact())?.kind).toBe('done');
    expectNoGaps(await readAll());
  });
});

describe('max.compaction.lag.ms', () => {
  const maxLagMs = 60_000;
  const values = async () =>
    (await readAll()).flatMap(({ records }) => records.map(({ value }) => value));

  beforeEach(() => {
    const compaction = { minDirtyRatio: 1, minLagMs: 0, maxLagMs, deleteRetentionMs: 1000 };
    world.config = { ...compacted, segmentBytes: 1e6, compaction };
    log.metadata.configure(world.config);
  });

  async function overwrite(timestamp = world.clock.wall()): Promise<void> {
    await put([{ key: 'k', value: 'old', timestamp }]);
    await put([{ key: 'k', value: 'new', timestamp }]);
  }

  it.each([
    ['the current time', undefined],
    ['a timestamp far in the future', 2 ** 50],
  ])(
    'compacts an idle active segment at the deadline when its records have %s',
    async (_, timestamp) => {
      for (let round = 0; round < 2; round++) {
        await overwrite(timestamp);
        await compact();
        await world.settle(maxLagMs - 5_000);
        expect(await compact()).toBeUndefined();
        await world.settle(5_000);
        await compact();
        expect(await values()).toEqual(['new']);
      }
      await world.settle(maxLagMs);
      expect(await compact()).toBeUndefined();
    },
  );

  it('keeps the deadline across a restart, and accepts appends after another', async () => {
    const restart = async () => {
      await world.stop();
      await world.start();
      log = world.log(0);
    };
    await overwrite();
    await world.settle(maxLagMs);
    await restart();
    await compact();
    await restart();
    await put([{ key: 'other', value: 'later' }]);
    expect(await values()).toEqual(['new', 'later']);
  });

  it('rolls once per lag, not at every check, for records with old timestamps', async () => {
    await overwrite(1);
    expect((await compact())?.kind).toBe('done');
    await overwrite(1);
    expect((await compact())?.kind).toBe('nothing-due');
    await world.settle(maxLagMs);
    await compact();
    expect(await values()).toEqual(['new']);
  });

  it('stays blocked while the disk has no room for the next segment, and then compacts', async () => {
    await overwrite();
    await world.settle(maxLagMs);
    world.disk.faults.add(allOf(onOperation('open'), onPath(/02\.log$/)), failWith('ENOSPC'));
    expect((await compact())?.kind).toBe('no-space');
    expect((await compact())?.kind).toBe('no-space');
    world.disk.faults.clear();
    await compact();
    expect(await values()).toEqual(['new']);
  });

  it('leaves overdue records above the high watermark alone', async () => {
    await overwrite(1);
    log.setHighWatermark(offset(1));
    const throttle = new TokenBucket(world.clock, 1e9);
    await world.run(
      world.directory.compact(keyOf(0), { throttle, maxMapBytes: 0, mayDropTombstones: true }),
    );
    expect(await values()).toEqual(['old', 'new']);
  });
});

describe('log compaction of tombstones', () => {
  const tombstones = (batches: readonly DecodedBatch[]): readonly unknown[] =>
    batches.flatMap((item) => item.records).filter((record) => record.value === null);

  async function deleteKey(): Promise<void> {
    await put([{ key: 'gone', value: 'was here', timestamp: 5 }]);
    await put([{ key: 'gone', value: null, timestamp: 6 }]);
    await putMany(12, 2);
    await compact();
  }

  it('keeps them, with their timestamps, until the delete retention has passed', async () => {
    await deleteKey();
    expect(tombstones(await readAll())).toEqual([
      { offset: 1, key: 'gone', value: null, timestamp: 6 },
    ]);
    await world.settle(500);
    await compact();
    expect(tombstones(await readAll())).toHaveLength(1);
    await world.settle(600);
    expect((await compact())?.kind).toBe('done');
    const after = await readAll();
    expect(tombstones(after)).toHaveLength(0);
    expect(latestValues(after)['gone']).toBeUndefined();
    expectNoGaps(after);
  });

  it('keeps them while a replica may not have them', async () => {
    await deleteKey();
    await world.settle(5000);
    await compact({ mayDropTombstones: false });
    expect(tombstones(await readAll())).toHaveLength(1);
  });
});
