import fc from 'fast-check';
import { expect, it } from 'vitest';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import { RecordCursor } from '../../../proto/records/record-cursor.ts';

it('a record that cannot be written leaves the batch as it was', () => {
  const builder = new BatchBuilder({ maxBytes: 10_000 });
  builder.append(1, null, 'before');
  const before = builder.byteLength;
  expect(() => builder.append(1, 'key', 'lost', null as never)).toThrow(TypeError);
  expect(builder.byteLength).toBe(before);
  builder.append(1, null, 'behind');
  const bytes = builder.seal();
  const header = readBatchHeader(bytes, 0);
  const cursor = header.kind === 'batch' ? openBatch(bytes, header) : undefined;
  const values: (string | undefined)[] = [];
  if (cursor instanceof RecordCursor) while (cursor.next()) values.push(cursor.value()?.toString());
  expect(values).toEqual(['before', 'behind']);
});

const field = fc.oneof(
  fc.constant(null),
  fc.string({ unit: 'grapheme', maxLength: 80, size: 'max' }),
  fc.nat(20_000).map((bytes) => Buffer.alloc(bytes, 'abcdefg')),
);
const headers = fc.array(fc.tuple(fc.string(), field), { maxLength: 3 });
const records = fc.array(fc.tuple(fc.nat(), field, field, headers), { maxLength: 30, size: 'max' });

it('a batch of many pieces has the bytes of one that had room, and gives each piece back once', () => {
  const bytesMax = 60_000;
  const property = fc.property(records, fc.integer({ min: 61, max: 300 }), (all, firstBytes) => {
    const lent = new Set<Buffer>();
    const source = {
      acquire(bytes: number): Buffer {
        const memory = Buffer.alloc(bytes, 0xaa);
        lent.add(memory);
        return memory;
      },
      recycle: (memory: Buffer) => expect(lent.delete(memory.fill(0xff))).toBe(true),
    };
    const pieces = new BatchBuilder({
      maxBytes: bytesMax,
      memory: source.acquire(firstBytes),
      allocator: source,
    });
    const whole = new BatchBuilder({ maxBytes: bytesMax, memory: Buffer.alloc(4 * bytesMax) });
    for (const builder of [pieces, whole]) builder.append(1, null, 'first');
    for (const record of all) expect(pieces.append(...record)).toBe(whole.append(...record));
    expect(pieces.bytesHeld).toBe([...lent].reduce((sum, { length }) => sum + length, 0));
    expect(pieces.seal().equals(whole.seal())).toBe(true);
    expect([...lent].map((memory) => memory === pieces.memory)).toEqual([true]);
  });
  fc.assert(property);
});
