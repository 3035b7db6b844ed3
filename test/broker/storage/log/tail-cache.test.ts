import { describe, expect, it } from 'vitest';
import { LogTail, TailCache } from '../../../../broker/storage/log/tail-cache.ts';

const bytes = Buffer.alloc(10);

function push(tail: LogTail, baseOffset: number): void {
  tail.push({ bytes, baseOffset, endOffset: baseOffset + 1, maxTimestamp: 0 });
  tail.markWritten(baseOffset + 1);
}

describe('cache of recently appended batches', () => {
  it('does not leak eviction queue entries for removed batches', () => {
    const cache = new TailCache(1_000_000);
    const longLived = new LogTail(cache);
    for (let round = 0; round < 10_000; round++) {
      if (round % 100 === 0) push(longLived, round / 100);
      const shortLived = new LogTail(cache);
      push(shortLived, 0);
      if (round % 2 === 0) shortLived.clear();
      else shortLived.truncateTo(0);
    }
    expect(cache.slotCount).toBeLessThan(3_000);
    expect(cache.bytes).toBe(longLived.writtenCount * bytes.length);
    expect(longLived.contains(0) && longLived.contains(99)).toBe(true);
  });

  it('still evicts the oldest batches first after its eviction queue is compacted', () => {
    const cache = new TailCache(1_000);
    const [first, second] = [new LogTail(cache), new LogTail(cache)];
    for (let round = 0; round < 2_000; round++) {
      const shortLived = new LogTail(cache);
      push(shortLived, 0);
      shortLived.clear();
    }
    for (let at = 0; at < 50; at++) push(first, at);
    for (let at = 0; at < 60; at++) push(second, at);
    expect(cache.bytes).toBe(1_000);
    expect([first.contains(9), first.contains(10), second.contains(0)]).toEqual([
      false,
      true,
      true,
    ]);
  });

  it('limits the number of small batches, since each may pin a larger pooled buffer', () => {
    const budget = 8 * 1024 * 1024;
    const tail = new LogTail(new TailCache(budget));
    for (let at = 0; at < 50_000; at++) push(tail, at);
    expect(tail.writtenCount * Buffer.poolSize).toBe(16 * budget);
    expect(tail.contains(49_999)).toBe(true);
  });

  it.each([
    { unwritten: 100, kept: 200 },
    { unwritten: 1_000, kept: 150 },
  ])(
    'keeps all $unwritten unwritten batches and the last $kept written ones',
    ({ unwritten, kept }) => {
      const cache = new TailCache(3_000);
      const quiet = Array.from({ length: unwritten }, () => new LogTail(cache));
      for (const tail of quiet) tail.push({ bytes, baseOffset: 0, endOffset: 1, maxTimestamp: 0 });
      const busy = new LogTail(cache);
      for (let at = 0; at < 1_000; at++) push(busy, at);
      expect(quiet.every((tail) => tail.contains(0))).toBe(true);
      expect([busy.contains(999 - kept), busy.contains(1_000 - kept)]).toEqual([false, true]);
      for (const tail of quiet) tail.markWritten(1);
      expect(cache.bytes).toBe(3_000);
    },
  );
});
