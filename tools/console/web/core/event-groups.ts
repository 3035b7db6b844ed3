/**
 * Groups and describes cluster events. Events with the same kind and reason in quick succession
 * become one entry, so that a failover of a thousand partitions takes one line.
 */

import { isSummarySubject } from '../../../../proto/model/cluster/event-subjects.ts';
import type { EventRow } from '../../messages.ts';

export interface EventGroup {
  readonly first: EventRow;
  readonly last: EventRow;
  readonly count: number;
  readonly subjects: readonly string[];
}

/** Selects an event's icon and colour. */
export type EventTone = 'election' | 'loss' | 'recovery' | 'warning' | 'fact';

const groupWindowMs = 1_500;
const maxSubjects = 50;

/** Returns the groups newest first. */
export function groupEvents(events: readonly EventRow[], maxGroups: number): EventGroup[] {
  const groups: EventGroup[] = [];
  const open = new Map<string, number>();
  for (const event of events.toReversed()) {
    const key = `${event.kind}\n${event.reason}\n${eventTone(event)}`;
    const index = open.get(key);
    const group = index === undefined ? undefined : groups[index];
    if (index !== undefined && group !== undefined && areClose(group.first, event)) {
      groups[index] = {
        first: event,
        last: group.last,
        count: group.count + 1,
        subjects:
          group.subjects.length < maxSubjects ? [event.subject, ...group.subjects] : group.subjects,
      };
      continue;
    }
    if (groups.length >= maxGroups) break;
    open.set(key, groups.length);
    groups.push({ first: event, last: event, count: 1, subjects: [event.subject] });
  }
  return groups;
}

function areClose(a: EventRow, b: EventRow): boolean {
  return Math.abs(a.timestampMs - b.timestampMs) < groupWindowMs;
}

/** Classifies an event by its kind, and an ISR change by whether the ISR grew. */
export function eventTone({ kind, details }: EventRow): EventTone {
  if (kind === 'isr-changed') return isrGrew(details) ? 'recovery' : 'loss';
  if (/^(election-waiting|duplicate-address|controller-unreachable|quorum-lost|unclean)/.test(kind))
    return 'warning';
  if (kind.endsWith('-elected')) return 'election';
  if (
    /(shrunk|fenced|removed|election-started|lost|halted)$/.test(kind) &&
    !kind.endsWith('unfenced')
  )
    return 'loss';
  return /(expanded|unfenced|registered|elected|restored)$/.test(kind) ? 'recovery' : 'fact';
}

/**
 * Whether the event names the partition, or is a summary or node event that may involve it. Topic
 * names contain no spaces, so they cannot be mistaken for `broker 2`.
 */
export function mayAffect({ subject, details }: EventRow, partition: string): boolean {
  if (isSummarySubject(subject)) return mayList(details['partitions'], partition);
  return subject === partition || /^(broker|controller) /.test(subject);
}

/** Looks for a partition in a list such as `orders/0-2+5, audit/3`, which may have been cut short. */
function mayList(list: string | undefined, partition: string): boolean {
  if (list === undefined || /…| more topics$/.test(list)) return true;
  const [topic, number] = partition.split('/');
  const entry = list.split(', ').find((text) => text.startsWith(`${topic}/`)) ?? '';
  return (entry.split('/')[1]?.split('+') ?? []).some((range) => {
    const [from = 0, to = from] = range.split('-').map(Number);
    return Number(number) >= from && Number(number) <= to;
  });
}

/** Turns `leader-elected` into "Leader elected". */
export function formatEventKind({ kind, details }: EventRow): string {
  if (kind === 'isr-changed') return isrGrew(details) ? 'ISR grew' : 'ISR shrank';
  const text = kind.replaceAll('-', ' ').replace(/\bisr\b/, 'ISR');
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Formats the reason, with the old and new ISR or the elected leader where applicable. */
export function formatEventReason({ kind, subject, reason, details }: EventRow): string {
  if (isSummarySubject(subject)) return reasonLabels[reason] ?? reason;
  if (kind === 'isr-changed')
    return `${reason === '' ? '' : `${reason}: `}${details['before'] ?? ''} → ${details['isr'] ?? ''}`;
  const leader = details['leader'];
  const text = reasonLabels[reason] ?? reason;
  const elapsed = details['elapsedMs'];
  if (kind !== 'leader-elected' || leader === undefined) return text;
  return `node ${leader}: ${text}${elapsed === undefined ? '' : `, decided in ${Math.round(Number(elapsed))} ms`}`;
}

/** Display text for the controller's reason codes. */
const reasonLabels: Readonly<Record<string, string>> = {
  'leader-lost': 'the leader was lost',
};

function isrGrew(details: Readonly<Record<string, string>>): boolean {
  // A summary event lists alternatives. The first of each list belongs to the same partition.
  const size = (lists = ''): number => {
    const [list = ''] = lists.split(' or ');
    return list === '' ? 0 : list.split(',').length;
  };
  return size(details['isr']) > size(details['before']);
}
