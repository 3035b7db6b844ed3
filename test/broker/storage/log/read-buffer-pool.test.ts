import { describe, expect, it } from 'vitest';
import type { LogRead } from '../../../../broker/storage/log/log-reader.ts';
import { ReadBufferPool } from '../../../../broker/storage/log/read-buffer-pool.ts';
import { type Offset, offset } from '../../../../proto/model/offset.ts';
import { batch } from '../batches.ts';
import { LogWorld } from '../log-world.ts';

const size = 64 * 1024;

async function manyBatches(count: number, payload: number): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, tailCacheBytes: 0, maxPooledReadBytes: 8 * 1024 * 1024 };
  await world.start();
  const log = await world.create();
  for (let at = 0; at < count; at++) {
    log.append([batch({ baseOffset: at, payload, fill: at & 0xff })]);
    await world.settle();
  }
  return world;
}

function read(world: LogWorld, from: number, maxBytes: number): Promise<LogRead> {
  const log = world.log();
  return Promise.resolve(log.read({ from: offset(from), maxBytes, upTo: log.logEndOffset }));
}

/** Checks that each batch of the read ends with its own fill byte. */
function expectBatches(found: LogRead, from: number): void {
  const bytes = Buffer.concat(found.buffers);
  const each = bytes.length / (found.endOffset - from);
  for (let at = from; at < found.endOffset; at++) {
    const end = (at - from + 1) * each;
    expect(bytes.subarray(end - 20, end)).toEqual(Buffer.alloc(20, at & 0xff));
  }
}

describe('ReadBufferPool', () => {
  it('reuses released buffers of the same size, most recent first', () => {
    const pool = new ReadBufferPool(1e6);
    const first = pool.acquire(1000);
    const second = pool.acquire(size);
    expect(first.bytes).toHaveLength(1000);
    expect(second.bytes.buffer).not.toBe(first.bytes.buffer);
    second.release();
    first.release();
    expect(pool.freeBytes).toBe(2 * size);
    expect(pool.acquire(2 * size).bytes.buffer).not.toBe(first.bytes.buffer);
    expect(pool.acquire(5).bytes.buffer).toBe(first.bytes.buffer);
    expect(pool.acquire(5).bytes.buffer).toBe(second.bytes.buffer);
    expect(pool.freeBytes).toBe(0);
  });

  it('ignores repeated releases, so that a buffer never has two users', () => {
    const pool = new ReadBufferPool(1e6);
    const buffer = pool.acquire(10);
    buffer.release();
    buffer.release();
    expect(pool.acquire(10).bytes.buffer).toBe(buffer.bytes.buffer);
    buffer.release();
    expect(pool.acquire(10).bytes.buffer).not.toBe(buffer.bytes.buffer);
  });

  it('stays within its size limit and does not keep very large buffers', () => {
    const pool = new ReadBufferPool(3 * size);
    const buffers = Array.from({ length: 5 }, () => pool.acquire(size));
    const large = pool.acquire(100 * size);
    expect(large.bytes).toHaveLength(100 * size);
    for (const buffer of [large, ...buffers]) buffer.release();
    expect(pool.freeBytes).toBe(3 * size);
  });
});

describe('log reads with pooled buffers', () => {
  it('do not overwrite buffers that have not been released', async () => {
    const world = await manyBatches(40, 3000);
    const kept: LogRead[] = [];
    for (let from = 0; from < 40; from += 4) kept.push(await world.run(read(world, from, 13_000)));
    for (const [at, found] of kept.entries()) expectBatches(found, 4 * at);
    const memory = new Set(kept.map((found) => found.buffers[0]?.buffer));
    expect(memory.size).toBe(10);
  });

  it('reuse released buffers', async () => {
    const world = await manyBatches(40, 3000);
    const kept = await world.run(read(world, 0, 13_000));
    const memory = new Set<unknown>();
    for (let from: Offset = offset(4); from < 40;) {
      const found = await world.run(read(world, from, 13_000));
      expectBatches(found, from);
      memory.add(found.buffers[0]?.buffer);
      from = found.endOffset;
      found.release();
    }
    expect(memory.size).toBe(1);
    expect(memory.has(kept.buffers[0]?.buffer)).toBe(false);
    expectBatches(kept, 0);
  });

  it('never share a buffer between concurrent reads', async () => {
    const world = await manyBatches(40, 3000);
    (await world.run(read(world, 0, 13_000))).release();
    const reading = Promise.all([0, 10, 20, 30].map((from) => read(world, from, 13_000)));
    const found = await world.run(reading);
    for (const [at, item] of found.entries()) expectBatches(item, 10 * at);
  });

  it('return intact batches for any maxBytes', { tags: 'slow' }, async () => {
    const world = await manyBatches(30, 100_000);
    for (const maxBytes of [1, 262_144, 262_145, 600_000, 1_048_576, 2_500_000]) {
      for (let from: Offset = offset(0); from < 30;) {
        const found = await world.run(read(world, from, maxBytes));
        expect(found.bytes).toBeGreaterThan(0);
        expect(found.endOffset).toBeLessThanOrEqual(30);
        expectBatches(found, from);
        from = found.endOffset;
        found.release();
      }
    }
  });

  it('succeed after a failed read', async () => {
    const world = await manyBatches(30, 100_000);
    const failing = world.disk.faults.add(({ kind }) => kind === 'read', {
      kind: 'fail',
      errno: 'EIO',
    });
    const first = world.run(read(world, 0, 1_048_576));
    await expect(first).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
    failing.remove();
    const found = await world.run(read(world, 0, 1_048_576));
    expectBatches(found, 0);
  });

  it('do not release tail cache batches to the pool', async () => {
    const world = new LogWorld();
    await world.start();
    const log = await world.create();
    const bytes = batch({ baseOffset: 0, payload: size });
    log.append([bytes]);
    const found = log.read({ from: offset(0), maxBytes: 1e6, upTo: log.logEndOffset });
    if (found instanceof Promise)
      throw new Error('expected a synchronous read from the tail cache');
    expect(found.buffers[0]).toBe(bytes);
    found.release();
    const again = log.read({ from: offset(0), maxBytes: 1e6, upTo: log.logEndOffset });
    if (again instanceof Promise)
      throw new Error('expected a synchronous read from the tail cache');
    expect(again.buffers[0]).toBe(bytes);
  });
});
