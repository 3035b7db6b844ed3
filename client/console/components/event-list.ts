/** A list of cluster events, newest first, with expandable details. */
import type { EventRow } from '../../../proto/console/messages.ts';
import {
  type EventGroup,
  eventTone,
  formatEventKind,
  formatEventReason,
  groupEvents,
} from '../core/event-groups.ts';
import { make, reconcileChildren, setText } from '../dom.ts';
import { formatTime } from '../format-time.ts';
import type { PageState } from '../page-state.ts';

export interface EventListOptions {
  readonly maxGroups: number;
  /** Filters the events. */
  readonly matches?: (event: EventRow) => boolean;
}

/** Icons, so that meaning does not depend on colour alone. */
const icons = { election: '★', loss: '▼', recovery: '▲', warning: '!', fact: '·' } as const;

interface Item {
  readonly element: HTMLElement;
  show(group: EventGroup): void;
}

export class EventList {
  readonly element = make('ol', { class: 'events', 'aria-label': 'Events, newest first' });
  readonly #state: PageState;
  readonly #options: EventListOptions;
  readonly #elements = new Map<string, HTMLElement>();
  readonly #items = new Map<string, Item>();
  readonly #empty = make('p', { class: 'muted' }, 'No events yet.');
  #rendered: readonly EventRow[] | undefined;
  #day = '';

  constructor(state: PageState, options: EventListOptions) {
    this.#state = state;
    this.#options = options;
  }

  update(): void {
    const { events } = this.#state.cluster;
    const day = new Date().toDateString();
    if (events === this.#rendered && day === this.#day) return;
    this.#rendered = events;
    this.#day = day;
    const { matches, maxGroups } = this.#options;
    const matching = matches === undefined ? events : events.filter(matches);
    const groups = groupEvents(matching, maxGroups);
    const byKey = new Map(groups.map((group) => [groupKey(group), group]));
    reconcileChildren(this.element, this.#elements, [...byKey.keys()], (key) => {
      const item = createItem();
      this.#items.set(key, item);
      return item.element;
    });
    for (const [key, group] of byKey) this.#items.get(key)?.show(group);
    for (const key of this.#items.keys()) if (!byKey.has(key)) this.#items.delete(key);
    if (groups.length === 0) this.element.append(this.#empty);
    else this.#empty.remove();
  }
}

/** Leaves out the evidence, which differs between the events of a group. */
function sharedReason({ last }: EventGroup): string {
  return last.kind === 'isr-changed' ? last.reason : formatEventReason({ ...last, evidence: {} });
}

function groupKey({ last, count }: EventGroup): string {
  return `${last.term}/${last.sequence}/${last.kind}/${last.subject}/${count > 1 ? 'many' : 'one'}`;
}

function createItem(): Item {
  const time = make('time', { class: 'event-time' });
  const icon = make('span', { class: 'event-sign', 'aria-hidden': 'true' });
  const title = make('span', { class: 'event-title' });
  const reason = make('span', { class: 'event-reason' });
  const evidence = make('dl', { class: 'evidence' });
  const details = make(
    'details',
    {},
    make('summary', {}, time, icon, make('span', { class: 'event-text' }, title, ' ', reason)),
    evidence,
  );
  const element = make('li', { class: 'event' }, details);
  return {
    element,
    show(group) {
      const { last, count, subjects } = group;
      const tone = eventTone(last);
      element.className = `event event-${tone}`;
      element.dataset['kind'] = last.kind;
      setText(icon, icons[tone]);
      setText(time, formatTime(last.wallMs, Date.now()));
      time.dateTime = new Date(last.wallMs).toISOString();
      const subject = count === 1 ? last.subject : `${subjects[0] ?? ''} and ${count - 1} more`;
      setText(title, `${formatEventKind(last)}: ${subject}`);
      setText(reason, count === 1 ? formatEventReason(last) : sharedReason(group));
      const rows = [...Object.entries(last.evidence)].filter(([, value]) => value !== '');
      if (count > 1)
        rows.unshift(['subjects', subjects.join(', ') + (count > subjects.length ? ' …' : '')]);
      evidence.replaceChildren(
        ...rows.flatMap(([name, value]) => [make('dt', {}, name), make('dd', {}, value)]),
      );
    },
  };
}
