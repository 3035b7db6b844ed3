import { describe, expect, it } from 'vitest';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { type RetryPolicy, retry } from '../../../proto/runtime/retry.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';

const lost = new HighwaterError('CONNECTION_LOST', 'lost');
const busy = new HighwaterError('OVERLOADED', 'busy');
const exists = new HighwaterError('TOPIC_EXISTS', 'exists');

/** Retries a request whose attempts end as given. The last ending repeats. */
async function run(endings: (Error | string)[], policy: Partial<RetryPolicy> = {}) {
  const time = new VirtualTime();
  const { clock } = time;
  const startsMs: number[] = [];
  const settled = retry(
    async ({ count }) => {
      startsMs.push(clock.now());
      const ending = endings[count] ?? endings.at(-1);
      if (ending instanceof Error) throw ending;
      return ending;
    },
    { clock, deadlineMs: 100, backoff: { minMs: 10, maxMs: 40 }, ...policy },
  ).catch((caught: unknown) => caught);
  return { result: await time.complete(settled, 1_000), startsMs, endMs: clock.now() };
}

describe('retry', () => {
  it('backs off until an attempt succeeds', async () => {
    expect(await run([busy, lost, 'ok'])).toEqual({
      result: 'ok',
      startsMs: [0, 10, 30],
      endMs: 30,
    });
  });

  it('gives up at the deadline without starting an attempt that has no time', async () => {
    expect(await run([busy])).toEqual({ result: busy, startsMs: [0, 10, 30, 70], endMs: 100 });
  });

  it('makes one attempt and prepares no other if the deadline has passed', async () => {
    const onRetry = () => expect.unreachable();
    expect(await run([busy], { deadlineMs: 0, onRetry })).toEqual({
      result: busy,
      startsMs: [0],
      endMs: 0,
    });
  });

  describe.each([
    [lost, 'maybe-written'],
    [busy, 'not-written'],
  ])('after %s, the outcome is %s', (first, outcome) => {
    it.each<[string, string, Error, Partial<RetryPolicy>]>([
      ['a permanent error', 'TOPIC_EXISTS', exists, {}],
      ['the deadline', 'OVERLOADED', busy, { isConclusive: () => true }],
      ['an abort', 'CANCELLED', busy, { signal: AbortSignal.abort() }],
      ['a wait that gives up', first.code, exists, { wait: async () => false }],
    ])('when %s ends the loop', async (_, code, last, policy) => {
      expect((await run([first, last], policy)).result).toMatchObject({ code, outcome });
    });
  });

  it('lets a conclusive rejection settle a lost attempt', async () => {
    expect((await run([lost, exists], { isConclusive: () => true })).result).toBe(exists);
  });

  it('gives a preferred earlier error the outcome of later attempts', async () => {
    const { result } = await run([busy, lost], { preferError: (earlier) => earlier });
    expect(result).toMatchObject({ code: 'OVERLOADED', outcome: 'maybe-written' });
  });

  it('lets the policy choose which errors are retried, and how soon', async () => {
    const { startsMs } = await run([exists, busy, lost], {
      isRetriable: (error) => error !== lost,
      backoff: (error) => (error === exists ? { minMs: 50, maxMs: 50 } : { minMs: 5, maxMs: 5 }),
    });
    expect(startsMs).toEqual([0, 50, 55]);
  });

  it('passes a bug through unchanged', async () => {
    const bug = new TypeError('bug');
    expect((await run([lost, bug], { isRetriable: () => true })).result).toBe(bug);
  });
});
