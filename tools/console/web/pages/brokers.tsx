/** Brokers: disk use, settings, draining and the progress of reassignments. */
import type {
  BrokerUsage,
  NodeRow,
  ReassignmentView,
  SettingView,
  TopicUsage,
  UsageResponse,
} from '../../messages.ts';
import { post } from '../api.ts';
import { type Column, DataTable, numberColumn, settingColumns } from '../components/data-table.tsx';
import { Action, currentFilter, Filter } from '../components/forms.tsx';
import { Empty, Loaded, Page, Panel, Problem, Tile } from '../components/layout.tsx';
import { formatRoles, NodePill } from '../components/node-cards.tsx';
import { isReporting } from '../components/replica-bars.tsx';
import { formatBytes, formatCount, formatDuration, formatKnown, plural } from '../core/format.ts';
import { partitionProgress } from '../core/partition-health.ts';
import { useResource } from '../requests.ts';
import { href } from '../route.ts';
import { store } from '../store.ts';

const parent = ['Brokers', '#/brokers'] as const;

const brokerColumns: readonly Column<{ node: NodeRow; usage: BrokerUsage | undefined }>[] = [
  {
    title: 'Node',
    cell: ({ node }) => (
      <>
        <a href={href('brokers', node.id)}>Node {node.id}</a>
        <p class="muted">{formatRoles(node)}</p>
      </>
    ),
  },
  { title: 'State', cell: ({ node }) => <NodePill node={node} /> },
  { title: 'Address', cell: ({ node }) => <code>{node.address}</code> },
  numberColumn('Leaders', ({ node }) => node.leaders),
  numberColumn('Replicas', ({ node }) => node.replicas),
  numberColumn('Log size', ({ usage }) => logBytes(usage), formatBytes),
  {
    title: 'Disk',
    cell: ({ usage }) => <DiskUse used={logBytes(usage)} free={usage?.diskFreeBytes} />,
  },
];

const reassignmentColumns: readonly Column<ReassignmentView>[] = [
  {
    title: 'Partition',
    cell: ({ topic, partition }) => (
      <a href={href('partition', topic, partition)}>
        {topic}/{partition}
      </a>
    ),
  },
  { title: 'Target replicas', cell: ({ replicas }) => replicas.join(', ') },
  { title: 'Copied', cell: (row) => <CopyProgress {...row} /> },
  {
    title: 'Status',
    cell: ({ waitingFor, blockedReason }) =>
      waitingFor.length > 0
        ? `waiting for node ${waitingFor.join(', ')}`
        : (blockedReason ?? 'in progress'),
  },
];

const topicColumns: readonly Column<TopicUsage>[] = [
  { title: 'Topic', cell: ({ topic }) => <a href={href('records', topic)}>{topic}</a> },
  numberColumn('Size', ({ sizeBytes }) => sizeBytes, formatBytes),
];

export function BrokersPage() {
  const usage = useResource<UsageResponse>('/api/usage');
  const reassignments = useResource<ReassignmentView[]>('/api/reassignments');
  const rows = store.cluster.nodes.map((node) => ({
    node,
    usage: usage.data?.brokers.find((broker) => broker.node === node.id),
  }));
  return (
    <Page title="Brokers">
      <Problem text={usage.error && `Disk use is unknown: ${usage.error}`} />
      <Panel title={plural(rows.length, 'node')}>
        <DataTable
          columns={brokerColumns}
          rows={rows}
          rowKey={({ node }) => node.id}
          empty="No broker has registered."
        />
      </Panel>
      {rows.length > 1 && <RoundTrips nodes={store.cluster.nodes} />}
      <Panel title="Reassignments">
        <Loaded resource={reassignments}>
          {(moves) => (
            <DataTable
              columns={reassignmentColumns}
              rows={moves}
              rowKey={({ topic, partition }) => `${topic}/${partition}`}
              empty="No partition is being reassigned."
            />
          )}
        </Loaded>
      </Panel>
    </Page>
  );
}

/** A dash marks two nodes without a link, and the row of a node that does not report. */
function RoundTrips({ nodes }: { readonly nodes: readonly NodeRow[] }) {
  const columns: Column<NodeRow>[] = [
    { title: 'From', cell: ({ id }) => `Node ${id}` },
    ...nodes.map(({ id }) =>
      numberColumn<NodeRow>(
        `To node ${id}`,
        (node) => (isReporting(node.id) ? node.stats?.roundTripsMs?.[id] : undefined),
        formatDuration,
      ),
    ),
  ];
  return (
    <Panel title="Round trips between nodes">
      <DataTable columns={columns} rows={nodes} rowKey={({ id }) => `from-${id}`} empty="" />
    </Panel>
  );
}

