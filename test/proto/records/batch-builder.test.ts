import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import { RecordCursor } from '../../../proto/records/record-cursor.ts';
import { decode } from './records.ts';

const field = fc.oneof(
  fc.constant(null),
  fc.string({ unit: 'grapheme', maxLength: 80, size: 'max' }),
  fc.nat(20_000).map((bytes) => Buffer.alloc(bytes, 'abcdefg')),
);
const headers = fc.array(fc.tuple(fc.string(), field), { maxLength: 3 });
const records = fc.array(fc.tuple(fc.nat(), field, field, headers), { maxLength: 30, size: 'max' });

describe('BatchBuilder', () => {
  it('leaves the batch unchanged when encoding a record throws', () => {
    const builder = new BatchBuilder({ maxBytes: 10_000 });
    builder.append(1, null, 'before');
    const before = builder.byteLength;
    expect(() => builder.append(1, 'key', 'lost', null as never)).toThrow(TypeError);
    expect(builder.byteLength).toBe(before);
    builder.append(1, null, 'after');
    const bytes = builder.seal();
    const header = readBatchHeader(bytes, 0);
    const cursor = header.kind === 'batch' ? openBatch(bytes, header) : undefined;
    const values: (string | undefined)[] = [];
    if (cursor instanceof RecordCursor)
      while (cursor.next()) values.push(cursor.value()?.toString());
    expect(values).toEqual(['before', 'after']);
  });

  it('produces the same bytes from many chunks as from one buffer, and recycles each chunk once', async () => {
    const maxBytes = 60_000;
    const property = fc.property(records, fc.integer({ min: 61, max: 300 }), (all, firstBytes) => {
      const inUse = new Set<Buffer>();
      const allocator = {
        acquire(bytes: number): Buffer {
          const memory = Buffer.alloc(bytes, 0xaa);
          inUse.add(memory);
          return memory;
        },
        recycle: (memory: Buffer) => expect(inUse.delete(memory.fill(0xff))).toBe(true),
      };
      const chunked = new BatchBuilder({
        maxBytes: maxBytes,
        memory: allocator.acquire(firstBytes),
        allocator: allocator,
      });
      const whole = new BatchBuilder({ maxBytes: maxBytes, memory: Buffer.alloc(4 * maxBytes) });
      for (const builder of [chunked, whole]) builder.append(1, null, 'first');
      for (const record of all) expect(chunked.append(...record)).toBe(whole.append(...record));
      expect(chunked.bytesHeld).toBe([...inUse].reduce((sum, { length }) => sum + length, 0));
      expect(chunked.seal().equals(whole.seal())).toBe(true);
      expect([...inUse].map((memory) => memory === chunked.memory)).toEqual([true]);
    });
    await fc.assert(property);
  });

  it('rejects a record that does not fit and leaves the batch unchanged', () => {
    const builder = new BatchBuilder({ maxBytes: 200, expectedBytes: 64 });
    expect(builder.append(10, 'a', 'first')).toBe(true);
    const before = builder.byteLength;
    expect(builder.append(99, 'b', 'x'.repeat(500))).toBe(false);
    expect(builder.append(99, 'b', 'x'.repeat(100), { name: 'y'.repeat(60) })).toBe(false);
    expect(builder).toMatchObject({ byteLength: before, recordCount: 1 });
    expect(builder.append(11, 'c', 'last')).toBe(true);
    expect(decode(builder.seal())).toMatchObject([{ timestamp: 10 }, { timestamp: 11 }]);
  });

  it('fills a batch without exceeding maxBytes', () => {
    for (let maxBytes = 70; maxBytes < 200; maxBytes++) {
      const builder = new BatchBuilder({ maxBytes });
      while (builder.append(0, 'k', 'value'));
      expect(builder.byteLength).toBeLessThanOrEqual(maxBytes);
      expect(builder.byteLength).toBeGreaterThan(maxBytes - 14);
    }
  });
});
