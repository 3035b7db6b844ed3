import { describe, expect, it } from 'vitest';
import type { Fact, Message } from '../../../../../../tools/console/lesson-messages.ts';
import { Replay } from '../../../../../../tools/console/web/core/replay.ts';
import {
  flightsAt,
  frameEndMs,
  neighbour,
  nextMicrosecond,
  type Playhead,
  paces,
  rateAt,
} from '../../../../../../tools/demo/lab/page/core/pacing.ts';

const members: Fact = {
  kind: 'members',
  atMs: 0,
  cluster: '',
  brokers: [1, 2],
  controllers: [],
  activeControllers: [],
  clients: [],
};
const cut: Fact = {
  kind: 'link',
  atMs: 0,
  cluster: '',
  from: 1,
  to: 2,
  condition: 'cut',
  delayMs: 0,
};

/** A message from node 1 to node 2 that is due after 2 ms. */
function message(id: number, atMs: number, type: Message['type'] = 'records'): Message {
  return { kind: 'message', id, atMs, from: 1, to: 2, type, label: '', text: '', dueMs: atMs + 2 };
}

function arrival(id: number, atMs: number, isDropped = false): Fact {
  return { kind: 'arrival', id, atMs, isDropped };
}

function at(atMs: number, choices: Partial<Playhead> = {}): Playhead {
  return { atMs, pace: 'follow', showsHeartbeats: false, ...choices };
}

/** Plays the first second in frames of 10 ms, and returns for how long a message was moving. */
function movingMs(replay: Replay, choices: Partial<Playhead> = {}): number {
  let total = 0;
  for (let atMs = 0; atMs < 1_000; atMs = frameEndMs(replay, at(atMs, choices), 10))
    if (flightsAt(replay, at(atMs, choices)).some(({ state }) => state === 'moving')) total += 10;
  return total;
}

describe('pacing of the lab', () => {
  const delivered = new Replay([members, message(1, 103), arrival(1, 105)]);

  it.each(['study', 'follow', 'brisk'] as const)(
    'shows a message that is shorter than a frame for as long as the pace "%s" says',
    (pace) => {
      const extraMs = movingMs(delivered, { pace }) - paces[pace].flightMs;
      expect(extraMs).toBeOneOf([0, 10]);
    },
  );

  it('does not slow down in real time', () => {
    expect(movingMs(delivered, { pace: 'real' })).toBe(0);
  });

  it('slows down for a heartbeat only if heartbeats are shown', () => {
    const replay = new Replay([members, message(1, 103, 'heartbeat'), arrival(1, 105)]);
    expect(movingMs(replay)).toBe(0);
    expect(movingMs(replay, { showsHeartbeats: true })).toBeGreaterThanOrEqual(500);
  });

  it('does not catch up with the time for which the page was hidden', () => {
    expect(frameEndMs(new Replay(), at(0), 60_000)).toBe(100);
  });

  it('asks the cluster for a time that it can stop at, and that is never too early', () => {
    expect([1.0001, 1.001, 0.1 + 0.2].map(nextMicrosecond)).toEqual([1.001, 1.001, 0.301]);
  });

  it('lets time pass while messages wait at a cut, in one pile before it', () => {
    const replay = new Replay([members, cut, message(1, 10), message(2, 20)]);
    expect(flightsAt(replay, at(50))).toMatchObject([{ state: 'waiting', share: 0.125, count: 2 }]);
    expect(rateAt(replay, at(50))).toBe(1);
  });

  it('keeps an overdue message at its receiver, and shows for a moment that it was dropped', () => {
    const replay = new Replay([members, message(1, 10), arrival(1, 500, true)]);
    expect([11, 499, 500, 900].map((atMs) => flightsAt(replay, at(atMs)))).toMatchObject([
      [{ state: 'moving', share: 0.5 }],
      [{ state: 'waiting', share: 1 }],
      [{ state: 'dropped' }],
      [],
    ]);
  });

  it('finds a message that has waited while thousands of others came and went', () => {
    const others = Array.from({ length: 3_000 }, (_, index) => index + 1).flatMap((id) => [
      message(id, id * 10),
      arrival(id, id * 10 + 2),
    ]);
    const replay = new Replay([members, message(0, 0), ...others, arrival(0, 25_000)]);
    for (let id = 1; id <= 3_000; id++)
      expect(flightsAt(replay, at(id * 10 + 1)).map((flight) => flight.message.id)).toEqual(
        id < 2_500 ? [0, id] : [id],
      );
  });
});

describe('a step of the lab', () => {
  const items = [10, 20, 20, 30].map((atMs, index) => ({ atMs, index }));

  it('visits items that share a time one by one, in both directions', () => {
    const from = (direction: 1 | -1) =>
      items.map(
        (selected) => neighbour(items, { atMs: selected.atMs, selected }, direction)?.index,
      );
    expect(from(1)).toEqual([1, 2, 3, undefined]);
    expect(from(-1)).toEqual([undefined, 0, 1, 2]);
  });

  it('goes to the nearest item if none is selected', () => {
    const between = { atMs: 25, selected: undefined };
    expect([neighbour(items, between, -1), neighbour(items, between, 1)]).toEqual(items.slice(2));
  });

  it('leaves an item that has just appeared, although it is not selected', () => {
    expect(neighbour(items, { atMs: 30, selected: undefined }, -1)).toBe(items[2]);
  });
});
