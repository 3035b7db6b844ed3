import { beforeEach, describe, expect, it } from 'vitest';
import { hideTransactions } from '../../../../broker/api/fetch/transaction-filter.ts';
import { dumpLog } from '../../../../broker/storage/inspect/log-dump.ts';
import { withOfflineDirectory } from '../../../../broker/storage/inspect/offline-directory.ts';
import type { CommittedRead } from '../../../../broker/storage/log/log-transactions.ts';
import { defaultLogConfig, type LogConfig } from '../../../../broker/storage/log-config.ts';
import { encodeLogKeyAt } from '../../../../broker/storage/log-key.ts';
import { LogChanges, logTables } from '../../../../broker/storage/log-store.ts';
import { segmentFileName } from '../../../../broker/storage/segment/segment-files.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { batchHeaders } from '../../../../proto/records/batch-header.ts';
import { batchHeaderBytes } from '../../../../proto/records/batch-layout.ts';
import { isTransactional } from '../../../../proto/records/control-batch.ts';
import type { KeyValueChange } from '../../../../proto/runtime/key-value.ts';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import { flipBit } from '../../../support/runtime/disk-damage.ts';
import { decodeBatches } from '../cleaner/keyed-batches.ts';
import { keyOf, LogWorld, readWhole } from '../log-world.ts';
import { TransactionScript } from '../transaction-script.ts';

let world: LogWorld;
let script: TransactionScript;

/** Every batch gets its own segment. */
async function start(config: Partial<LogConfig> = {}, reserveBytes = 0): Promise<void> {
  world = new LogWorld();
  script = new TransactionScript();
  world.config = { ...defaultLogConfig, segmentBytes: 100, retentionMs: -1, ...config };
  world.limits = { reserveBytes, tailCacheBytes: 0 };
  await world.start();
  await world.create();
}

async function append(steps: string): Promise<void> {
  const log = world.log();
  for (const step of steps.split(' ')) {
    expect(log.append([script.batch(step, log.logEndOffset)]).kind).toBe('accepted');
    await world.settle();
  }
}

function raiseWatermark(): void {
  world.log().setHighWatermark(world.log().logEndOffset);
}

async function replicate(steps: string): Promise<void> {
  await append(steps);
  raiseWatermark();
}

function valuesOf(read: CommittedRead): (string | null)[] {
  return hideTransactions(read)
    .buffers.flatMap(decodeBatches)
    .flatMap(({ records }) => records.map(({ value }) => value));
}

async function readCommitted(): Promise<string> {
  const { transactions, logStartOffset } = world.log();
  const upTo = transactions.lastStableOffset ?? logStartOffset;
  const values = [];
  for (let from = logStartOffset; from < upTo;) {
    const read = await world.run(
      Promise.resolve(transactions.read({ from, upTo, maxBytes: 1000 })),
    );
    values.push(...valuesOf(read));
    from = read.endOffset;
  }
  return values.join(' ');
}

function abortMarkers(): number[] {
  return world
    .log()
    .transactions.abortedBetween(0, world.log().logEndOffset)
    .list()
    .map(({ markerOffset }) => markerOffset);
}

async function stopAndChangeStore(changes: readonly KeyValueChange[]): Promise<void> {
  await world.stop();
  const meta = await world.stores
    .mount()
    .open('/data/meta', { durability: 'synced', tables: logTables });
  await meta.commit(changes);
}

const loseSnapshots = () =>
  stopAndChangeStore(new LogChanges().truncateProducers(keyOf(0), 0).list);

