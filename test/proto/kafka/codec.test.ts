import { describe, expect, it } from 'vitest';
import { MessageReader, MessageWriter, maxMessageElements } from '../../../proto/kafka/bytes.ts';
import { compileStruct } from '../../../proto/kafka/codec.ts';
import {
  decodeResponse,
  encodeRequest,
  encodeResponse,
  readRequest,
  readRequestHeader,
} from '../../../proto/kafka/envelope.ts';
import {
  array,
  bytes,
  type Fields,
  int8,
  int64,
  records,
  string,
  struct,
  uuid,
} from '../../../proto/kafka/schema.ts';
import { kafkaApis, sampleMessage, versionsOf } from '../../support/kafka-apis.ts';

const classic = { version: 0, isFlexible: false };
const flexible = { version: 1, isFlexible: true };

function encodeHex(fields: Fields, message: Record<string, unknown>, format = classic): string {
  const writer = new MessageWriter();
  compileStruct(fields, format).write(writer, message);
  return Buffer.concat(writer.finish()).toString('hex');
}

function decodeHex(fields: Fields, hex: string, format = classic) {
  return compileStruct(fields, format).read(new MessageReader(Buffer.from(hex, 'hex')));
}

describe('Kafka codecs', () => {
  it('round-trip every version of every request and response', { tags: 'slow' }, () => {
    for (const api of kafkaApis)
      for (const version of versionsOf(api)) {
        const header = { version, correlationId: 7, clientId: null };
        const request = sampleMessage(api.request, version);
        const reader = new MessageReader(Buffer.concat(encodeRequest(api, header, request)));
        expect(reader.int32()).toBe(reader.remaining);
        expect(readRequestHeader(reader)).toEqual({ ...header, apiKey: api.key });
        expect(readRequest(api, version, reader)).toMatchObject(request);
        expect(reader.remaining).toBe(0);
        const response = sampleMessage(api.response, version);
        const frame = Buffer.concat(encodeResponse(api, header, response)).subarray(4);
        expect(decodeResponse(api, version, frame)).toMatchObject({ correlationId: 7, response });
      }
  });

  it.each([
    ['a string', string, 'a', '000161', '026100'],
    ['a list', array(int8), [5], '0000000105', '020500'],
    ['an omitted field as its default', int8.default(-1), undefined, 'ff', 'ff00'],
    ['a field only in its versions', int8.since(1), 5, '', '0500'],
    ['null as empty until it is allowed', string.nullable(1), null, '0000', '0000'],
    ['a null struct', struct({ int8 }).nullable(), null, 'ff', 'ff00'],
    ['omitted records as empty, not null', records, undefined, '00000000', '0100'],
    ['a tagged field', int8.since(1).tagged(3), 5, '', '01030105'],
    ['a negative int64', int64, -2, 'fffffffffffffffe', 'fffffffffffffffe00'],
  ])('encode %s', (_name, field, value, classicHex, flexibleHex) => {
    expect(encodeHex({ field }, { field: value })).toBe(classicHex);
    expect(encodeHex({ field }, { field: value }, flexible)).toBe(flexibleHex);
  });

  it('skip unknown tags and fill in the defaults of absent fields', () => {
    const fields = { known: int8.tagged(3), newer: int8.since(2).default(-1) };
    expect(decodeHex(fields, '020102aaaa030105', flexible)).toEqual({ known: 5, newer: -1 });
  });

  it('tell apart UUIDs that differ only in their last byte', () => {
    const ids = ['01', '02', '02', '01'].map((last) => `a1b2c3d4-0000-4000-8000-0000000000${last}`);
    for (const id of ids) {
      const hex = id.replaceAll('-', '');
      expect(encodeHex({ uuid }, { uuid: id })).toBe(hex);
      expect(decodeHex({ uuid }, hex)).toEqual({ uuid: id });
    }
  });

  it('clamp 64-bit integers to the safe range', () => {
    expect(decodeHex({ max: int64, min: int64 }, '7fffffffffffffff8000000000000000')).toEqual({
      max: Number.MAX_SAFE_INTEGER,
      min: Number.MIN_SAFE_INTEGER,
    });
  });

  it('pass records through uncopied, but copy other bytes out of the frame', () => {
    const codec = compileStruct({ records, bytes }, classic);
    const batch = Buffer.alloc(2000);
    const writer = new MessageWriter();
    codec.write(writer, { records: [batch], bytes: Buffer.of(0) });
    expect(writer.finish()).toContain(batch);
    const frame = Buffer.concat(writer.finish());
    const message = codec.read(new MessageReader(frame));
    frame.fill(1);
    expect(message).toEqual({ records: Buffer.alloc(2000, 1), bytes: Buffer.of(0) });
  });

  it.each([
    ['a count beyond the frame', array(int8), 'ffffffff0f', 'bytes remain'],
    ['a truncated string', string, '0561', 'but 1 remain'],
    ['null in a required field', string, '00', 'is null'],
    ['an endless varint', string, 'ffffffffffff', 'varint'],
    ['a tagged field that overruns its size', int8.tagged(0), '01000005', 'malformed'],
  ])('reject %s', (_name, field, hex, reason) => {
    expect(() => decodeHex({ field }, hex, flexible)).toThrow(reason);
  });

  it('limit the number of strings that are too long to hash', () => {
    const fields = { names: array(string) };
    const names = Array.from({ length: 65 }, () => 'x'.repeat(16_384));
    expect(() => decodeHex(fields, encodeHex(fields, { names }))).toThrow('more than 64 strings');
  });

  it('limit the elements of all lists together', () => {
    const fields = { lists: array(array(int8)) };
    const half = [...Buffer.alloc(maxMessageElements / 2)];
    expect(() => decodeHex(fields, encodeHex(fields, { lists: [half, half] }))).toThrow(
      'elements in total',
    );
  });
});
