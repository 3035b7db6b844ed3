import assert from 'node:assert/strict';
import { z } from 'zod';
import { codecs, toKeyCodec } from '../../../../client/typed/codecs.ts';
import type { FuzzTarget } from '../runner.ts';

const order = z.object({ item: z.string(), tags: z.array(z.string()) });
const dated = z.object({ at: z.array(z.date()) });
const formats = [codecs.json(order), codecs.string(), order, z.string(), dated].map((format) =>
  toKeyCodec(format, 'key'),
);

/** The built-in codecs of typed topics. Input: one key or value. */
export const typedCodecsTarget: FuzzTarget = {
  name: 'typed-codecs',
  async seeds() {
    return [
      '{"item":"pen","tags":["é"]}',
      '{"__proto__":1,"tags":[1,null,{}]}',
      '{"at":["2026-01-02T03:04:05.678Z"]}',
      'ann',
    ].map((text) => Buffer.from(text));
  },
  check(input) {
    for (const codec of formats) {
      let decoded: unknown;
      try {
        decoded = codec.decode(input);
      } catch (error) {
        assert.match(
          String(error),
          /^Error: .{1,2000}$/s,
          'the rejection is not a short explanation',
        );
        continue;
      }
      assert.deepEqual(codec.decode(Buffer.from(codec.encode(decoded) as string)), decoded);
    }
  },
};
