import { describe, expect, it } from 'vitest';
import { countUntil } from '../../../../../tools/console/web/core/moments.ts';
import {
  type NetworkScene,
  type PartitionScene,
  Replay,
} from '../../../../../tools/console/web/core/replay.ts';
import type { Action, ReadSettings, TimedAction } from '../../../../../tools/demo/lab/messages.ts';
import { challenges } from '../../../../../tools/demo/lab/page/core/challenges.ts';
import { chapters } from '../../../../../tools/demo/lab/page/core/chapters.ts';
import type { Chapter } from '../../../../../tools/demo/lab/page/core/course.ts';
import { Evidence } from '../../../../../tools/demo/lab/page/core/evidence.ts';
import { RecordNames } from '../../../../../tools/demo/lab/page/core/record-names.ts';
import { hiddenIn, wordsOf } from '../../../../../tools/demo/lab/page/core/reveal.ts';
import { describeConsumer } from '../../../../../tools/demo/lab/page/core/waiting.ts';
import { play } from './play.ts';

/** The start of the answer that comes true, and a phrase with a number from the run. */
const results: Readonly<Record<string, readonly [string, string]>> = {
  log: ['At 3', 'the log holds all 4 records'],
  followers: ['Only once the slow follower', 'The consumer got it after 403 ms'],
  acks: ['Only that of C', 'A was acknowledged after 1.4 ms'],
  reads: ['No, she gets only A', 'waited for 204 ms, and returned A and B'],
  isr: ['It waits until node 3 is removed', 'B waited for 1.0 s'],
  'min-isr': ['It refuses B', 'B was acknowledged with two copies'],
  failover: ['Node 3', 'Of 3 acknowledged records, none was lost'],
  'split-brain': ['No, node 1 refuses it', 'ran out 110 ms before node 2 was elected'],
  'lost-disks': ['Nobody leads until', 'Node 3 was elected after 3.2 s, and both copied 3 records'],
};

/** The events that a chapter's fixed text takes for granted, in order. Its question is asked at the `?`. */
const stories: Readonly<Record<string, readonly string[]>> = {
  log: ['Record C is acknowledged', '?', 'at offset 3'],
  followers: ['Record A is acknowledged', 'node 3 is delayed', '?', 'sends record B'],
  acks: ['A at acks=leader', '?', 'B at acks=semi-sync', 'C at acks=all'],
  reads: ['Record B is acknowledged', '?', 'misses the acknowledged record B', 'The read waits'],
  isr: [
    'node 3 is cut',
    '?',
    'shrinks to nodes 1 and 2, because node 3 has fallen behind',
    'Record B is ack',
  ],
  'min-isr': [
    'shrinks to nodes 1 and 2, because node 3 was fenced',
    'Node 2 stays eligible',
    '?',
    'NOT_ENOUGH_REPLICAS',
    'grows to nodes 1 and 2',
    'Record B is ack',
  ],
  failover: [
    'Record B is ack',
    '?',
    'Node 1 crashes',
    'shrinks to nodes 2 and 3',
    'Node 3 is elected',
    'Record C is ack',
  ],
  'split-brain': [
    'Record B is ack',
    'its lease ends',
    'Node 2 starts to lead',
    '?',
    'LEASE_LOST',
    'Record C is acknowledged after 201 ms, at offset 1',
    'Node 1 learns that epoch 1 is over',
    'Node 1 truncates',
  ],
  'lost-disks': [
    'Record C is ack',
    '?',
    'Node 1 has restarted, and may have lost records',
    'Node 2 has restarted, and may have lost records',
    'Node 2 is back in the cluster',
    'The election cannot finish',
    'Node 3 is started again',
    'Node 3 is elected for epoch 2',
    'grows to nodes 1, 2 and 3',
  ],
};

/** Returns the first phrase that does not follow the ones before it. */
function firstMissing(events: readonly string[], phrases: readonly string[]): string | undefined {
  let at = -1;
  return phrases.find((phrase) => {
    at = events.findIndex((text, index) => index > at && text.includes(phrase));
    return at < 0;
  });
}

/** The picture and the consumer's status at one moment of a chapter. */
async function momentOf(name: string, atMs?: number) {
  const chapter = chapters.find((each) => each.name === name) as Chapter;
  const untilMs = atMs ?? chapter.askAtMs;
  const { facts } = await play(chapter.script, untilMs);
  const replay = new Replay(facts);
  const [scene] = replay.sceneAt(untilMs) as [PartitionScene];
  const [network] = replay.networksAt(untilMs) as [NetworkScene];
  const { read } = new Evidence(facts).totalsAt();
  return { facts, scene, status: describeConsumer(scene, network, chapter.script.settings, read) };
}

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
const read: Action = { kind: 'read' };
const cutNode3: Action = { kind: 'cut', from: 1, to: [3] };
const readsAt = (consistency: ReadSettings['consistency']): Action => ({
  kind: 'configure',
  settings: { readFrom: 3, consistency },
});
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
  'stale-read': [
    timed([cutNode3, send], [readsAt('any')], [read], [readsAt('session'), read], [healAll]),
    timed([cutNode3, send], [readsAt('any')], [read], [readsAt('leader'), read]),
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
    const events = player.narration.toSpliced(
      countUntil(player.all('narration'), chapter.askAtMs),
      0,
      '?',
    );
    expect(firstMissing(events, stories[chapter.name] ?? ['a story'])).toBeUndefined();
    const { introduction, question, answers } = chapter;
    const text = [...introduction, question, ...answers, ...explanation].join(' ');
    for (const detail of hiddenIn(chapters, chapter.name))
      expect(text).not.toMatch(wordsOf[detail]);
    // The cluster has come to rest, so the picture at the end agrees with the text.
    expect(player.all('narration').at(-1)?.atMs).toBeLessThan(chapter.endMs - 100);
  });

  it('asks about a split brain while both nodes lead, and names the record that only the old one has', async () => {
    const { facts, scene } = await momentOf('split-brain');
    expect(scene.replicas.map(({ log }) => log?.leadingEpoch)).toEqual([1, 2, null]);
    const names = new RecordNames();
    for (const fact of facts) if (fact.kind !== 'message' || fact.from !== 1) names.observe(fact);
    expect([names.get(1, 0), names.get(1, 1)]).toEqual(['A', 'B']);
  });

  it.each([
    ['log', 1_000, 'it has read every record'],
    ['followers', 1_100, 'beyond the high watermark, because node 3 has not stored it'],
    ['followers', 1_300, 'until the leader hears from every follower'],
    ['reads', 600, 'node 3 has not copied the next record'],
    ['reads', 1_120, 'node 3 has the next record, but has not heard'],
    ['failover', 1_003, 'node 1 is killed'],
    ['lost-disks', 3_000, 'the partition has no leader'],
  ])('says why the consumer gets nothing in "%s" at %d ms', async (name, atMs, reason) => {
    expect((await momentOf(name, atMs)).status).toContain(reason);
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
