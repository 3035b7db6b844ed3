import { describe, expect, it } from 'vitest';
import { summarizeEvents } from '../../../../controller/events/core/summarize-events.ts';
import { EventJournal } from '../../../../controller/events/event-journal.ts';
import type { EventDraft } from '../../../../controller/state/core/decision.ts';
import { revision } from '../../../../proto/model/offset.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';

const elected = (subject: string, leader: number, epoch = 2): EventDraft => ({
  kind: 'leader-elected',
  subject,
  reason: 'leader-lost',
  details: { leader, leaderEpoch: epoch },
});
const fenced: EventDraft = {
  kind: 'broker-fenced',
  subject: 'broker 2',
  reason: 'silent',
  details: {},
};

describe('summarizeEvents', () => {
  it('merges many partition events with the same reason and lists the partitions', () => {
    const elections = Array.from({ length: 50 }, (_, n) => elected(`orders/${n}`, 1 + (n % 2), n));
    const events = [fenced, ...elections, elected('audit/3', 1), elected('audit/5', 1)];
    expect(summarizeEvents(events)).toEqual([
      fenced,
      {
        kind: 'leader-elected',
        subject: '52 partitions, such as orders/0',
        reason: 'leader-lost',
        details: {
          partitions: 'orders/0-49, audit/3+5',
          leader: '1 or 2',
          leaderEpoch: '0 or 1 or 2 or others',
        },
      },
    ]);
  });

  it('leaves small groups and non-partition events unchanged', () => {
    const few = Array.from({ length: 20 }, (_, n) => elected(`orders/${n}`, 1));
    const others = Array.from({ length: 30 }, () => fenced);
    expect(summarizeEvents([...few, ...others])).toEqual([...few, ...others]);
  });

  it('shortens the partition list for thousands of topics', () => {
    const events = Array.from({ length: 5_000 }, (_, n) => elected(`topic-${n}/0`, 1));
    const [event, ...others] = summarizeEvents(events);
    expect(others).toEqual([]);
    const names = String(event?.details['partitions']);
    expect(names.length).toBeLessThan(600);
    expect(names).toMatch(/^topic-0\/0, .* and \d+ more topics$/);
  });

  it('shortens the partition list for thousands of non-contiguous partitions', () => {
    const events = Array.from({ length: 30_000 }, (_, n) => elected(`orders/${3 * n}`, 1));
    const names = String(summarizeEvents(events)[0]?.details['partitions']);
    expect(names.length).toBeLessThan(600);
    expect(names).toMatch(/^orders\/0\+3\+6.*\d\+…$/);
  });

  it('keeps 20,000 elections from evicting earlier journal events', () => {
    const lines: string[] = [];
    const logger = { ...silentLogger, info: (_: string, line: string) => void lines.push(line) };
    const journal = new EventJournal({ clock: new VirtualTime().clock, logger });
    journal.add([fenced], revision(1));
    const elections = Array.from({ length: 20_000 }, (_, n) => elected(`orders/${n}`, 1));
    journal.add(elections, revision(2));
    const read = (subject?: string) =>
      journal.read({ fromSequence: 0, subject, limit: 10 }).events.map((event) => event.subject);
    const many = '20000 partitions, such as orders/0';
    expect(lines).toEqual(['broker 2: silent', `${many}: leader-lost`]);
    expect(read()).toEqual(['broker 2', many]);
    expect(read('orders/7')).toEqual([many]);
    expect(read('orders')).toEqual([]);
  });
});
