/** Queues: their jobs by state, workers and settings, and the actions on a whole queue. */
import type {
  JobCountsView,
  QueueRow,
  QueuesResponse,
  QueueView,
  RedriveView,
} from '../../messages.ts';
import { post, withQuery } from '../api.ts';
import { type Column, DataTable, numberColumn } from '../components/data-table.tsx';
import { Action, Field } from '../components/forms.tsx';
import { Loaded, Page, Panel, Pill, Tile } from '../components/layout.tsx';
import { ListPage } from '../components/list-page.tsx';
import { formatAge, formatCount, formatKnown, plural } from '../core/format.ts';
import { useResource } from '../requests.ts';
import { href } from '../route.ts';
import { JobsPanel } from './jobs.tsx';

const countColumns: readonly Column<JobCountsView>[] = [
  numberColumn('Ready', ({ ready }) => ready),
  numberColumn('In flight', ({ inFlight }) => inFlight),
  numberColumn('Delayed', ({ delayed }) => delayed),
  numberColumn('Dead', ({ dead }) => dead),
  numberColumn('Oldest', ({ oldestAgeMs }) => oldestAgeMs, formatAge),
];

const queueColumns: readonly Column<QueueRow>[] = [
  {
    title: 'Name',
    cell: ({ name, paused }) => (
      <>
        <a href={href('queues', name)}>{name}</a> {paused && <Pill tone="warn">paused</Pill>}
      </>
    ),
  },
  numberColumn('Workers', ({ workerCount }) => workerCount),
  ...countColumns,
];

const partitionColumns: readonly Column<QueueView['partitions'][number]>[] = [
  {
    title: 'Partition',
    cell: ({ topic, partition }) => (
      <a href={href('records', topic, String(partition))}>
        {topic}/{partition}
      </a>
    ),
  },
  ...countColumns,
];

const workerColumns: readonly Column<QueueView['workers'][number]>[] = [
  { title: 'Worker', cell: ({ memberId }) => <code>{memberId}</code> },
  { title: 'Client ID', cell: ({ clientId }) => clientId || '–' },
  { title: 'Host', cell: ({ clientHost }) => clientHost },
  numberColumn('Partitions', ({ assigned }) => assigned.length),
];

const settingColumns: readonly Column<QueueView['settings']>[] = [
  { title: 'Attempts', cell: ({ attempts }) => attempts },
  {
    title: 'Backoff',
    cell: ({ retry: { initialDelayMs, maxDelayMs } }) =>
      initialDelayMs === 0 ? 'none' : `${formatAge(initialDelayMs)} to ${formatAge(maxDelayMs)}`,
  },
  { title: 'Lock', cell: ({ lockMs }) => formatAge(lockMs) },
  {
    title: 'Rate limit',
    cell: ({ rate }) =>
      rate ? `${formatCount(rate.limit)} per ${formatAge(rate.intervalMs)}` : 'none',
  },
  { title: 'Order', cell: ({ order }) => order },
  { title: 'Delays', cell: ({ delays }) => (delays ? 'on' : 'off') },
  {
    title: 'Dead letters',
    cell: ({ deadLetter }) =>
      deadLetter ? <a href={href('records', deadLetter)}>{deadLetter}</a> : 'not kept',
  },
];

export function TopicQueues({ topic }: { readonly topic: string }) {
  const resource = useResource<QueuesResponse>(withQuery('/api/queues', { topic }));
  return (
    <Panel title="Queues">
      <Loaded resource={resource}>
        {({ count, queues }) => (
          <>
            <DataTable
              columns={queueColumns}
              rows={queues}
              rowKey={({ name }) => name}
              empty="No queue takes jobs from this topic."
            />
            {count > queues.length && (
              <p class="pager muted">
                Showing the first {queues.length} of {count}.
              </p>
            )}
          </>
        )}
      </Loaded>
    </Panel>
  );
}

export function QueuesPage() {
  return (
    <ListPage
      title="Queues"
      noun="queue"
      path="/api/queues"
      rowsOf={({ queues }: QueuesResponse) => queues}
      columns={queueColumns}
      rowKey={({ name }) => name}
      empty="There are no queues. Try: highwater queue create mail --topic emails"
    />
  );
}

