import { describe, expect, it } from 'vitest';
import { Journal } from '../../../../controller/events/core/journal.ts';
import { revision } from '../../../../proto/model/offset.ts';

describe('cluster event history', () => {
  const at = { timestampMs: 1, revision: revision(1) };
  const event = (n: number) =>
    ({
      kind: n % 2 === 0 ? 'isr-changed' : 'leader-elected',
      subject: `t/${n % 3}`,
      reason: 'x',
      details: { n },
    }) as const;

  it('pages from any sequence number and filters by kind and subject', () => {
    const journal = new Journal();
    for (let n = 1; n <= 10; n++)
      journal.append([event(n)], { timestampMs: 1, revision: revision(n) });
    const read = (query: object) => journal.read({ fromSequence: 0, limit: 100, ...query });
    expect(read({}).events.map(({ sequence }) => sequence)).toEqual([
      1, 2, 3, 4, 5, 6, 7, 8, 9, 10,
    ]);
    expect(
      read({ kind: 'isr-changed', subject: 't/1' }).events.map((entry) => entry.sequence),
    ).toEqual([4, 10]);
    const page = read({ fromSequence: 3, limit: 2 });
    expect(page.events.map((entry) => entry.sequence)).toEqual([3, 4]);
    expect(page).toMatchObject({ nextSequence: 5, isCaughtUp: false, revision: 4 });
    const behind = { nextSequence: 11, isCaughtUp: true, revision: 10 };
    expect(read({ fromSequence: 11 })).toEqual({ events: [], ...behind });
  });

  it("restarts an incremental copy of another controller's history when the two diverge", () => {
    const [active, standby] = [new Journal(), new Journal()];
    const all = (journal: Journal) => journal.read({ fromSequence: 0, limit: 100 }).events;
    const follow = (limit: number): void => {
      const fromSequence = standby.nextSequence - 1;
      standby.follow(active.read({ fromSequence, limit }).events);
    };
    for (let n = 1; n <= 10; n++)
      active.append([event(n)], { timestampMs: n, revision: revision(n) });
    for (let page = 0; page < 5; page++) follow(4);
    expect(all(standby)).toEqual(all(active));
    // The standby continues the numbering when it records its own events.
    standby.append([event(11)], { timestampMs: 11, revision: revision(11) });
    expect(all(standby).at(-1)?.sequence).toBe(11);
    active.append([event(12)], { timestampMs: 12, revision: revision(12) });
    for (let page = 0; page < 5; page++) follow(4);
    expect(all(standby)).toEqual(all(active));
  });

  it('copies a history that has evicted its oldest events', () => {
    const [active, standby] = [new Journal(10_000), new Journal()];
    for (let n = 1; n <= 500; n++) active.append([event(n)], at);
    standby.follow(active.read({ fromSequence: 0, limit: 500 }).events);
    const kept = active.read({ fromSequence: 0, limit: 500 });
    expect(standby.read({ fromSequence: 0, limit: 500 })).toEqual(kept);
  });

  it('evicts the oldest events at its byte limit and keeps sequence numbers', () => {
    const journal = new Journal(10_000);
    for (let n = 1; n <= 5000; n++) journal.append([event(n)], at);
    const { events, isCaughtUp } = journal.read({ fromSequence: 1, limit: 5000 });
    expect(isCaughtUp).toBe(true);
    expect(events.at(-1)?.sequence).toBe(5000);
    expect(events.length).toBeGreaterThan(10);
    expect(events.length).toBeLessThan(62);
    expect(events[0]?.sequence).toBe(5001 - events.length);
  });
});
