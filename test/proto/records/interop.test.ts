import { beforeAll, describe, expect, it } from 'vitest';
import { layout } from '../../../proto/records/batch-layout.ts';
import { findCodec, loadCompression } from '../../../proto/records/compression/codecs.ts';
import { compressionId, compressionNames } from '../../../proto/records/compression-id.ts';
import { decodeWithKafkajs, encodeWithKafkajs, loadKafkajs } from './peers.ts';
import { decode, encode, sampleRecords } from './records.ts';

const kafkajs = loadKafkajs();
const records = sampleRecords();
/** kafkajs writes epoch 0 and sequence 0 with producer ID -1. */
const peerSeal = { producerId: -1, producerEpoch: 0, baseSequence: 0 };

function encodeCompressed(name: (typeof compressionNames)[number]): Buffer {
  const codec = findCodec(compressionId(name));
  return encode(records, codec === undefined ? peerSeal : { ...peerSeal, codec });
}

beforeAll(async () => {
  for (const name of compressionNames) await loadCompression(name);
});

describe('uncompressed batch interoperability', () => {
  it('writes the same bytes as kafkajs', async () => {
    expect(encode(records, peerSeal).equals(await encodeWithKafkajs(kafkajs, records))).toBe(true);
  });

  it('is read by kafkajs', async () => {
    expect((await decodeWithKafkajs(kafkajs, encode(records))).records).toEqual(records);
  });

  it('reads batches from kafkajs', async () => {
    expect(decode(await encodeWithKafkajs(kafkajs, records))).toEqual(records);
  });
});

describe('compressed batch interoperability', () => {
  it.each(['gzip', 'snappy', 'lz4', 'zstd'] as const)(
    'sets the codec attribute, shrinks the batch and round-trips with %s',
    (name) => {
      const bytes = encodeCompressed(name);
      expect(bytes.readInt16BE(layout.attributes)).toBe(compressionId(name));
      expect(bytes.length).toBeLessThan(encode(records).length);
      expect(decode(bytes)).toEqual(records);
    },
  );

  it('works in both directions with kafkajs, which only ships gzip', async () => {
    expect((await decodeWithKafkajs(kafkajs, encodeCompressed('gzip'))).records).toEqual(records);
    expect(decode(await encodeWithKafkajs(kafkajs, records, 1))).toEqual(records);
  });
});
