import { type } from 'arktype';
import * as v from 'valibot';
import { describe, expect, expectTypeOf, it } from 'vitest';
import { z } from 'zod';
import { codecs, type OutputOf, toCodec, toKeyCodec } from '../../../client/typed/codecs.ts';

const schemas = {
  zod: z.object({ counts: z.array(z.number()) }),
  valibot: v.object({ counts: v.array(v.number()) }),
  arktype: type({ counts: 'number[]' }),
};

describe('the JSON codec', () => {
  it.each(Object.entries(schemas))(
    'applies a %s schema both ways, naming the invalid field',
    (_, schema) => {
      expectTypeOf<OutputOf<typeof schema>>().toEqualTypeOf<{ counts: number[] }>();
      const codec = toCodec(schema, 'value');
      expect(codec.decode(Buffer.from(codec.encode({ counts: [1] })))).toEqual({ counts: [1] });
      expect(() => codec.encode({ counts: [1, 'x'] })).toThrow(/^counts\.1: .*number/);
      expect(() => codec.decode(Buffer.from('{"counts":["x"]}'))).toThrow(/^counts\.0: .*number/);
    },
  );

  it('applies a transform once', () => {
    const codec = codecs.json(z.number().transform((euros) => euros * 100));
    expect(codec.decode(Buffer.from(codec.encode(2)))).toBe(200);
  });

  it('refuses a value that would no longer match after conversion to JSON', () => {
    const dates = [{ at: new Date(0) }];
    expect(() => codecs.json(z.array(z.object({ at: z.date() }))).encode(dates)).toThrow(
      /0\.at: .*string/,
    );
    const coercing = codecs.json(z.array(z.object({ at: z.coerce.date() })));
    expect(coercing.decode(Buffer.from(coercing.encode(dates)))).toEqual(dates);
  });

  it('applies an asynchronous schema only when reading', async () => {
    const schema = z.number().refine(async (count) => count > 0);
    expect(() => codecs.json(schema).encode(1)).toThrow(/validateOnSend: false/);
    const codec = codecs.json(schema, { validateOnSend: false });
    expect(await codec.decode(Buffer.from(codec.encode(1)))).toBe(1);
    await expect(codec.decode(Buffer.from('0'))).rejects.toThrow(/^Invalid/);
  });

  it('rejects bytes that are not UTF-8', () => {
    expect(() => codecs.json().decode(Buffer.of(0x22, 0xff, 0x22))).toThrow(/expected UTF-8/);
  });
});

describe('a key schema', () => {
  it.each([
    ['ann', 'ann', z.string()],
    ['7', '7', z.string()],
    [7, '7', z.number()],
    [{ id: 7 }, '{"id":7}', z.object({ id: z.number() })],
  ])('stores %j as %s', (key, text, schema) => {
    const codec = toKeyCodec(schema, 'key');
    expect(codec.encode(key)).toBe(text);
    expect(codec.decode(Buffer.from(text))).toEqual(key);
  });
});
