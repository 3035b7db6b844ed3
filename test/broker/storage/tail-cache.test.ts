import { describe, expect, test } from 'vitest';
import { LogTail, TailCache } from '../../../broker/storage/log/tail-cache.ts';

const bytes = Buffer.alloc(10);

function push(tail: LogTail, baseOffset: number): void {
  tail.push({ bytes, baseOffset, endOffset: baseOffset + 1, maxTimestamp: 0 });
  tail.markWritten(baseOffset + 1);
}

describe('the tail cache', () => {
  test('keeps no places for logs that came and went', () => {
    const cache = new TailCache(1_000_000);
    const lasting = new LogTail(cache);
    for (let round = 0; round < 10_000; round++) {
      if (round % 100 === 0) push(lasting, round / 100);
      const passing = new LogTail(cache);
      push(passing, 0);
      if (round % 2 === 0) passing.clear();
      else passing.truncateTo(0);
    }
    expect(cache.slotCount).toBeLessThan(3_000);
    expect(cache.bytes).toBe(lasting.writtenCount * bytes.length);
    expect(lasting.contains(0) && lasting.contains(99)).toBe(true);
  });

  test('lets the oldest go first, also after it has been tidied up', () => {
    const cache = new TailCache(1_000);
    const [first, second] = [new LogTail(cache), new LogTail(cache)];
    for (let round = 0; round < 2_000; round++) {
      const passing = new LogTail(cache);
      push(passing, 0);
      passing.clear();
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

  test('lets small batches go long before their bytes fill it: each may keep a piece of the pool', () => {
    const budget = 8 * 1024 * 1024;
    const tail = new LogTail(new TailCache(budget));
    for (let at = 0; at < 50_000; at++) push(tail, at);
    expect(tail.writtenCount * Buffer.poolSize).toBe(16 * budget);
    expect(tail.contains(49_999)).toBe(true);
  });

  test.each([
    { unwritten: 100, kept: 200 },
    { unwritten: 1_000, kept: 150 },
  ])(
    'keeps $unwritten batches that are not written yet, and $kept of the last that are',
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
