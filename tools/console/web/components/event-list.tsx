/** A list of cluster events, newest first, with expandable details. */
import { Fragment } from 'preact';
import type { EventRow } from '../../messages.ts';
import {
  type EventGroup,
  eventTone,
  formatEventKind,
  formatEventReason,
  groupEvents,
} from '../core/event-groups.ts';
import { formatTime } from '../format-time.ts';
import { Empty } from './layout.tsx';

/** Icons, so that meaning does not depend on colour alone. */
const icons = { election: '★', loss: '▼', recovery: '▲', warning: '!', fact: '·' } as const;

export function EventList({
  events,
  maxGroups = 60,
}: {
  readonly events: readonly EventRow[];
  readonly maxGroups?: number;
}) {
  if (events.length === 0) return <Empty>No events.</Empty>;
  return (
    <ol class="events" aria-label="Events, newest first">
      {groupEvents(events, maxGroups).map((group) => (
        <EventItem key={`${group.last.timestampMs}/${group.last.sequence}`} {...group} />
      ))}
    </ol>
  );
}

function EventItem({ last, count, subjects }: EventGroup) {
  const tone = eventTone(last);
  // Internal topics are hidden by default, so name one of the user's.
  const named = subjects.find((name) => !name.startsWith('__')) ?? subjects[0];
  const subject = count === 1 ? last.subject : `${named ?? ''} and ${count - 1} more`;
  const details = Object.entries(last.details).filter(([, value]) => value !== '');
  if (count > 1)
    details.unshift(['subjects', subjects.join(', ') + (count > subjects.length ? ' …' : '')]);
  return (
    <li class={`event event-${tone}`} data-kind={last.kind}>
      <details>
        <summary>
          <time class="event-time">{formatTime(last.timestampMs, Date.now())}</time>
          <span class="event-sign" aria-hidden="true">
            {icons[tone]}
          </span>
          <span>
            <span class="event-title">
              {formatEventKind(last)}: {subject}
            </span>{' '}
            <span class="event-reason">
              {count === 1 ? formatEventReason(last) : sharedReason(last)}
            </span>
          </span>
        </summary>
        <dl class="event-details">
          {details.map(([name, value]) => (
            <Fragment key={name}>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </Fragment>
          ))}
        </dl>
      </details>
    </li>
  );
}

/** Leaves out the details, which differs between the events of a group. */
function sharedReason(event: EventRow): string {
  return event.kind === 'isr-changed' ? event.reason : formatEventReason({ ...event, details: {} });
}
