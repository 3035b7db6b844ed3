/**
 * What happens to many partitions in one change for one reason is one event: thousands would push
 * everything older out of the flight recorder, and a log of thousands of lines tells nobody what happened.
 */
import { summarySubject } from '../../../proto/console/event-subjects.ts';
import type { EventDraft } from './decision.ts';

/** As many are still told one by one. */
const singlesMax = 20;
/** Different values of one fact that are told. */
const valuesMax = 3;
/** Of the text that names the partitions: events are asked for by the hundred, and travel in one message. */
const namesCharsMax = 500;

/** The events in their order; one of many partitions stands where the first of them was. */
export function gatheredEvents(events: readonly EventDraft[]): readonly EventDraft[] {
  if (events.length <= singlesMax) return events;
  const groups = new Map<string | number, EventDraft[]>();
  for (const [at, event] of events.entries()) {
    const key = placeOf(event) === undefined ? at : `${event.kind}\n${event.reason}`;
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [event]);
    else group.push(event);
  }
  return [...groups.values()].flatMap((group) =>
    group.length > singlesMax ? [eventOfMany(group)] : group,
  );
}

function eventOfMany(events: readonly EventDraft[]): EventDraft {
  const [first] = events as [EventDraft];
  const { kind, reason, subject } = first;
  const evidence: Record<string, string | number> = { partitions: namesOf(events) };
  for (const name of Object.keys(first.evidence)) evidence[name] = valuesOf(events, name);
  return { kind, subject: summarySubject(events.length, subject), reason, evidence };
}

/** Such as `2` where it is the same for all, or `2 or 3`. */
function valuesOf(events: readonly EventDraft[], name: string): string | number {
  const values = new Set<string | number>();
  for (const { evidence } of events) {
    values.add(evidence[name] ?? '');
    if (values.size > valuesMax) break;
  }
  const [only = ''] = values;
  if (values.size === 1) return only;
  const told = [...values].slice(0, valuesMax);
  return [...told, ...(values.size > valuesMax ? ['others'] : [])].join(' or ');
}

/** Such as `orders/0-499, audit/3`, and how many topics there are beyond what has room. */
function namesOf(events: readonly EventDraft[]): string {
  const topics = new Map<string, number[]>();
  for (const event of events) {
    const { topic, partition } = placeOf(event) ?? { topic: event.subject, partition: 0 };
    const known = topics.get(topic);
    if (known === undefined) topics.set(topic, [partition]);
    else known.push(partition);
  }
  let text = '';
  let told = 0;
  for (const [topic, partitions] of topics) {
    const next = `${told === 0 ? '' : ', '}${topic}/${rangesOf(partitions)}`;
    const isTooLong = text.length + next.length > namesCharsMax;
    if (isTooLong && told > 0) break;
    told++;
    text += isTooLong ? `${next.slice(0, next.lastIndexOf('+', namesCharsMax))}+…` : next;
    if (isTooLong) break;
  }
  return told === topics.size ? text : `${text} and of ${topics.size - told} more topics`;
}

/** Such as `0-2+5`. */
function rangesOf(partitions: readonly number[]): string {
  const ranges: { readonly from: number; to: number }[] = [];
  for (const partition of partitions.toSorted((a, b) => a - b)) {
    const last = ranges.at(-1);
    if (last !== undefined && partition <= last.to + 1) last.to = partition;
    else ranges.push({ from: partition, to: partition });
  }
  return ranges.map(({ from, to }) => (from === to ? `${from}` : `${from}-${to}`)).join('+');
}

function placeOf({ subject }: EventDraft): { topic: string; partition: number } | undefined {
  const at = subject.lastIndexOf('/');
  const partition = Number(subject.slice(at + 1));
  return at < 0 || !Number.isInteger(partition)
    ? undefined
    : { topic: subject.slice(0, at), partition };
}
