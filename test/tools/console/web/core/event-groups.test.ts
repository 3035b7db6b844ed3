import { describe, expect, it } from 'vitest';
import { summarySubject } from '../../../../../proto/model/cluster/event-subjects.ts';
import {
  formatEventKind,
  groupEvents,
  mayAffect,
} from '../../../../../tools/console/web/core/event-groups.ts';
import { event } from './feed-fixtures.ts';

describe('console event timeline', () => {
  it('groups simultaneous events with the same kind and reason', () => {
    const events = Array.from({ length: 1_000 }, (_, at) => event(at));
    const [group, ...others] = groupEvents(events, 10);
    expect(group?.count).toBe(1_000);
    expect(others).toEqual([]);
  });

  it('includes node events in the timeline of a partition without confusing node IDs with topic names', () => {
    const many = summarySubject(30, 'orders/1');
    const subjects = ['orders/0', 'orders/1', 'broker 3', 'controller 1', 'brokerage/0', many];
    const shown = subjects.filter((subject) => mayAffect({ ...event(1), subject }, 'orders/0'));
    expect(shown).toEqual(['orders/0', 'broker 3', 'controller 1', many]);
  });

  it.each([
    ['audit/3, orders/0-2+5', true],
    ['orders/1', true],
    ['orders/0+2-10, reorders/1', false],
    ['audit/1', false],
    ['audit/1 and 7 more topics', true],
  ])('includes a summary of %s in the history of orders/1: %s', (partitions, isIncluded) => {
    const summary = {
      ...event(1),
      subject: summarySubject(30, 'audit/3'),
      details: { partitions },
    };
    expect(mayAffect(summary, 'orders/1')).toBe(isIncluded);
  });

  it('labels an ISR change as growing or shrinking', () => {
    const details = { before: '1,2,3', isr: '1,2' };
    expect(formatEventKind({ ...event(1), kind: 'isr-changed', details })).toBe('ISR shrank');
    const ofMany = { before: '1,3 or 2,3', isr: '1,3,2 or 2,3,1' };
    expect(formatEventKind({ ...event(1), kind: 'isr-changed', details: ofMany })).toBe('ISR grew');
  });
});
