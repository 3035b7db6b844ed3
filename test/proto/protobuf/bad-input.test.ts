/**
 * Malformed and hostile input to the generated decoders (rules malformed-protobuf, nested-protobuf and
 * amplifying-protobuf).
 */
import protobuf from 'protobufjs';
import { describe, expect, it } from 'vitest';
import { RaftEntryKind } from '../../../proto/generated/highwater/peer/v1/raft.ts';
import { CreateTopicRequest } from '../../../proto/generated/highwater/v1/admin.ts';
import { Failure } from '../../../proto/generated/highwater/v1/common.ts';
import {
  FetchRequest,
  FetchStreamRequest,
  ListOffsetsRequest,
} from '../../../proto/generated/highwater/v1/fetch.ts';
import {
  AwaitStoredRequest,
  PlainRecord,
  ProduceRequest,
} from '../../../proto/generated/highwater/v1/produce.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { healthCheck } from '../../../proto/rpc/grpc/health.ts';

/** Tags of the fields used here: number × 8 + wire type. */
const tag = { requestId: 8, partitions: 34, records: 42 };

const invalidRequest = { name: 'HighwaterError', code: 'INVALID_REQUEST', outcome: 'not-written' };

function captureError(decode: () => unknown): unknown {
  try {
    decode();
  } catch (caught) {
    return caught;
  }
  return 'nothing was thrown';
}

/** An unknown field made of protobuf groups nested to the given depth. */
function groups(depth: number): Buffer {
  const [start, end] = [Buffer.of(0x9b, 0x06), Buffer.of(0x9c, 0x06)];
  return Buffer.concat(
    [start, end].flatMap((marker) => Array.from({ length: depth }, () => marker)),
  );
}

/** Encodes a length-delimited field. */
function field(tagNumber: number, content: Uint8Array): Buffer {
  const head = protobuf.Writer.create().uint32(tagNumber).uint32(content.length).finish();
  return Buffer.concat([head, content]);
}

describe('decoding untrusted input', () => {
  it.each<[string, number[]]>([
    ['wire type 7 on a known field', [0x0f]],
    ['wire type 7 on an unknown field', [0x9f, 0x06]],
    ['a length-delimited field 0', [0x02, 0x01, 0x00]],
    ['a varint field 0', [0x00, 0x00]],
    ['a six-byte tag', [0x88, 0x80, 0x80, 0x80, 0x80, 0x00, 0x01]],
    ['an eleven-byte varint', [8, ...Array.from({ length: 10 }, () => 0xff), 0x01]],
    ['an unterminated group', [0x9b, 0x06, 0x08, 0x01]],
    ['a group with a mismatched end tag', [0x9b, 0x06, 0xa4, 0x06]],
    ['an end tag without a group', [0x9c, 0x06]],
    ['a length of -1', [0x22, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01]],
    ['a length of 2^31 - 1', [0x22, 0xff, 0xff, 0xff, 0xff, 0x07]],
    ['a field that overruns its message', [0x22, 0x02, 0x0a, 0x05, 0, 0, 0, 0, 0]],
  ])('rejects %s with INVALID_REQUEST', (_what, bytes) => {
    expect(captureError(() => ProduceRequest.decode(Buffer.from(bytes)))).toMatchObject(
      invalidRequest,
    );
  });

  it.each([
    ['Produce', ProduceRequest, 2],
    ['AwaitStored', AwaitStoredRequest, 6],
    ['Fetch', FetchRequest, 5],
    ['FetchStream', FetchStreamRequest, 4],
    ['ListOffsets', ListOffsetsRequest, 2],
  ])('rejects an unknown acks or read level in %s instead of weakening it', (_, codec, id) => {
    expect(() => codec.decode(Buffer.of(id * 8, 0))).not.toThrow();
    expect(() => codec.decode(Buffer.of(id * 8, 4))).not.toThrow();
    const caught = captureError(() => codec.decode(Buffer.of(id * 8, 5)));
    expect(caught).toMatchObject(invalidRequest);
    expect(String(caught)).toContain('5 is not known');
  });

  it('decodes an unknown value of an open enum as unspecified', () => {
    expect(RaftEntryKind.fromWire(99)).toBe('unspecified');
  });

  it('skips a field with an unexpected wire type', () => {
    const asText = Buffer.concat([field(10, Buffer.from('text')), Buffer.of(tag.requestId, 5)]);
    expect(ProduceRequest.decode(asText).requestId).toBe(5);
  });

  it('rejects a map entry that overruns its length', () => {
    const entry = Buffer.of(34, 3, 10, 5, 1, 1, 1, 1, 1);
    expect(captureError(() => Failure.decode(entry))).toMatchObject(invalidRequest);
  });

  it('skips unknown protobuf groups only up to a nesting depth of 100', () => {
    expect(PlainRecord.decode(groups(100)).headers).toEqual([]);
    for (const depth of [102, 10_000, 200_000]) {
      expect(captureError(() => PlainRecord.decode(groups(depth)))).toMatchObject(invalidRequest);
    }
  });

  it('rejects a repeated field over the element limit', () => {
    const write = field(tag.partitions, Buffer.alloc(0));
    const many = Buffer.concat(Array.from({ length: limits.maxRepeatedElements + 1 }, () => write));
    expect(ProduceRequest.decode(many.subarray(write.length)).partitions).toHaveLength(
      limits.maxRepeatedElements,
    );
    expect(captureError(() => ProduceRequest.decode(many))).toMatchObject(invalidRequest);
  });

  it('rejects a packed list over the element limit', () => {
    const assignment = field(50, field(10, Buffer.alloc(4 * 1024 * 1024, 1)));
    expect(captureError(() => CreateTopicRequest.decode(assignment))).toMatchObject(invalidRequest);
  });

  it.each([
    ['a payload', ProduceRequest, Buffer.of(122, 0)],
    ['a bytes field', PlainRecord, Buffer.of(10, 0)],
    ['a string field', CreateTopicRequest, Buffer.of(18, 0)],
    ['the service name of a health check', healthCheck.request, Buffer.of(10, 0)],
  ])('rejects %s repeated millions of times', { tags: 'slow' }, (_what, codec, once) => {
    const many = Buffer.alloc(once.length * (limits.maxMessageValues + 1), once);
    expect(() => codec.decode(many.subarray(once.length))).not.toThrow();
    expect(captureError(() => codec.decode(many))).toMatchObject(invalidRequest);
  });

  it('rejects millions of numbers spread over many lists', { tags: 'slow' }, () => {
    const assignment = field(50, field(10, Buffer.alloc(limits.maxRepeatedElements, 1)));
    const many = Buffer.alloc(assignment.length * 101, assignment);
    expect(captureError(() => CreateTopicRequest.decode(many))).toMatchObject(invalidRequest);
  });

  it('rejects nested lists over the total message limit without exhausting memory', {
    tags: 'slow',
  }, () => {
    const record = field(tag.records, Buffer.alloc(0));
    const list = Buffer.concat(Array.from({ length: 19_000 }, () => record));
    const partition = field(tag.partitions, list);
    const fits = Math.floor(limits.maxNestedMessages / 19_001);
    const some = Buffer.concat(Array.from({ length: fits }, () => partition));
    expect(ProduceRequest.decode(some).partitions).toHaveLength(fits);
    const before = process.memoryUsage().heapUsed;
    const huge = Buffer.concat(Array.from({ length: 400 }, () => partition));
    expect(captureError(() => ProduceRequest.decode(huge))).toMatchObject(invalidRequest);
    expect(process.memoryUsage().heapUsed - before).toBeLessThan(200 * 1024 * 1024);
  });
});
