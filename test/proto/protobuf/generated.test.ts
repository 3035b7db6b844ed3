import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import * as fc from 'fast-check';
import protobuf from 'protobufjs';
import { describe, expect, it } from 'vitest';
import {
  CreateTopicRequest,
  DescribeTopicResponse,
} from '../../../proto/generated/highwater/v1/admin.ts';
import { Failure } from '../../../proto/generated/highwater/v1/common.ts';
import { FetchResponse } from '../../../proto/generated/highwater/v1/fetch.ts';
import { MemberHello } from '../../../proto/generated/highwater/v1/group.ts';
import {
  GetMetadataRequest,
  WatchMetadataRequest,
} from '../../../proto/generated/highwater/v1/metadata.ts';
import {
  PartitionOutcome,
  PlainRecord,
  ProduceRequest,
} from '../../../proto/generated/highwater/v1/produce.ts';
import { nodeId, partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { Writer, withRequestLimits } from '../../../proto/protobuf/codec-runtime.ts';
import { generate } from '../../../tools/build/codegen/generate.ts';

const proto = fileURLToPath(new URL('../../../proto', import.meta.url));

function joined(parts: readonly Uint8Array[]): Buffer {
  return Buffer.concat(parts);
}

/** The same schema read by protobufjs itself: the oracle. */
function oracle(name: string): protobuf.Type {
  const root = new protobuf.Root();
  root.resolvePath = (_origin, target) => join(proto, 'schema', target);
  root.loadSync(['highwater/v1/produce.proto', 'highwater/v1/fetch.proto']);
  return root.lookupType(name);
}

describe('generated code', () => {
  it('is up to date with the schema', { tags: 'slow' }, () => {
    for (const [module, text] of generate(join(proto, 'schema'))) {
      const committed = readFileSync(join(proto, 'generated', module), 'utf8');
      expect(committed, `${module} is stale: run npm run proto`).toBe(text);
    }
  });

  it('reads what protobufjs writes and writes what protobufjs reads', {
    tags: 'slow',
  }, async () => {
    const type = oracle('highwater.v1.ProduceRequest');
    const bytes = fc.uint8Array({ maxLength: 20 }).map((array) => Buffer.from(array));
    const record = fc.record({
      key: fc.option(bytes, { nil: undefined }),
      value: fc.option(bytes, { nil: undefined }),
      headers: fc.array(
        fc.record({ key: fc.string(), value: fc.option(bytes, { nil: undefined }) }),
      ),
      timestamp: fc.option(fc.maxSafeInteger(), { nil: undefined }),
    });
    await fc.assert(
      fc.property(
        fc.maxSafeNat(),
        fc.constantFrom(
          'unspecified' as const,
          'none' as const,
          'semi-sync' as const,
          'all' as const,
        ),
        fc.array(record),
        bytes,
        (requestId, acks, records, batch) => {
          const message = ProduceRequest.decode(
            joined(
              ProduceRequest.encode({
                requestId,
                acks,
                timeoutMs: 7,
                partitions: [
                  {
                    topicId: topicId('00000000-0000-4000-8000-000000000001'),
                    topic: '',
                    partition: 0 as never,
                    batchBytes: batch.length,
                    records,
                  },
                ],
                batches: [batch.subarray(0, 3), batch.subarray(3)],
              }),
            ),
          );
          const theirs = joined(ProduceRequest.encode(message));
          const again = ProduceRequest.decode(
            Buffer.from(type.encode(type.decode(theirs)).finish()),
          );
          expect(again).toEqual(message);
          expect(message.requestId).toBe(requestId);
          expect(message.acks).toBe(acks);
          expect(message.partitions[0]?.records).toEqual(records);
          expect(Buffer.concat(message.batches)).toEqual(batch);
        },
      ),
    );
  });

  it('encodes a @parts field without copying it', () => {
    const payload = Buffer.alloc(100_000, 7);
    const parts = FetchResponse.encode({ partitions: [], batches: [payload] });
    expect(parts[1]).toBe(payload);
  });

  it('round-trips a oneof as a discriminated union', () => {
    const failure = {
      code: 'NOT_LEADER',
      message: 'm',
      maybeWritten: false,
      details: new Map([['a', 'b']]),
    };
    const outcome: PartitionOutcome = {
      topicId: topicId('00000000-0000-4000-8000-000000000001'),
      partition: 3 as never,
      outcome: { kind: 'failure', value: failure },
    };
    expect(PartitionOutcome.decode(joined(PartitionOutcome.encode(outcome)))).toEqual(outcome);
  });

  it('rejects a 64-bit integer above 2^53', () => {
    const tooGreat = Buffer.from([0x20, 0x81, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x10]);
    expect(() => PlainRecord.decode(tooGreat)).toThrow('2^53');
  });

  it('throws only INVALID_REQUEST on truncated input', () => {
    const details = new Map([['key', 'value']]);
    const whole = joined(
      Failure.encode({ code: 'INTERNAL', message: 'text', maybeWritten: true, details }),
    );
    for (let length = 0; length < whole.length; length++) {
      const part = whole.subarray(0, length);
      try {
        Failure.decode(part);
      } catch (error) {
        expect(error).toMatchObject({ code: 'INVALID_REQUEST' });
      }
    }
  });

  it('throws only INVALID_REQUEST on random input', { tags: 'slow' }, async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (garbage) => {
        for (const codec of [ProduceRequest, FetchResponse, Failure]) {
          try {
            codec.decode(garbage);
          } catch (error) {
            expect(error).toMatchObject({ name: 'HighwaterError', code: 'INVALID_REQUEST' });
          }
        }
      }),
      { numRuns: 2000 },
    );
  });

  it('names the limit when a list is too long', () => {
    const element = Buffer.from([0x22, 0x00]);
    const many = Buffer.concat(Array.from({ length: 20_001 }, () => element));
    expect(() => ProduceRequest.decode(many)).toThrow('at most 20000 elements');
  });
});

