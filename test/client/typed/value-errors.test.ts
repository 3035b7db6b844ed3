import { inspect } from 'node:util';
import { type } from 'arktype';
import * as v from 'valibot';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { codecs, type Format } from '../../../client/typed/codecs.ts';
import { defineTopic, encodeRecord } from '../../../client/typed/topic.ts';

const card = '4111 1111 1111 1111';

/** Everything that a logger could print of the error. */
function printed(fail: () => unknown): string {
  try {
    fail();
  } catch (error) {
    return inspect(error, { depth: 10, showHidden: true });
  }
  return expect.unreachable('expected an error');
}

describe('a schema error', () => {
  it.each<[string, Format]>([
    ['zod', z.object({ card: z.number() })],
    [
      'zod, about the whole value',
      z.object({ card: z.string() }).refine(() => false, `bad card ${card}`),
    ],
    ['valibot', v.object({ card: v.number() })],
    [
      'valibot, after a transform',
      v.object({
        card: v.pipe(
          v.string(),
          v.transform((text) => text.replaceAll(' ', '')),
          v.email(),
        ),
      }),
    ],
    ['arktype', type({ card: /^\d+$/ })],
  ])('from %s names the field, and shows its value only if asked', (_, value) => {
    const send = (showValuesInErrors: boolean) =>
      printed(() =>
        encodeRecord({
          topic: defineTopic({ name: 't', value, showValuesInErrors }),
          value: { card },
        }),
      );
    expect(send(false)).toMatch(/invalid value for topic "t": .*card/);
    expect(send(false)).not.toContain('4111');
    expect(send(true)).toContain(card);
  });

  it('omits text that is not JSON, and a value that is not a string', () => {
    expect(printed(() => codecs.json().decode(Buffer.from(`x${card}`)))).not.toContain('4111');
    expect(printed(() => codecs.string().encode({ card } as never))).not.toContain('4111');
  });
});
