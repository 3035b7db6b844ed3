/** Schedules: their last and next occurrence, and whether any instance runs them. */
import type { ScheduleRow, SchedulesResponse } from '../../messages.ts';
import type { Column } from '../components/data-table.tsx';
import { Pill } from '../components/layout.tsx';
import { ListPage } from '../components/list-page.tsx';
import { plural } from '../core/format.ts';
import { href } from '../route.ts';
import { store } from '../store.ts';

/** Longer than a takeover with the default settings. */
const overdueMs = 30_000;

const columns: readonly Column<ScheduleRow>[] = [
  { title: 'Name', cell: ({ name }) => name },
  { title: 'Cron', cell: ({ cron }) => <code>{cron ?? '–'}</code> },
  { title: 'Time zone', cell: ({ timeZone }) => timeZone ?? '–' },
  {
    title: 'Topic',
    cell: ({ topic }) => (topic ? <a href={href('topics', topic)}>{topic}</a> : '–'),
  },
  { title: 'Last', cell: ({ lastAt }) => (lastAt ? formatWithZone(lastAt) : '–') },
  {
    title: 'Next',
    cell: ({ nextAt }) => (
      <>
        {formatWithZone(nextAt)}{' '}
        {store.cluster.timestampMs - nextAt > overdueMs && <Pill tone="warn">overdue</Pill>}
      </>
    ),
  },
  { title: 'Running', cell: (schedule) => <Instances {...schedule} /> },
];

export function SchedulesPage() {
  return (
    <ListPage
      title="Schedules"
      noun="schedule"
      path="/api/schedules"
      rowsOf={({ schedules }: SchedulesResponse) => schedules}
      columns={columns}
      rowKey={({ stateTopic, name }) => `${stateTopic}/${name}`}
      empty="There are no schedules. An application starts one with hw.schedule()."
    />
  );
}

/** Names the browser's time zone, which may differ from the schedule's. */
function formatWithZone(timeMs: number): string {
  return new Date(timeMs).toLocaleString(undefined, { timeZoneName: 'short' });
}

function Instances({ name, instances }: ScheduleRow) {
  if (instances === undefined) return <>–</>;
  if (instances === 0) return <Pill tone="warn">stopped</Pill>;
  return <a href={href('locks', `${name}.schedule`)}>{plural(instances, 'instance')}</a>;
}