it('every public .proto file declares the go_package that Go code generation requires', () => {
  const directory = join(proto, 'schema/highwater/v1');
  for (const name of readdirSync(directory)) {
    const { root } = protobuf.parse(readFileSync(join(directory, name), 'utf8'));
    expect(root.lookup('highwater.v1')?.options, name).toMatchObject({
      go_package: 'highwater/v1;highwaterv1',
    });
  }
});

const id = topicId('00000000-0000-4000-8000-000000000001');

describe('decoding limits', () => {
  it('allow a DescribeTopic response for the largest topic on three brokers', {
    tags: 'slow',
  }, () => {
    const replicas = [1, 2, 3].map(nodeId);
    const ends = { logEndOffset: offset(9), storedEnd: offset(9), highWatermark: offset(9) };
    const rows = replicas.map((node) => ({ nodeId: node, ...ends, lagBytes: 0, lagMs: 0 }));
    const partitions = Array.from({ length: limits.maxTopicPartitions }, (_, at) => ({
      partition: partitionNumber(at),
      leader: replicas[at % 3],
      leaderEpoch: leaderEpoch(1),
      partitionEpoch: partitionEpoch(1),
      replicas,
      isr: replicas,
      elr: [],
      semiSyncMembers: [],
      // Broker 1 responds, and includes follower progress for the partitions that it leads.
      progress: at % 3 === 0 ? rows : rows.slice(0, 1),
      waitingFor: '',
    }));
    const response = { topicId: id, name: 'orders', partitions, settings: [] };
    const bytes = Buffer.concat(DescribeTopicResponse.encode(response));
    expect(bytes.length).toBeLessThan(limits.maxRpcMessageBytes);
    expect(DescribeTopicResponse.decode(bytes).partitions).toHaveLength(partitions.length);
  });
});

type Write = (writer: Writer, name: string) => unknown;

describe('hash-flooding protection', () => {
  // V8 hashes very long strings by length alone, so those of equal length all collide.
  it.each<[string, { decode(bytes: Uint8Array): unknown }, Write]>([
    ['GetMetadata topics', GetMetadataRequest, (to, name) => to.uint32(10).string(name)],
    ['WatchMetadata topics', WatchMetadataRequest, (to, name) => to.uint32(18).string(name)],
    ["a member's subscription", MemberHello, (to, name) => to.uint32(34).string(name)],
    [
      'topic settings',
      CreateTopicRequest,
      (to, name) => to.uint32(42).fork().uint32(10).string(name).ldelim(),
    ],
  ])('limits the names in %s, but only in requests', (_, codec, write) => {
    const encode = (length: number) => {
      const writer = Writer.create();
      write(writer, '€'.repeat(length));
      return Buffer.from(writer.finish());
    };
    const limited = withRequestLimits({ encode: () => [], decode: (bytes) => codec.decode(bytes) });
    expect(() => limited.decode(encode(1_024))).not.toThrow();
    expect(() => limited.decode(encode(1_025))).toThrow('1025 characters, but the limit is 1024');
    expect(() => codec.decode(encode(1_025))).not.toThrow();
  });
});
