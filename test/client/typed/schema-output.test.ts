import { randomUUID } from 'node:crypto';
import { type } from 'arktype';
import * as v from 'valibot';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { codecs, defineQueue, defineTopic } from '../../../client/index.ts';
import { type Codec, toKeyCodec } from '../../../client/typed/codecs.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { readAll } from '../support/records.ts';
import { simulatedNodes } from '../support/simulated-nodes.ts';

const charges = Object.entries({
  zod: z.object({ key: z.string().default(randomUUID), cents: z.int() }),
  valibot: v.object({ key: v.optional(v.string(), () => randomUUID()), cents: v.number() }),
  arktype: type({ '+': 'delete', key: ['string', '=', () => randomUUID()], cents: 'number' }),
});

const transforms = Object.entries({
  zod: z.object({ euros: z.number().transform((euros) => euros * 100) }),
  valibot: v.object({
    euros: v.pipe(
      v.number(),
      v.transform((euros) => euros * 100),
    ),
  }),
  arktype: type({ euros: type('number').pipe((euros) => euros * 100) }),
});

async function stored(codec: Codec<never, unknown>, value: unknown): Promise<string> {
  return String(await codec.encode(value as never));
}

describe('a record with a schema', () => {
  it.each(charges)(
    'has the same default in every attempt, and no undeclared field, with %s',
    async (_, value) => {
      const { client, run } = await simulatedNodes(['broker,controller']);
      const definition = defineQueue({ name: 'charges', attempts: 3, value });
      await run(client.ensure([definition]));
      const queue = client.queue(definition);
      await run(queue.add({ cents: 5, passwordHash: 'secret' } as { cents: number }));
      const keys: string[] = [];
      await run(
        queue.run((job) => {
          if (keys.push(job.value.key) < 3) throw new Error('timeout');
          void queue.close();
        }),
      );
      const [record] = await run(readAll(client, { topic: 'charges', follow: false }));
      expect(keys).toEqual([keys[0], keys[0], keys[0]]);
      expect(record?.json()).toEqual({ key: keys[0], cents: 5 });
    },
  );

  it.each(transforms)('keeps its input if a %s transform would apply twice', async (_, schema) => {
    expect(await stored(codecs.json(schema), { euros: 2 })).toBe('{"euros":2}');
  });

  it.each<[string, z.ZodType, unknown, string]>([
    ['a repeatable transform', z.string().trim(), ' a ', '"a"'],
    [
      'a default date',
      z.object({ at: z.date().default(new Date(0)) }),
      {},
      '{"at":"1970-01-01T00:00:00.000Z"}',
    ],
    [
      '-0 and undefined',
      z.object({ a: z.number(), b: z.string().optional() }),
      { a: -0, b: undefined, c: 1 },
      '{"a":0}',
    ],
    [
      'an asynchronous schema',
      z.object({ a: z.int().default(1) }).refine(async () => true),
      { b: 2 },
      '{"a":1}',
    ],
  ])('stores the output of %s', async (_, schema, value, text) => {
    expect(await stored(codecs.json(schema), value)).toBe(text);
  });

  it.each<[string, z.ZodType, unknown]>([
    ['has another type', z.string().transform(Number), '7'],
    ['is not JSON', z.string().transform(BigInt), '7'],
    [
      'makes the schema throw',
      z.preprocess((text: string) => text.split(','), z.array(z.string())),
      'a,b',
    ],
    [
      'has private state',
      z.object({ cents: z.int().default(0) }).transform(({ cents }) => new Money(cents)),
      { cents: 5 },
    ],
  ])('keeps its input if the output %s', async (_, schema, value) => {
    expect(await stored(codecs.json(schema), value)).toBe(JSON.stringify(value));
  });

  it.each<[string, z.ZodType, unknown, string]>([
    [
      'a transform',
      z.object({ a: z.int().transform((a) => a * 2) }),
      { a: 1, secret: 2 },
      '{"a":1}',
    ],
    [
      'a bigint',
      z.array(z.object({ a: z.coerce.bigint() })),
      [{ a: '1', secret: 2 }],
      '[{"a":"1"}]',
    ],
    [
      'a step that modifies the input',
      z.preprocess(
        (input: object) => Reflect.deleteProperty(input, 'secret') && input,
        z.object({ a: z.int() }),
      ),
      { a: 1, secret: 2 },
      '{"a":1}',
    ],
  ])('has no undeclared field despite %s', async (_, schema, value, text) => {
    expect(await stored(codecs.json(schema), value)).toBe(text);
  });

  it('keeps a field that a transform renames, and a date that catch would replace', async () => {
    const renaming = z.object({ a: z.int().optional() }).transform(({ a }) => ({ b: a }));
    expect(await stored(codecs.json(renaming), { a: 1 })).toBe('{"a":1}');
    const catching = z.object({ at: z.date().catch(new Date(0)) });
    expect(await stored(codecs.json(catching), { at: new Date(5_000) })).toContain('00:00:05');
  });

  it('stores the defaults of a validator that modifies its argument', async () => {
    const validate = (value: unknown) => ({ value: Object.assign(value as object, { a: 1 }) });
    const codec = codecs.json({ '~standard': { version: 1, validate } });
    expect(await stored(codec, {})).toBe('{"a":1}');
  });

  it('fails instead of keeping its input while the validator is unavailable', async () => {
    const outage = Object.assign(new Error('down'), { retriable: true });
    const validate = (value: unknown) =>
      'secret' in (value as object) ? { value: {} } : Promise.reject(outage);
    const codec = codecs.json({ '~standard': { version: 1, validate } });
    await expect(codec.encode({ secret: 1 })).rejects.toBe(outage);
  });

  it('keeps unknown fields with store: input, and is still validated', async () => {
    const codec = codecs.json(z.object({ a: z.int() }), { store: 'input' });
    expect(await stored(codec, { a: 1, b: 2 })).toBe('{"a":1,"b":2}');
    await expect(stored(codec, { a: 'x' })).rejects.toThrow(/^a: /);
    expect(() => codecs.json(z.int(), { store: 'all' as never })).toThrow(/one of input, output/);
    expect(() => codecs.json(z.int(), { store: 'output', validateOnSend: false })).toThrow(
      /needs the schema/,
    );
  });

  it.each<[unknown, z.ZodType, string]>([
    [{ b: 2, a: 1 }, z.object({ a: z.int(), b: z.int() }), '{"b":2,"a":1}'],
    [{ b: 2 }, z.object({ a: z.int().default(1), b: z.int() }), '{"b":2,"a":1}'],
    ['ANN', z.string().toLowerCase(), 'ann'],
    [7, z.coerce.string(), '7'],
  ])('has the key %j stored so that equal keys share a partition', async (key, schema, text) => {
    expect(await stored(toKeyCodec(schema, 'key'), key)).toBe(text);
  });

  it('causes one warning if its input is kept and each read differs', async () => {
    const { cluster, hw } = await ordersCluster();
    const euros = z.number().transform((amount) => ({ format: () => `${amount} EUR` }));
    const producer = hw.producer();
    const send = (value: z.ZodType) => {
      const topic = defineTopic({ name: 'orders', value: codecs.nullable(value) });
      const record = { topic, value: { euros: 2 } };
      return cluster.time.complete(producer.sendBatch([record, record]), 5_000);
    };
    await send(z.object({ euros }));
    expect(cluster.warnings).toEqual([]);
    await send(z.object({ euros, id: z.string().default(randomUUID) }));
    expect(cluster.warnings).toEqual([
      expect.stringMatching(/^HIGHWATER_SCHEMA_UNSTABLE: Each read of a value of topic "orders"/),
    ]);
  });

  it('gets a default of its own in each occurrence of a schedule', async () => {
    const { client, run, time } = await simulatedNodes(['broker,controller']);
    const schema = z.object({ id: z.string().default(randomUUID), name: z.string() });
    const topic = defineTopic({ name: 'reports', value: schema });
    await run(client.ensure([topic]));
    const value = { name: 'daily' };
    await run(client.schedule('report', { cron: '* * * * * *', topic, value }));
    value.name = 'changed afterwards';
    await time.advance(2_500);
    const records = await run(readAll(client, { topic: 'reports', follow: false }));
    const [first, second] = records.map((record) => record.json() as z.output<typeof schema>);
    expect([first?.name, second?.name]).toEqual(['daily', 'daily']);
    expect(first?.id).not.toBe(second?.id);
  });
});

class Money {
  readonly #cents: number;

  constructor(cents: number) {
    this.#cents = cents;
  }

  valueOf(): number {
    return this.#cents;
  }
}
