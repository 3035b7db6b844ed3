import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { ReadBatch } from '../../../client/records/read-record.ts';
import { topicId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { formatRecordJson, parseRecordJson } from '../../../tools/cli/record-json.ts';

/** Encodes a record and decodes it as a reader would. */
function readBack(key: Buffer | null, value: Buffer | null, headers: [string, Buffer | null][]) {
  const builder = new BatchBuilder({ maxBytes: 100_000 });
  builder.append(1_000, key, value, headers);
  const bytes = builder.seal();
  const header = readBatchHeader(bytes, 0);
  if (header.kind !== 'batch') throw new Error('expected a valid batch');
  const id = topicId('00000000-0000-4000-8000-000000000001');
  const place = { topicId: id, topic: 't', partition: 0, from: offset(0), to: undefined };
  const [record] = [...new ReadBatch(place, bytes, header)];
  if (record === undefined) throw new Error('expected one record');
  return record;
}

describe('parseRecordJson', () => {
  it('restores arbitrary keys, values and headers from formatRecordJson', async () => {
    const bytes = fc.option(fc.uint8Array({ maxLength: 40 }).map((array) => Buffer.from(array)));
    const headers = fc.array(fc.tuple(fc.string({ maxLength: 3 }), bytes), { maxLength: 4 });
    await fc.assert(
      fc.property(bytes, bytes, headers, (key, value, given) => {
        const record = parseRecordJson(formatRecordJson(readBack(key, value, given)), 'copy', 1);
        const toBytes = (field: unknown) =>
          field === null || field === undefined ? null : Buffer.from(field as string | Buffer);
        expect(toBytes(record.key)).toEqual(key);
        expect(toBytes(record.value)).toEqual(value);
        const pairs = [...((record.headers ?? []) as [string, unknown][])];
        expect(pairs.map(([name, field]) => [name, toBytes(field)])).toEqual(given);
        expect(record.topic).toBe('copy');
      }),
    );
  });

  it('accepts embedded JSON as a value', () => {
    expect(parseRecordJson('{"value":{"a":1}}', 't', 1).value).toBe('{"a":1}');
  });

  it('preserves embedded JSON verbatim, including numbers above 2^53', () => {
    const value = String.raw`{"value":1,"id":12345678901234567890,"price":1.10,"said":"\"}, \\"}`;
    const line = `{"key": 9007199254740993 , "headers":{"value":"x"},"value": ${value} }`;
    expect(parseRecordJson(line, 't', 1)).toMatchObject({ key: '9007199254740993', value });
  });

  it('rejects invalid records with their line number', () => {
    const invalid = ['{', '7', '[]', '{"partition":"x"}', '{"headers":{"a":1}}', '{"key64":1}'];
    // Ignoring an unknown field would silently lose data.
    invalid.push('{"v":"a"}', '{"value":"a","Key":"b"}');
    // So would choosing between two values.
    invalid.push('{"value":"a","value64":"YQ=="}', '{"key":null,"key64":"YQ=="}');
    // Invalid base64 would decode to different bytes.
    invalid.push('{"value64":"not so"}', '{"value64":"AAAAA"}', '{"headers":{"a":{"base64":"ü"}}}');
    for (const line of invalid)
      expect(() => parseRecordJson(line, 't', 12)).toThrowError(/^line 12: /);
    const wrapped = parseRecordJson(String.raw`{"value64":"aGln\naA==\n"}`, 't', 1);
    expect(wrapped.value).toEqual(Buffer.from('high'));
  });
});
