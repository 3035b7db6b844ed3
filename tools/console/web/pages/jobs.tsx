/** A queue's waiting, running, delayed and dead jobs, with the actions that retry or cancel one. */
import { useState } from 'preact/hooks';
import type { JobsResponse, JobView, QueueView } from '../../messages.ts';
import { post, withQuery } from '../api.ts';
import { type Column, DataTable } from '../components/data-table.tsx';
import { Action } from '../components/forms.tsx';
import { Empty, Loaded, Panel, Pill } from '../components/layout.tsx';
import { useResource } from '../requests.ts';
import { href, queryValue, setQuery } from '../route.ts';

interface StateView {
  readonly state: string;
  readonly label: string;
  readonly columns: readonly Column<JobView>[];
  /** What each action does to a job in this state. */
  readonly retry?: string;
  readonly cancel: string;
}

const views: readonly [StateView, StateView, ...StateView[]] = [
  {
    state: 'waiting',
    label: 'Waiting',
    columns: [
      {
        title: 'Added',
        cell: ({ addedAt }) => (addedAt ? new Date(addedAt).toLocaleString() : '–'),
      },
    ],
    cancel: 'The job is never delivered, and gets no dead letter.',
  },
  {
    state: 'running',
    label: 'Running',
    columns: [
      {
        title: 'Worker',
        cell: ({ worker, isPrefetched }) => (
          <>
            <code>{worker ?? 'a transaction'}</code>{' '}
            {isPrefetched && <Pill tone="plain">prefetched</Pill>}
          </>
        ),
      },
    ],
    cancel:
      'The job is never delivered again. Its worker is told when it next renews the lock, and may finish before that.',
  },
  {
    state: 'delayed',
    label: 'Delayed',
    columns: [{ title: 'Due', cell: ({ dueAt = 0 }) => new Date(dueAt).toLocaleString() }],
    retry: 'The job stops waiting and goes to the next free worker.',
    cancel: 'The job is never delivered, and gets no dead letter.',
  },
  {
    state: 'dead',
    label: 'Dead',
    columns: [
      { title: 'Died', cell: ({ diedAt = 0 }) => new Date(diedAt).toLocaleString() },
      { title: 'Error', cell: (job) => <Failure {...job} /> },
    ],
    retry:
      'A copy is appended to the original partition, with all of its attempts. Other queues skip it, but consumer groups see it.',
    cancel: 'The job leaves this list, and redrives skip it. Its dead letter stays in the topic.',
  },
];

const jobColumns: readonly Column<JobView>[] = [
  {
    title: 'Job',
    cell: ({ id, topic, partition, offset }) => (
      <a href={withQuery(href('records', topic, partition), { from: offset })}>{id}</a>
    ),
  },
  { title: 'Key', cell: ({ keyPreview }) => <code>{keyPreview || '–'}</code> },
  { title: 'Value', cell: ({ valuePreview }) => <code class="prose">{valuePreview || '–'}</code> },
  { title: 'Attempts', cell: ({ attempts }) => attempts },
];

export function JobsPanel({
  queue,
  onChange,
}: {
  readonly queue: QueueView;
  readonly onChange: () => void;
}) {
  const view = views.find(({ state }) => state === queryValue('jobs')) ?? views[1];
  const buttons = views.map(({ state, label }) => (
    <button
      key={state}
      type="button"
      aria-pressed={state === view.state}
      onClick={() => setQuery({ jobs: state })}
    >
      {label}
    </button>
  ));
  return (
    <Panel title="Jobs" actions={buttons}>
      {view.state === 'dead' && !queue.settings.deadLetter ? (
        <Empty>This queue has no dead-letter topic, so its dead jobs are only counted.</Empty>
      ) : (
        <JobList key={view.state} name={queue.name} view={view} onChange={onChange} />
      )}
    </Panel>
  );
}

interface ListProps {
  readonly name: string;
  readonly view: StateView;
  readonly onChange: () => void;
}

function JobList({ name, view, onChange }: ListProps) {
  const [starts, setStarts] = useState<readonly string[]>([]);
  const from = starts.at(-1) ?? '';
  const resource = useResource<JobsResponse>(
    withQuery('/api/jobs', { name, state: view.state, from }),
  );
  const reload = (): void => {
    resource.reload();
    onChange();
  };
  const actions: Column<JobView> = {
    title: 'Actions',
    cell: ({ id }) => <JobActions id={id} name={name} view={view} onChange={reload} />,
  };
  return (
    <Loaded resource={resource}>
      {({ jobs, next = '' }) => (
        <>
          <DataTable
            columns={[...jobColumns, ...view.columns, actions]}
            rows={jobs}
            rowKey={({ id }) => id}
            empty={`There are no ${view.state} jobs${from || next ? ' on this page' : ''}.`}
          />
          {(from || next) && (
            <div class="pager">
              <button
                type="button"
                disabled={from === ''}
                onClick={() => setStarts(starts.slice(0, -1))}
              >
                Previous
              </button>
              <button
                type="button"
                disabled={next === '' || next === from}
                onClick={() => setStarts([...starts, next])}
              >
                Next
              </button>
            </div>
          )}
        </>
      )}
    </Loaded>
  );
}

function JobActions({ id, name, view, onChange }: ListProps & { readonly id: string }) {
  const submit = (action: string, notice: string) => async () => {
    await post(`/api/actions/${action}`, { name, job: id });
    onChange();
    return notice;
  };
  return (
    <>
      {view.retry && (
        <Action
          label="Run now"
          title={`Run ${id} now`}
          confirm="Run"
          submit={submit('retry-job', `Job ${id} is ready.`)}
        >
          <p class="prose">{view.retry}</p>
        </Action>
      )}{' '}
      <Action
        label="Cancel job"
        title={`Cancel ${id}`}
        confirm="Discard the job"
        kind="danger"
        submit={submit('cancel-job', `Cancelled job ${id}.`)}
      >
        <p class="prose">{view.cancel}</p>
      </Action>
    </>
  );
}

function Failure({ error, stack }: JobView) {
  if (stack === undefined) return <span class="prose">{error}</span>;
  return (
    <details class="prose">
      <summary>{error}</summary>
      <code class="stack-trace">{stack}</code>
    </details>
  );
}
