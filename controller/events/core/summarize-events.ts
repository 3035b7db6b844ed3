/**
 * Collapses events that affect many partitions in one change, for the same reason, into one
 * summary. Thousands of them would otherwise flood the log and evict the rest of the journal.
 */
import { summarySubject } from '../../../proto/model/cluster/event-subjects.ts';
import type { TopicPartition } from '../../../proto/model/ids.ts';
import type { EventDraft } from '../../state/core/decision.ts';

/** Groups up to this size are not summarized. */
const maxIndividualEvents = 20;
/** The number of distinct values that a summary lists per details field. */
const maxListedValues = 3;
/** Limits a summary's partition list, since hundreds of events must fit in one message. */
const maxPartitionListChars = 500;

/** Each group of events takes the position of its first member. */
export function summarizeEvents(events: readonly EventDraft[]): readonly EventDraft[] {
  if (events.length <= maxIndividualEvents) return events;
  const groups = new Map<string | number, EventDraft[]>();
  for (const [index, event] of events.entries()) {
    const key = parsePartition(event) === undefined ? index : `${event.kind}\n${event.reason}`;
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [event]);
    else group.push(event);
  }
  return [...groups.values()].flatMap((group) =>
    group.length > maxIndividualEvents ? [summarize(group)] : group,
  );
}

function summarize(events: readonly EventDraft[]): EventDraft {
  const [first] = events as [EventDraft];
  const { kind, reason, subject } = first;
  const details: Record<string, string | number> = { partitions: formatPartitions(events) };
  for (const name of Object.keys(first.details)) details[name] = formatValues(events, name);
  return { kind, subject: summarySubject(events.length, subject), reason, details };
}

/** Examples: `2` if all events agree, otherwise `2 or 3`. */
function formatValues(events: readonly EventDraft[], name: string): string | number {
  const values = new Set<string | number>();
  for (const { details } of events) {
    values.add(details[name] ?? '');
    if (values.size > maxListedValues) break;
  }
  const [only = ''] = values;
  if (values.size === 1) return only;
  const listed = [...values].slice(0, maxListedValues);
  return [...listed, ...(values.size > maxListedValues ? ['others'] : [])].join(' or ');
}

/** Example: `orders/0-499, audit/3`, followed by a count of the topics that did not fit. */
function formatPartitions(events: readonly EventDraft[]): string {
  const topics = new Map<string, number[]>();
  for (const event of events) {
    const { topic, partition } = parsePartition(event) ?? { topic: event.subject, partition: 0 };
    const known = topics.get(topic);
    if (known === undefined) topics.set(topic, [partition]);
    else known.push(partition);
  }
  let text = '';
  let listed = 0;
  for (const [topic, partitions] of topics) {
    const next = `${listed === 0 ? '' : ', '}${topic}/${formatRanges(partitions)}`;
    const isTooLong = text.length + next.length > maxPartitionListChars;
    if (isTooLong && listed > 0) break;
    listed++;
    text += isTooLong ? `${next.slice(0, next.lastIndexOf('+', maxPartitionListChars))}+…` : next;
    if (isTooLong) break;
  }
  return listed === topics.size ? text : `${text} and ${topics.size - listed} more topics`;
}

/** Example: `0-2+5`. */
function formatRanges(partitions: readonly number[]): string {
  const ranges: { readonly from: number; to: number }[] = [];
  for (const partition of partitions.toSorted((a, b) => a - b)) {
    const last = ranges.at(-1);
    if (last !== undefined && partition <= last.to + 1) last.to = partition;
    else ranges.push({ from: partition, to: partition });
  }
  return ranges.map(({ from, to }) => (from === to ? `${from}` : `${from}-${to}`)).join('+');
}

function parsePartition({ subject }: EventDraft): TopicPartition | undefined {
  const index = subject.lastIndexOf('/');
  const partition = Number(subject.slice(index + 1));
  return index < 0 || !Number.isInteger(partition)
    ? undefined
    : { topic: subject.slice(0, index), partition };
}