export function QueuePage({ name }: { readonly name: string }) {
  const resource = useResource<QueueView>(withQuery('/api/queue', { name }));
  const { data, reload } = resource;
  return (
    <Page
      title={name}
      parent={['Queues', '#/queues']}
      status={
        data && (
          <Pill tone={data.workers.length > 0 && !data.settings.paused ? 'good' : 'warn'}>
            {data.settings.paused && 'paused, '}
            {plural(data.workers.length, 'worker')}
          </Pill>
        )
      }
      actions={
        data && (
          <>
            <Pause queue={data} onDone={reload} />
            <RateLimit queue={data} onDone={reload} />
            {data.settings.deadLetter && <Redrive name={name} onDone={reload} />}
          </>
        )
      }
    >
      <Loaded resource={resource}>
        {(queue) => (
          <>
            <CountTiles {...queue} />
            <JobsPanel queue={queue} onChange={reload} />
            <Panel title="Partitions">
              <DataTable
                columns={partitionColumns}
                rows={queue.partitions}
                rowKey={({ topic, partition }) => `${topic}/${partition}`}
                empty="This queue has no topics."
              />
            </Panel>
            <Panel title="Workers">
              <DataTable
                columns={workerColumns}
                rows={queue.workers}
                rowKey={({ memberId }) => memberId}
                empty="No worker is running."
              />
            </Panel>
            <Panel title="Settings">
              <DataTable
                columns={settingColumns}
                rows={[queue.settings]}
                rowKey={() => 'settings'}
                empty=""
              />
            </Panel>
          </>
        )}
      </Loaded>
    </Page>
  );
}

function CountTiles({ ready, inFlight, delayed, dead, oldestAgeMs }: JobCountsView) {
  return (
    <dl class="tiles">
      <Tile name="Ready" value={formatKnown(ready, formatCount)} note="waiting for a worker" />
      <Tile name="In flight" value={formatKnown(inFlight, formatCount)} note="held by a worker" />
      <Tile
        name="Delayed"
        value={formatKnown(delayed, formatCount)}
        note="scheduled or backing off"
      />
      <Tile name="Dead" value={formatKnown(dead, formatCount)} note="in total, even if redriven" />
      <Tile name="Oldest" value={formatKnown(oldestAgeMs, formatAge)} note="unfinished job" />
    </dl>
  );
}

interface ControlProps {
  readonly queue: QueueView;
  readonly onDone: () => void;
}

function Pause({ queue: { name, settings }, onDone }: ControlProps) {
  const label = settings.paused ? 'Resume' : 'Pause';
  const submit = async () => {
    await post(`/api/actions/${label.toLowerCase()}-queue`, { name });
    onDone();
    return `${label}d ${name}.`;
  };
  // The key closes an open dialog if someone else makes the change, or it would do the opposite.
  return (
    <Action key={label} label={label} title={`${label} ${name}`} confirm={label} submit={submit}>
      <p>
        While a queue is paused, workers finish their running jobs and receive no more. Producers
        can still add jobs.
      </p>
    </Action>
  );
}

function RateLimit({ queue: { name, settings }, onDone }: ControlProps) {
  return (
    <Action
      label="Limit rate"
      confirm="Save"
      submit={async (values) => {
        await post('/api/actions/set-queue-rate', { ...values, name });
        onDone();
        return `Changed the rate limit of ${name}.`;
      }}
    >
      <Field label="Jobs" hint="Each partition gets an equal part. Leave it empty for no limit.">
        <input
          name="limit"
          type="number"
          min="1"
          defaultValue={String(settings.rate?.limit ?? '')}
        />
      </Field>
      <Field label="Interval in milliseconds">
        <input
          name="intervalMs"
          type="number"
          min="100"
          defaultValue={String(settings.rate?.intervalMs ?? 1_000)}
          required
        />
      </Field>
    </Action>
  );
}

function Redrive({ name, onDone }: { readonly name: string; readonly onDone: () => void }) {
  return (
    <Action
      label="Redrive dead letters"
      confirm="Redrive"
      submit={async (values) => {
        const { redriven } = await post<RedriveView>('/api/actions/redrive-queue', {
          ...values,
          name,
        });
        onDone();
        return `Sent ${plural(redriven, 'dead letter')} back to ${name}.`;
      }}
    >
      <p>
        Dead letters that have not been retried or cancelled are appended to their original
        partitions as new jobs. Other queues skip them, but consumer groups see them.
      </p>
      <Field label="At most" hint="For more than 10,000, use highwater queue redrive.">
        <input name="limit" type="number" min="1" max="10000" defaultValue="1000" required />
      </Field>
    </Action>
  );
}
