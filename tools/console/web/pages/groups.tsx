/** Consumer groups: members, committed offsets, lag, offset resets and deletion. */
import { useEffect, useState } from 'preact/hooks';
import type { GroupsResponse, GroupView, ResetStepView } from '../../messages.ts';
import { post, withQuery } from '../api.ts';
import { type Column, DataTable, numberColumn } from '../components/data-table.tsx';
import {
  Action,
  Choice,
  Field,
  type FormValues,
  PositionFields,
  readPosition,
} from '../components/forms.tsx';
import { Loaded, Page, Panel, Pill } from '../components/layout.tsx';
import { LineChart } from '../components/line-chart.tsx';
import { ListPage } from '../components/list-page.tsx';
import { formatCompact, formatDuration, formatGroupLag, plural } from '../core/format.ts';
import { useResource } from '../requests.ts';
import { href } from '../route.ts';
import { store } from '../store.ts';

const maxLagSamples = 900;

const groupColumns: readonly Column<GroupView>[] = [
  { title: 'Name', cell: ({ group }) => <a href={href('groups', group)}>{group}</a> },
  { title: 'Type', cell: typeOf },
  { title: 'State', cell: statePill },
  { title: 'Topics', cell: (group) => abbreviate(topicsOf(group)) },
  numberColumn('Members', ({ members }) => members.length),
  {
    title: 'Lag',
    value: (group) => totalLag(group) ?? -1,
    cell: ({ partitions }) => formatGroupLag(partitions.map(({ lagRecords }) => lagRecords)),
  },
];

const memberColumns: readonly Column<GroupView['members'][number]>[] = [
  { title: 'Client ID', cell: ({ clientId }) => clientId || '–' },
  { title: 'Protocol', cell: ({ protocol }) => protocol },
  { title: 'Host', cell: ({ clientHost }) => clientHost || '–' },
  { title: 'Member', cell: ({ memberId }) => <code>{memberId}</code> },
  { title: 'Partitions', cell: ({ owned }) => <p class="prose">{abbreviate(owned)}</p> },
];

const offsetColumns: readonly Column<GroupView['partitions'][number]>[] = [
  {
    title: 'Partition',
    cell: ({ topic, partition, committedOffset }) => (
      <a href={withQuery(href('records', topic, partition), { from: committedOffset ?? '' })}>
        {topic}/{partition}
      </a>
    ),
  },
  {
    title: 'Member',
    cell: ({ memberId }) => (memberId === '' ? 'unassigned' : <code>{memberId}</code>),
  },
  numberColumn('Committed', (row) => row.committedOffset),
  numberColumn('High watermark', (row) => row.highWatermark),
  numberColumn('Lag', (row) => row.lagRecords),
  numberColumn('Time lag', (row) => row.lagMs, formatDuration),
];

const previewColumns: readonly Column<ResetStepView>[] = [
  { title: 'Partition', cell: ({ partition }) => partition },
  numberColumn('Current offset', ({ from }) => from),
  numberColumn('New offset', ({ to }) => to),
];

export function GroupsPage() {
  return (
    <ListPage
      title="Groups"
      noun="consumer group"
      items="groups"
      path="/api/groups"
      rowsOf={({ groups }: GroupsResponse) => groups}
      columns={groupColumns}
      rowKey={({ group }) => group}
      empty="No groups yet. A group appears when its first consumer joins."
    />
  );
}

/** The groups that are assigned partitions of a topic, or have committed offsets in it. */
export function TopicGroups({ topic }: { readonly topic: string }) {
  const resource = useResource<GroupsResponse>('/api/groups');
  const inTopic = (group: GroupView): GroupView => ({
    ...group,
    partitions: group.partitions.filter((row) => row.topic === topic),
  });
  return (
    <Panel title="Consumer groups">
      <Loaded resource={resource}>
        {({ count, groups }) => (
          <>
            <DataTable
              columns={groupColumns.filter(({ title }) => title !== 'Topics')}
              rows={groups.map(inTopic).filter(({ partitions }) => partitions.length > 0)}
              rowKey={({ group }) => group}
              empty={count > groups.length ? 'None found.' : 'No group reads this topic.'}
            />
            {count > groups.length && (
              <p class="pager muted">
                Only the first {groups.length} of {plural(count, 'group')} were searched.
              </p>
            )}
          </>
        )}
      </Loaded>
    </Panel>
  );
}

