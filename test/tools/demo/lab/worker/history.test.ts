import { describe, expect, it } from 'vitest';
import { latestAt } from '../../../../../tools/console/web/core/moments.ts';
import { Replay } from '../../../../../tools/console/web/core/replay.ts';
import type { TimedAction } from '../../../../../tools/demo/lab/messages.ts';
import { sampledMs, thinOut } from '../../../../../tools/demo/lab/page/core/history.ts';
import { play } from './play.ts';

const actions: TimedAction[] = [
  { kind: 'stream', perSecond: 10, atMs: 0 },
  { kind: 'crash', node: 1, atMs: 2_450 },
  { kind: 'cut', from: 2, to: [3], atMs: 7_750 },
  { kind: 'heal-all', atMs: 8_350 },
];

describe("the lab's history", () => {
  it('shows the same at each event and second, and from then on, when its start is thinned out', async () => {
    const { facts } = await play({ actions }, 9_000);
    const thinned = thinOut(thinOut(facts, 3_333), 8_000);
    const countOld = (all: typeof facts) => all.filter(({ atMs }) => atMs <= 8_000).length;
    expect(countOld(thinned)).toBeLessThan(countOld(facts) / 4);

    const [whole, thin] = [new Replay(facts), new Replay(thinned)];
    const events = whole.all('narration');
    const times = [...events.map(({ atMs }) => atMs + 0.5), 1_000, 2_449, 5_555, 7_999];
    for (const atMs of [...times.map((each) => sampledMs(events, each)), 8_001, 8_555])
      for (const look of [
        (replay: Replay) => replay.sceneAt(atMs),
        (replay: Replay) => latestAt(replay.all('totals'), atMs),
      ])
        expect(look(thin)).toEqual(look(whole));

    const waiting = whole.traffic.flightsAt(8_100, false);
    expect(waiting.some(({ message }) => message.atMs < 8_000)).toBe(true);
    expect(thin.traffic.flightsAt(8_100, false)).toEqual(waiting);
    expect(thin.traffic.messages.some(({ type }) => type === 'election')).toBe(true);
  });
});
