import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { encodeHello, type Hello, readHello } from '../../../proto/link/hello.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { testIdentity } from './link-world.ts';

const hello: Hello = {
  identity: testIdentity(7, { minFeatureLevel: 2, maxFeatureLevel: 9 }),
  recipient: nodeId(Number.MAX_SAFE_INTEGER),
  streamCreditBytes: 12_345,
};

describe('decoding the inter-node handshake message', () => {
  test('returns the fields that were encoded', () => {
    const bytes = encodeHello(hello);
    expect(readHello(bytes)).toEqual({ kind: 'hello', hello, used: bytes.length });
  });

  test("carries a controller's metadata revision, if it has one", () => {
    const extended = { ...hello, identity: { ...hello.identity, metadataRevision: 2 ** 40 } };
    expect(readHello(encodeHello(extended))).toEqual({ kind: 'hello', hello: extended, used: 92 });
  });

  test('reports incomplete until the last byte and does not consume trailing bytes', () => {
    const bytes = encodeHello(hello);
    for (let length = 0; length < bytes.length; length++) {
      expect(readHello(bytes.subarray(0, length)).kind).toBe('incomplete');
    }
    expect(readHello(Buffer.concat([bytes, Buffer.from('frames')]))).toMatchObject({
      used: bytes.length,
    });
  });

  test('skips fields appended by a later version', () => {
    const bytes = Buffer.concat([encodeHello(hello), Buffer.alloc(20, 1)]);
    bytes.writeUInt16BE(96, 6);
    expect(readHello(bytes)).toMatchObject({ kind: 'hello', hello, used: bytes.length });
  });

  test('never throws on arbitrary bytes', async () => {
    const valid = encodeHello(hello);
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 1100 }), fc.nat(84), (noise, keep) => {
        const bytes = Buffer.concat([valid.subarray(0, keep), noise]);
        const result = readHello(bytes);
        if (result.kind === 'hello') expect(result.used).toBeLessThanOrEqual(bytes.length);
      }),
      { numRuns: 1000 },
    );
  });

  test.each([
    ['node id 0', 56, Buffer.alloc(8)],
    ['a node id past 2^53', 56, Buffer.alloc(8, 0xff)],
    ['recipient 0', 64, Buffer.alloc(8)],
    ['an inverted feature range', 72, Buffer.from([0, 0, 0, 10])],
    ['no credit', 80, Buffer.alloc(4)],
    ['a length below the minimum', 6, Buffer.from([0, 75])],
    ['a length above the maximum', 6, Buffer.from([4, 1])],
  ])('rejects a hello with %s as malformed', (_what, at, patch) => {
    const bytes = encodeHello(hello);
    patch.copy(bytes, at);
    expect(readHello(bytes).kind).toBe('malformed');
  });
});
