/** The timeline page: a searchable view of the cluster's event journal. */
import { EventList } from '../components/event-list.tsx';
import { currentFilter, Filter } from '../components/forms.tsx';
import { Page, Panel } from '../components/layout.tsx';
import { store } from '../store.ts';

export function TimelinePage() {
  const matches = currentFilter();
  const events = store.cluster.events.filter(({ kind, subject, reason }) =>
    matches(`${kind} ${subject} ${reason}`),
  );
  return (
    <Page title="Timeline">
      <Panel title="Cluster events, newest first" actions={<Filter label="Filter events" />}>
        <EventList events={events} maxGroups={500} />
      </Panel>
    </Page>
  );
}
