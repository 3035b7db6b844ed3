import { describe, expect, it } from 'vitest';
import type { Action, TimedAction } from '../../../../../tools/demo/lab/messages.ts';
import { challenges } from '../../../../../tools/demo/lab/page/core/challenges.ts';
import { chapters } from '../../../../../tools/demo/lab/page/core/chapters.ts';
import { play } from './play.ts';

/** The start of the answer that comes true, and a phrase with a number from the run. */
const results: Readonly<Record<string, readonly [string, string]>> = {
  log: ['At 3', 'the log holds all 4 records'],
  followers: ['Only once the slow follower', 'The consumer got it after 403 ms'],
  acks: ['Only that of C', 'A was acknowledged after 1.4 ms'],
  isr: ['It waits until node 3 is removed', 'B waited for 1.0 s'],
  'min-isr': ['It refuses B', 'B was acknowledged with two copies'],
  failover: ['Node 3', 'Of 3 acknowledged records, none was lost'],
  'split-brain': ['It is thrown away', 'cut its log back to offset 1'],
  'lost-disks': ['They all come back', 'Node 3 took over, and both copied 3 records'],
};

const isolate = (node: number): Action => ({
  kind: 'cut',
  from: node,
  to: [1, 2, 3, 4, 5, 6].filter((other) => other !== node),
});

/** Each inner list happens at once, three seconds after the one before. */
function timed(...steps: Action[][]): TimedAction[] {
  return steps.flatMap((step, at) => step.map((action) => ({ ...action, atMs: 3_000 * at })));
}

const [send, healAll] = [{ kind: 'send' }, { kind: 'heal-all' }] as const;
const crash = (node: number): Action => ({ kind: 'crash', node });
const restart = (node: number): Action => ({ kind: 'restart', node });
const atAll: Action = { kind: 'configure', settings: { acks: 'all' } };

/** What the hints lead to, and a near miss with the goals that it meets. */
const attempts: Readonly<Record<string, readonly [TimedAction[], TimedAction[], boolean[]]>> = {
  shrink: [
    timed([{ kind: 'cut', from: 1, to: [2] }, send], [healAll]),
    timed([crash(2), send], [restart(2)]),
    [false, false],
  ],
  lose: [
    timed([isolate(1), send], [healAll], [atAll], [isolate(2), send], [healAll]),
    timed([isolate(1), send], [healAll], [atAll, send]),
    [true, false],
  ],
  'two-leaders': [
    timed([isolate(1), send], [healAll]),
    timed([send], [crash(1)], [restart(1)]),
    [false, false],
  ],
  'no-controller': [
    timed([crash(4), crash(5)], [send], [crash(1)], [restart(4)]),
    timed([crash(4)], [send], [crash(1)]),
    [false, false, false],
  ],
};

describe("the lab's course", { tags: 'slow' }, () => {
  it('says that writes are refused once the ISR is below its minimum', async () => {
    const { script } = chapters.find(({ name }) => name === 'min-isr') ?? {};
    const player = script && (await play(script, 1_000));
    const shrinks = player
      ?.all('narration')
      .filter(({ text }) => text.startsWith('The ISR shrinks'));
    expect(shrinks?.map(({ why }) => why)).toEqual([
      expect.stringContaining('wait for nodes 1 and 2'),
      expect.stringContaining('writes at acks=all are refused'),
    ]);
  });

  it.each(chapters)('shows in "$title" what it goes on to explain', async (chapter) => {
    const player = await play(chapter.script, chapter.endMs);
    const { answer, explanation } = chapter.result(player.facts);
    const [start = '?', phrase = '?'] = results[chapter.name] ?? [];
    expect(chapter.answers[answer]?.slice(0, start.length)).toBe(start);
    expect(explanation.join(' ')).toContain(phrase);
    expect(explanation.join(' ')).not.toMatch(/undefined|NaN|Infinity/);
    // The cluster has come to rest, so the picture at the end agrees with the text.
    expect(player.all('narration').at(-1)?.atMs).toBeLessThan(chapter.endMs - 100);
  });

  const goalsOf = async (name: string, actions: TimedAction[]) => {
    const challenge = challenges.find((each) => each.name === name);
    const untilMs = (actions.at(-1)?.atMs ?? 0) + 3_000;
    const player = await play({ ...challenge?.script, actions }, untilMs);
    return challenge?.judge(player.facts).map(({ isMet }) => isMet);
  };

  it.each(challenges)('judges "$title" by what happened', async ({ name }) => {
    const [solution = [], miss = [], metByMiss] = attempts[name] ?? [];
    expect(await goalsOf(name, solution)).toEqual(metByMiss?.map(() => true));
    expect(await goalsOf(name, miss)).toEqual(metByMiss);
  });

  it('accepts a stream of records that outlives its leader', async () => {
    const stream = { kind: 'stream', perSecond: 10 } as const;
    const actions = timed([stream, isolate(1)], [healAll], [atAll], [isolate(2)], [healAll]);
    expect(await goalsOf('lose', actions)).toEqual([true, true]);
  });

  it('accepts frozen controllers as absent, and any leader’s crash', async () => {
    const frozen = [4, 5, 6].map((node): Action => ({ kind: 'freeze', node }));
    const resumed = [4, 5].map((node): Action => ({ kind: 'resume', node }));
    const actions = timed([restart(1)], frozen, [send], [crash(2)], resumed, [send]);
    expect(await goalsOf('no-controller', actions)).toEqual([true, true, true]);
  });

  it('does not take a slow disk for the failure of the leader', async () => {
    const actions = timed([crash(4), crash(5)], [{ kind: 'slow-disk', node: 1, flushMs: 50 }]);
    expect(await goalsOf('no-controller', actions)).toEqual([false, false, false]);
  });
});
