/** The timeline page: a searchable view of the cluster's event journal. */

import { EventList } from '../components/event-list.ts';
import { make } from '../dom.ts';
import type { PageState, View } from '../page-state.ts';

export function createTimelinePage(state: PageState): View {
  const search = make('input', {
    type: 'search',
    placeholder: 'Kind, subject or reason',
    'aria-label': 'Filter events',
  });
  const box = make('div', {});
  let list: EventList | undefined;
  const applyFilter = (): void => {
    const query = search.value.trim().toLowerCase();
    list = new EventList(state, {
      maxGroups: 500,
      matches: ({ kind, subject, reason }) =>
        `${kind} ${subject} ${reason}`.toLowerCase().includes(query),
    });
    box.replaceChildren(list.element);
    list.update();
  };
  search.addEventListener('input', applyFilter);
  applyFilter();
  return {
    element: make(
      'div',
      { class: 'page' },
      make('h1', {}, 'Timeline'),
      make(
        'p',
        { class: 'muted' },
        'Cluster events recorded by the controller, newest first. Expand an event for details.',
      ),
      make('div', { class: 'bar' }, search),
      make('section', { class: 'panel' }, box),
    ),
    title: 'Timeline',
    update: () => list?.update(),
  };
}
