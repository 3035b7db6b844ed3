/** Which view the address names. */
import { createGroupsPage } from './groups-page.ts';
import { createOverview } from './overview.ts';
import type { PageState, View } from './page-state.ts';
import { createPartitionPage } from './partition-page.ts';
import { createRecordsPage } from './records-page.ts';
import { createTimelinePage } from './timeline-page.ts';

/** Makes the view of a hash; the overview where it names none. */
export function viewOf(hash: string, state: PageState): View {
  // No name of a topic has anything to unescape, and half an escape would throw before the page has begun.
  const [kind = '', name = '', number = '0'] = hash.replace(/^#\//, '').split('/');
  switch (kind) {
    case 'partition':
      return createPartitionPage(state, name, Number(number));
    case 'records':
      return createRecordsPage(state, name, Number(number));
    case 'groups':
      return createGroupsPage();
    case 'timeline':
      return createTimelinePage(state);
    default:
      return createOverview(state);
  }
}
