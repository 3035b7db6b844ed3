import { describe, expect, it } from 'vitest';
import type { Fact } from '../../../../../tools/console/lesson-messages.ts';
import { playbackRate, Replay } from '../../../../../tools/console/web/core/replay.ts';
import { election, failoverFacts, lostRecord } from '../../../../support/lesson-facts.ts';

function sceneAt(atMs: number, facts = failoverFacts) {
  // Facts arrive from several processes, in any order.
  const [scene] = new Replay(facts.toReversed()).sceneAt(atMs);
  if (scene === undefined) throw new Error(`there is no partition at ${atMs} ms`);
  return scene;
}

describe('replay of a lesson', () => {
  it('shows the latest fact about each replica, and nothing from the future', () => {
    const logEnds = (atMs: number) => sceneAt(atMs).replicas.map(({ log }) => log?.logEnd);
    expect([50, 299, 300].map(logEnds)).toEqual([
      [undefined, 1, 1],
      [2, 1, 1],
      [1, 1, 1],
    ]);
    expect([99, 100].map((atMs) => sceneAt(atMs).replicas[0]?.condition)).toEqual([
      'running',
      'killed',
    ]);
    expect([299, 300].map((atMs) => sceneAt(atMs).replicas[0]?.truncation?.from)).toEqual([
      undefined,
      1,
    ]);
  });

  it('collects the reports of an election, and keeps its result until the next chapter', () => {
    const candidates = (atMs: number) => sceneAt(atMs).election?.candidates.map(({ node }) => node);
    expect([129, 130, 135, 140, 200].map(candidates)).toEqual([
      undefined,
      [],
      [3],
      [3, 2],
      undefined,
    ]);
    expect(sceneAt(199).election?.result).toEqual(election);
  });

  it('keeps a report that the controller did not count, and marks it as late', () => {
    const early = { ...election, candidates: election.candidates.slice(0, 1) };
    const facts = failoverFacts.map((fact) => (fact === election ? early : fact));
    expect(
      sceneAt(150, facts).election?.candidates.map(({ node, isLate }) => [node, isLate]),
    ).toEqual([
      [2, undefined],
      [3, true],
    ]);
  });

  it('marks a record as lost from the election of a leader that lacks it', () => {
    expect([149, 150].map((atMs) => sceneAt(atMs).lost)).toEqual([[], [lostRecord]]);
  });

  it('ignores an old state of the partition that a lagging node reports late', () => {
    const late = { ...failoverFacts[0], atMs: 160 } as Fact;
    expect(sceneAt(170, [...failoverFacts, late]).state.leader).toBe(2);
  });

  it('gives the same scenes whether the facts come at once or one by one', () => {
    const replay = new Replay();
    for (const fact of failoverFacts.toSorted((a, b) => a.atMs - b.atMs)) replay.add([fact]);
    for (const atMs of [50, 135, 150, 300]) expect(replay.sceneAt(atMs)).toEqual([sceneAt(atMs)]);
  });

  it('shows the links that are cut in each direction, and no network without members', () => {
    const link = { kind: 'link', cluster: '', delayMs: 0 } as const;
    const parties = { brokers: [1, 2], controllers: [], activeControllers: [], clients: [] };
    const replay = new Replay([
      { kind: 'members', atMs: 1, cluster: '', ...parties },
      { ...link, atMs: 2, from: 1, to: 2, condition: 'cut' },
      { ...link, atMs: 2, from: 2, to: 1, condition: 'cut' },
      { ...link, atMs: 3, from: 1, to: 2, condition: 'working' },
    ]);
    const senders = (atMs: number) => replay.networksAt(atMs)[0]?.links.map(({ from }) => from);
    expect([0, 1, 2, 3].map(senders)).toEqual([undefined, [], [1, 2], [2]]);
  });

  it('starts at the first chapter, and can stop at each of two simultaneous steps', () => {
    const twin: Fact = { kind: 'narration', atMs: 200, style: 'step', text: 'At the same time.' };
    const replay = new Replay([...failoverFacts, twin]);
    expect(replay.startMs).toBe(10);
    expect(replay.steps.map(({ atMs }) => replay.stepAt(atMs))).toEqual([0, 1, 2]);
  });

  it('slows a short step down, and never plays faster than it happened', () => {
    const late: Fact = { kind: 'narration', atMs: 60_000, style: 'step', text: 'Much later.' };
    const replay = new Replay([...failoverFacts, late]);
    expect(playbackRate(replay, 0)).toBeLessThan(0.25);
    expect(playbackRate(replay, 1)).toBe(1);
  });
});