export function BrokerPage({ id }: { readonly id: number }) {
  const node = store.cluster.nodes.find((other) => other.id === id);
  const isBroker = node !== undefined && node.state !== 'controller';
  return (
    <Page
      title={`Node ${id}`}
      parent={parent}
      status={node && <NodePill node={node} />}
      actions={isBroker && <Drain node={node} />}
    >
      {isBroker ? (
        <BrokerDetails node={node} />
      ) : (
        <Empty>Node {id} is not a registered broker.</Empty>
      )}
    </Page>
  );
}

function BrokerDetails({ node }: { readonly node: NodeRow }) {
  const cluster = useResource<UsageResponse>('/api/usage');
  const settings = useResource<SettingView[]>(`/api/broker-settings?node=${node.id}`, 15_000);
  const usage = cluster.data?.brokers.find((broker) => broker.node === node.id);
  const matches = currentFilter();
  return (
    <>
      <dl class="tiles">
        <Tile name="Leaders" value={store.isHealthKnown ? formatCount(node.leaders) : 'unknown'} />
        <Tile name="Replicas" value={formatCount(node.replicas)} />
        <Tile name="Log size" value={formatKnown(logBytes(usage), formatBytes)} />
        <Tile name="Free disk" value={formatKnown(usage?.diskFreeBytes, formatBytes)} />
        <Tile name="Memory" value={formatKnown(node.stats?.residentBytes, formatBytes)} />
      </dl>
      <div class="split">
        <Panel title="Settings" actions={<Filter label="Filter settings" />}>
          <Loaded resource={settings}>
            {(rows) => (
              <DataTable
                columns={settingColumns}
                rows={rows.filter(({ name }) => matches(name))}
                rowKey={({ name }) => name}
                empty="No settings match."
              />
            )}
          </Loaded>
        </Panel>
        <Panel title="Disk use by topic">
          <Loaded resource={cluster}>
            {() => (
              <DataTable
                columns={topicColumns}
                rows={usage?.topics.toSorted((a, b) => b.sizeBytes - a.sizeBytes) ?? []}
                rowKey={({ topic }) => topic}
                empty={usage ? 'This broker has no replicas.' : 'This broker did not respond.'}
              />
            )}
          </Loaded>
        </Panel>
      </div>
    </>
  );
}

function Drain({ node: { id, intent } }: { readonly node: NodeRow }) {
  const submit = (action: string, notice: string) => () =>
    post(`/api/actions/${action}`, { node: id }).then(() => notice);
  return intent === 'serve' ? (
    <Action
      key="drain"
      label="Drain"
      title={`Drain node ${id}`}
      confirm="Start drain"
      submit={submit('drain', `Draining node ${id}.`)}
    >
      <p>
        Leadership moves to other in-sync replicas. The node keeps its data, and keeps leading
        partitions that no other replica can take over.
      </p>
    </Action>
  ) : (
    <Action
      key="undo"
      label="Return to service"
      confirm="Confirm"
      submit={submit('undo-drain', `Node ${id} can lead again.`)}
    >
      <p>This cancels the drain or removal of node {id}.</p>
    </Action>
  );
}

function DiskUse({ used, free }: Readonly<Record<'used' | 'free', number | undefined>>) {
  if (used === undefined || free === undefined) return <>unknown</>;
  return (
    <>
      <progress
        aria-label="Share of the available space that logs use"
        max={used + free}
        value={used}
      />
      <p class="muted">{formatBytes(free)} free</p>
    </>
  );
}

/** Shows the share of the leader's offsets that the slowest target replica has stored. */
function CopyProgress({ topic, partition, replicas }: ReassignmentView) {
  const name = `${topic}/${partition}`;
  const view = store.cluster.ordered.find(({ key }) => key === name);
  const progress = view && partitionProgress(view);
  if (progress === undefined) return <>unknown</>;
  const { logStart, logEnd } = progress;
  const slowest = Math.min(
    logEnd,
    ...replicas.map((node) => view?.replicas.get(node)?.storedEnd ?? 0),
  );
  const share = logEnd > logStart ? Math.max(0, slowest - logStart) / (logEnd - logStart) : 1;
  return (
    <>
      <progress aria-label="Copied" value={share} /> {Math.floor(share * 100)} %
    </>
  );
}

function logBytes(usage: BrokerUsage | undefined): number | undefined {
  return usage?.topics.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}