export function GroupPage({ group }: { readonly group: string }) {
  const resource = useResource<GroupView>(withQuery('/api/group', { group }));
  const { data, reload } = resource;
  const [samples, setSamples] = useState<{ timestampMs: number; lag: number | undefined }[]>([]);
  useEffect(() => {
    if (data === undefined && samples.length === 0) return;
    setSamples((old) => [
      ...old.slice(-maxLagSamples),
      { timestampMs: Date.now(), lag: data && totalLag(data) },
    ]);
  }, [data]);
  return (
    <Page
      title={group}
      parent={['Groups', '#/groups']}
      status={
        data && (
          <>
            {statePill(data)} <Pill tone="plain">{typeOf(data)}</Pill>
          </>
        )
      }
      actions={
        data && (
          <>
            <ResetOffsets view={data} onReset={reload} />
            <DeleteGroup group={group} />
          </>
        )
      }
    >
      <Loaded resource={resource}>
        {({ members, partitions }) => (
          <>
            <LineChart
              title="Lag since this page was opened"
              samples={samples}
              lines={{ records: ({ lag }) => lag }}
              format={formatCompact}
              minRange={10}
            />
            <Panel title="Members">
              <DataTable
                columns={memberColumns}
                rows={members}
                rowKey={({ memberId }) => memberId}
                empty="No consumer is running."
              />
            </Panel>
            <Panel title="Offsets">
              <DataTable
                columns={offsetColumns}
                rows={partitions}
                rowKey={({ topic, partition }) => `${topic}/${partition}`}
                empty="No committed offsets."
              />
            </Panel>
          </>
        )}
      </Loaded>
    </Page>
  );
}

/** The first submit only previews the reset. Editing a field discards the preview. */
function ResetOffsets({
  view,
  onReset,
}: {
  readonly view: GroupView;
  readonly onReset: () => void;
}) {
  const [preview, setPreview] = useState<ResetStepView[] | undefined>(undefined);
  const others = [...store.cluster.topics.values()].filter(({ isInternal }) => !isInternal);
  const topics = [...new Set([...topicsOf(view), ...others.map(({ name }) => name)])];
  const submit = async (values: FormValues) => {
    const fields = { ...values, group: view.group, to: readPosition(values) };
    if (preview === undefined) {
      setPreview(await post<ResetStepView[]>('/api/actions/preview-reset', fields));
      return undefined;
    }
    await post('/api/actions/reset-group', fields);
    onReset();
    return `Reset the offsets of ${view.group}.`;
  };
  return (
    <Action
      label="Reset offsets"
      confirm={preview ? 'Apply reset' : 'Preview'}
      submit={submit}
      onEdit={() => setPreview(undefined)}
    >
      {view.members.length > 0 && <p>Stop the group's consumers before you apply a reset.</p>}
      <Field label="Topic">
        <Choice
          name="topic"
          options={topics.map((topic) => [topic, topic])}
          initial={topics[0] ?? ''}
        />
      </Field>
      <Field label="Partition">
        <input name="partition" type="number" min={0} placeholder="All" />
      </Field>
      <PositionFields label="Reset to" initial="earliest" />
      {preview && (
        <DataTable
          columns={previewColumns}
          rows={preview}
          rowKey={({ partition }) => partition}
          empty="Nothing would change."
        />
      )}
    </Action>
  );
}

function DeleteGroup({ group }: { readonly group: string }) {
  const submit = async () => {
    await post('/api/actions/delete-group', { group });
    location.hash = href('groups');
    return `Deleted group ${group}.`;
  };
  return (
    <Action label="Delete group" confirm="Delete" kind="danger" submit={submit}>
      <p>
        This permanently deletes the committed offsets of <b>{group}</b>. Stop its consumers first.
      </p>
    </Action>
  );
}

function statePill({ state }: GroupView) {
  if (!store.isHealthKnown) return <Pill tone="warn">unknown</Pill>;
  return (
    <Pill tone={state === 'stable' ? 'good' : state === 'empty' ? 'plain' : 'warn'}>{state}</Pill>
  );
}

function typeOf({ type, protocolType }: GroupView): string {
  return type === 'classic' ? `classic ${protocolType}` : type;
}

function topicsOf({ partitions }: GroupView): string[] {
  return [...new Set(partitions.map(({ topic }) => topic))];
}

function totalLag({ partitions }: GroupView): number | undefined {
  if (partitions.length === 0 || partitions.some(({ lagRecords }) => lagRecords === null))
    return undefined;
  return partitions.reduce((sum, { lagRecords }) => sum + Number(lagRecords), 0);
}

function abbreviate(names: readonly string[]): string {
  return names.slice(0, 4).join(', ') + (names.length > 4 ? ` and ${names.length - 4} more` : '');
}