describe('transactions of a log', () => {
  it.each<[string, () => Promise<unknown>]>([
    ['unloading', () => world.run(world.log().checkpoints.take('unload'))],
    ['a restart', () => world.stop().then(() => world.start())],
    ['a crash', () => world.crash()],
  ])('keeps open and aborted transactions across %s', async (_name, interrupt) => {
    await start();
    await replicate('1:k=a 2:k=b 1:abort 1:k=c');
    await world.run(world.log().checkpoints.flush());
    await replicate('2:commit 1:abort 3:k=d k=e');
    await interrupt();
    raiseWatermark();
    expect(await readCommitted()).toBe('b');
    await replicate('3:commit');
    expect(await readCommitted()).toBe('b d e');
    expect(abortMarkers()).toEqual([2, 5]);
  });

  it('holds the LSO across a restart while the marker is above the high watermark', async () => {
    await start();
    await replicate('k=a 1:k=b');
    await append('1:commit');
    await world.stop();
    await world.start();
    expect(await readCommitted()).toBe('a');
    raiseWatermark();
    expect(await readCommitted()).toBe('a b');
  });

  it('reopens a transaction whose marker is truncated, and forgets its abort', async () => {
    await start();
    await replicate('1:k=a');
    await append('1:abort');
    await world.run(world.log().checkpoints.flush());
    await world.run(world.log().truncation.truncateTo(offset(1), { keepCopy: false }));
    expect(world.log().transactions.open?.get(1)).toMatchObject({ firstOffset: 0 });
    await replicate('1:commit');
    expect(await readCommitted()).toBe('a');
  });

  it('forgets all transactions when the log is reset', async () => {
    await start();
    await replicate('1:k=a 1:abort 2:k=b');
    await world.run(world.log().checkpoints.flush());
    await world.run(world.log().truncation.resetTo(offset(0)));
    await replicate('1:k=c 1:commit k=d');
    expect(await readCommitted()).toBe('c d');
  });

  it('reports no LSO until a lost snapshot has been replayed', async () => {
    await start();
    await replicate('1:k=a 1:abort k=b 2:k=c');
    await loseSnapshots();
    await world.start();
    expect(world.log().transactions.lastStableOffset).toBeUndefined();
    await world.settle();
    expect(await readCommitted()).toBe('b');
  });

  it('fails the log if a flipped bit would turn an abort into a commit', async () => {
    await start();
    await replicate('1:k=a 1:abort k=b');
    const path = `${world.log().files.folder}/${segmentFileName(offset(1))}`;
    await loseSnapshots();
    const markerTypeAt = batchHeaderBytes + 8;
    flipBit(world.disk, path, 8 * markerTypeAt);
    await world.start();
    const failures: string[] = [];
    world.log().listener = { onStored() {}, onFailure: ({ code }) => failures.push(code) };
    expect(await readCommitted()).toBe('');
    await world.settle();
    expect(failures).toEqual(['CORRUPT_LOG']);
    expect(await readCommitted()).toBe('');
  });

  it('fails a committed read if a saved abort is corrupt', async () => {
    await start();
    await replicate('1:k=a 1:abort');
    await stopAndChangeStore([
      { table: 'log-aborted', key: encodeLogKeyAt(keyOf(0), 1), value: Buffer.alloc(37, 1) },
    ]);
    await world.start();
    await expect(readCommitted()).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
  });

  it('stops retention at an open transaction, and forgets the aborts that it deletes', async () => {
    await start({ retentionBytes: 0 });
    await replicate('1:k=a 1:abort 2:k=b k=c k=d');
    expect(await world.run(world.log().retention.apply())).toBe(2);
    expect(abortMarkers()).toEqual([]);
  });

  it('hides the rest of an aborted transaction whose start was deleted', async () => {
    await start();
    await replicate('1:k=a 1:k=b 1:abort k=c');
    await world.run(world.log().retention.deleteRecords(offset(1)));
    await world.crash();
    expect(await readCommitted()).toBe('c');
  });

  it('appends a marker, but no records, to the disk reserve', async () => {
    await start({}, 10_000);
    await replicate('1:k=a');
    world.disk.capacityBytes = world.disk.usedBytes + 9_000;
    await world.crash();
    expect(world.log().append([script.batch('k=b', 1)])).toMatchObject({ code: 'DISK_FULL' });
    await replicate('1:commit');
    expect(await readCommitted()).toBe('a');
  });

  it('shows transactional batches and markers in a log dump', async () => {
    await start();
    await replicate('k=a 1:k=b 1:abort');
    await world.stop();
    const { clock } = world.time;
    const ports = { fs: world.disk.mount(clock), stores: world.stores.mount(clock), clock };
    const roles: unknown[] = [];
    const request = { folder: `/data/logs/${keyOf(0).topicId}-0`, from: 0, to: 3 };
    await world.run(
      withOfflineDirectory(ports, '/data', (directory) =>
        dumpLog(directory, request, (line) => roles.push(line['transaction'])),
      ),
    );
    expect(roles).toEqual([undefined, 'data', 'abort']);
  });
});

describe('compaction of transactions', () => {
  beforeEach(() => start({ compaction: { minDirtyRatio: 0, minLagMs: 0, deleteRetentionMs: 0 } }));

  async function compact(mayDropTombstones = true): Promise<void> {
    const request = {
      throttle: new TokenBucket(world.clock, 1e9),
      maxMapBytes: 65_536,
      mayDropTombstones,
    };
    await world.run(world.directory.compact(keyOf(0), request));
  }

  async function transactionalOffsets(): Promise<number[]> {
    const headers = [...batchHeaders(await readWhole(world, world.log()))];
    return headers.filter(isTransactional).map(({ baseOffset }) => baseOffset);
  }

  it('lets neither an aborted nor an open record supersede a committed one', async () => {
    await replicate('k=old 1:k=a 1:commit 1:k=b 1:abort 2:k=c x=y x=z');
    await compact();
    await replicate('2:abort');
    expect(await readCommitted()).toBe('a y z');
  });

  it('drops markers only in a later pass, and only if every replica has them', async () => {
    await replicate('1:k=a 1:commit 1:j=b 1:abort x=1');
    await compact();
    expect(await transactionalOffsets()).toEqual([1, 3]);
    await replicate('x=2');
    await compact(false);
    expect(await transactionalOffsets()).toEqual([1, 3]);
    await replicate('1:i=c 1:commit');
    await compact();
    expect(await transactionalOffsets()).toEqual([7]);
    expect(abortMarkers()).toEqual([]);
    await loseSnapshots();
    await world.start();
    expect(world.log().transactions.open).toBeUndefined();
    await world.settle();
    expect(await readCommitted()).toBe('a 2 c');
  });

  it('hides an aborted batch whose read overlaps the compaction that forgets its abort', async () => {
    await replicate('1:k=a 1:abort x=1');
    await world.run(world.log().checkpoints.flush());
    world.disk.latency = ({ kind }) => (kind === 'read' ? 500 : 0);
    const reading = world
      .log()
      .transactions.read({ from: offset(0), upTo: offset(2), maxBytes: 1000 });
    await world.settle();
    world.disk.latency = () => 0;
    await compact();
    expect(valuesOf(await world.run(Promise.resolve(reading)))).toEqual([]);
  });
});
