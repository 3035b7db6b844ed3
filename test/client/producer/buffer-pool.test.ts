import { describe, expect, it } from 'vitest';
import { BufferPool } from '../../../client/producer/buffer-pool.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { nextBatch } from '../../../proto/records/batch-header.ts';

const target = 512 * 1024;
const maxBytes = 8 * 1024 * 1024;

describe('producer buffer pool', () => {
  it('reuses a recycled buffer', () => {
    const pool = new BufferPool(target, () => maxBytes);
    const first = pool.acquireForBatch(target);
    const second = pool.acquireForBatch(target);
    expect(first === second).toBe(false);
    pool.recycle(first ?? Buffer.alloc(0));
    expect(pool.acquireForBatch(target) === first).toBe(true);
  });

  it('does not pool buffers for small batches', () => {
    expect(new BufferPool(target, () => maxBytes).acquireForBatch(4096)).toBeUndefined();
  });

  it('provides a buffer larger than the target batch size', () => {
    expect(new BufferPool(target, () => maxBytes).acquireForBatch(target)?.length).toBeGreaterThan(
      target,
    );
  });

  it('provides a buffer of one to three times the requested size', () => {
    const pool = new BufferPool(target, () => maxBytes);
    for (let bytes = 40 * 1024; bytes <= target; bytes += 1_000) {
      const acquired = pool.acquireForBatch(bytes)?.length ?? 0;
      expect(acquired).toBeGreaterThanOrEqual(bytes);
      expect(acquired).toBeLessThan(bytes * 3);
    }
  });

  it('pools buffers of different sizes separately', () => {
    const pool = new BufferPool(target, () => maxBytes);
    const small = pool.acquireForBatch(64 * 1024) ?? Buffer.alloc(0);
    pool.recycle(small);
    expect(pool.acquireForBatch(target) === small).toBe(false);
    expect(pool.acquireForBatch(64 * 1024) === small).toBe(true);
  });

  it('reclaims a buffer that a batch outgrew once the batch is closed', () => {
    const pool = new BufferPool(target, () => maxBytes);
    const first = pool.acquireForBatch(20 * 1024);
    const batch = new BatchBuilder({ maxBytes: target, memory: first, allocator: pool });
    const value = Buffer.alloc(1024);
    while (batch.byteLength < target / 2) expect(batch.append(1, null, value)).toBe(true);
    expect(pool.acquireForBatch(20 * 1024) === first).toBe(false);
    const bytes = batch.seal();
    expect(pool.acquireForBatch(20 * 1024) === first).toBe(true);
    pool.recycle(batch.memory);
    expect(pool.acquireForBatch(bytes.length)?.buffer === bytes.buffer).toBe(true);
    expect(nextBatch(bytes, 0).kind).toBe('batch');
  });

  it('limits the memory held in free buffers', () => {
    const pool = new BufferPool(target, () => maxBytes);
    const acquired = Array.from(
      { length: 100 },
      () => pool.acquireForBatch(target) ?? Buffer.alloc(0),
    );
    for (const buffer of acquired) pool.recycle(buffer);
    const again = Array.from({ length: 100 }, () => pool.acquireForBatch(target));
    const reused = again.filter((buffer) => acquired.some((before) => before === buffer));
    expect(reused.length).toBeGreaterThan(0);
    expect(reused.length).toBeLessThan(20);
  });

  it('keeps reusing buffers after the batch size changes', () => {
    const pool = new BufferPool(target, () => maxBytes);
    const acquireAndRecycle = (bytes: number) => {
      const acquired = Array.from(
        { length: 200 },
        () => pool.acquireForBatch(bytes) ?? Buffer.alloc(0),
      );
      for (const buffer of acquired) pool.recycle(buffer);
      return acquired;
    };
    acquireAndRecycle(40 * 1024);
    const before = acquireAndRecycle(target / 4);
    expect(before.includes(pool.acquireForBatch(target / 4) ?? Buffer.alloc(0))).toBe(true);
  });

  it('frees all buffers on clear', () => {
    const pool = new BufferPool(target, () => maxBytes);
    const acquired = pool.acquireForBatch(target) ?? Buffer.alloc(0);
    pool.recycle(acquired);
    pool.clear();
    expect(pool.acquireForBatch(target) === acquired).toBe(false);
  });
});
