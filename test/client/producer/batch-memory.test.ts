import { describe, expect, it } from 'vitest';
import { BufferPool } from '../../../client/producer/buffer-pool.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { nextBatch } from '../../../proto/records/batch-scan.ts';

const target = 512 * 1024;
const bytesMax = 8 * 1024 * 1024;

describe('the memory of batches', () => {
  it('is used again once it came back', () => {
    const memory = new BufferPool(target, () => bytesMax);
    const first = memory.acquireForBatch(target);
    const second = memory.acquireForBatch(target);
    expect(first === second).toBe(false);
    memory.recycle(first ?? Buffer.alloc(0));
    expect(memory.acquireForBatch(target) === first).toBe(true);
  });

  it('is not lent to batches that would fill little of it', () => {
    expect(new BufferPool(target, () => bytesMax).acquireForBatch(4096)).toBeUndefined();
  });

  it('holds a full batch', () => {
    expect(new BufferPool(target, () => bytesMax).acquireForBatch(target)?.length).toBeGreaterThan(
      target,
    );
  });

  it('fits batches of every size from some tens of KB on, and is less than three times as large', () => {
    const memory = new BufferPool(target, () => bytesMax);
    for (let bytes = 40 * 1024; bytes <= target; bytes += 1_000) {
      const lent = memory.acquireForBatch(bytes)?.length ?? 0;
      expect(lent).toBeGreaterThanOrEqual(bytes);
      expect(lent).toBeLessThan(bytes * 3);
    }
  });

  it('of one size is not lent for another', () => {
    const memory = new BufferPool(target, () => bytesMax);
    const small = memory.acquireForBatch(64 * 1024) ?? Buffer.alloc(0);
    memory.recycle(small);
    expect(memory.acquireForBatch(target) === small).toBe(false);
    expect(memory.acquireForBatch(64 * 1024) === small).toBe(true);
  });

  it('comes back from a batch that has outgrown it, once that is sealed', () => {
    const memory = new BufferPool(target, () => bytesMax);
    const first = memory.acquireForBatch(20 * 1024);
    const batch = new BatchBuilder({ maxBytes: target, memory: first, allocator: memory });
    const value = Buffer.alloc(1024);
    while (batch.byteLength < target / 2) expect(batch.append(1, null, value)).toBe(true);
    expect(memory.acquireForBatch(20 * 1024) === first).toBe(false);
    const bytes = batch.seal();
    expect(memory.acquireForBatch(20 * 1024) === first).toBe(true);
    memory.recycle(batch.memory);
    expect(memory.acquireForBatch(bytes.length)?.buffer === bytes.buffer).toBe(true);
    expect(nextBatch(bytes, 0).kind).toBe('batch');
  });

  it('does not pile up', () => {
    const memory = new BufferPool(target, () => bytesMax);
    const lent = Array.from(
      { length: 100 },
      () => memory.acquireForBatch(target) ?? Buffer.alloc(0),
    );
    for (const one of lent) memory.recycle(one);
    const again = Array.from({ length: 100 }, () => memory.acquireForBatch(target));
    const known = again.filter((one) => lent.some((before) => before === one));
    expect(known.length).toBeGreaterThan(0);
    expect(known.length).toBeLessThan(20);
  });

  it('goes on serving batches after their size has changed', () => {
    const memory = new BufferPool(target, () => bytesMax);
    const lendAndReturn = (bytes: number) => {
      const lent = Array.from(
        { length: 200 },
        () => memory.acquireForBatch(bytes) ?? Buffer.alloc(0),
      );
      for (const one of lent) memory.recycle(one);
      return lent;
    };
    lendAndReturn(40 * 1024);
    const before = lendAndReturn(target / 4);
    expect(before.includes(memory.acquireForBatch(target / 4) ?? Buffer.alloc(0))).toBe(true);
  });

  it('is let go when no batch is under way', () => {
    const memory = new BufferPool(target, () => bytesMax);
    const lent = memory.acquireForBatch(target) ?? Buffer.alloc(0);
    memory.recycle(lent);
    memory.clear();
    expect(memory.acquireForBatch(target) === lent).toBe(false);
  });
});
