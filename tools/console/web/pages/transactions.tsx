/** Transactions: their state and participants, and aborting one. */
import type { TransactionRow, TransactionsResponse, TransactionView } from '../../messages.ts';
import { post, withQuery } from '../api.ts';
import { type Column, DataTable, numberColumn } from '../components/data-table.tsx';
import { Action } from '../components/forms.tsx';
import { Loaded, Page, Panel, Pill } from '../components/layout.tsx';
import { ListPage } from '../components/list-page.tsx';
import { formatDuration } from '../core/format.ts';
import { formatTime } from '../format-time.ts';
import { useResource } from '../requests.ts';
import { href } from '../route.ts';

interface Participant {
  readonly name: string;
  readonly change: string;
  readonly link: string;
}

const detailColumns: readonly Column<TransactionRow>[] = [
  {
    title: 'Open since',
    cell: ({ startedAtMs }) =>
      startedAtMs === undefined ? '–' : formatTime(startedAtMs, Date.now()),
  },
  numberColumn('Timeout', ({ timeoutMs }) => timeoutMs, formatDuration),
  numberColumn('Producer ID', ({ producerId }) => producerId, String),
  numberColumn('Epoch', ({ producerEpoch }) => producerEpoch, String),
];

const listColumns: readonly Column<TransactionRow>[] = [
  {
    title: 'Transactional ID',
    cell: ({ transactionalId }) => (
      <a href={href('transactions', transactionalId)}>{transactionalId}</a>
    ),
  },
  { title: 'State', cell: (row) => <StatePill {...row} /> },
  ...detailColumns,
];

const participantColumns: readonly Column<Participant>[] = [
  { title: 'Partition or group', cell: ({ name, link }) => <a href={link}>{name}</a> },
  { title: 'Pending', cell: ({ change }) => change },
];

export function TransactionsPage() {
  return (
    <ListPage
      title="Transactions"
      noun="transactional ID"
      path="/api/transactions"
      rowsOf={({ transactions }: TransactionsResponse) => transactions}
      columns={listColumns}
      rowKey={({ transactionalId }) => transactionalId}
      empty="No producer has used transactions recently."
    />
  );
}

export function TransactionPage({ id }: { readonly id: string }) {
  const resource = useResource<TransactionView>(withQuery('/api/transaction', { id }));
  const { data, reload } = resource;
  const submit = async () => {
    await post('/api/actions/abort-transaction', { id });
    reload();
    return `Aborted the transaction of ${id}.`;
  };
  // Keyed by start time, so that the dialog closes if the producer begins another transaction.
  const abort = data?.state === 'open' && (
    <Action
      key={data.startedAtMs}
      label="Abort transaction"
      kind="danger"
      confirm="Abort"
      submit={submit}
    >
      <p>
        Its records and offsets are discarded, and readers that wait for it continue. The producer
        gets an error at its next write or commit.
      </p>
    </Action>
  );
  return (
    <Page
      title={id}
      parent={['Transactions', '#/transactions']}
      status={data && <StatePill {...data} />}
      actions={abort}
    >
      <Loaded resource={resource}>
        {(transaction) => (
          <>
            <Panel title="Latest transaction">
              <DataTable columns={detailColumns} rows={[transaction]} rowKey={() => id} empty="" />
            </Panel>
            <Panel title="Participants">
              <DataTable
                columns={participantColumns}
                rows={participants(transaction)}
                rowKey={({ link }) => link}
                empty="No partition or group is waiting for this producer."
              />
            </Panel>
          </>
        )}
      </Loaded>
    </Page>
  );
}

function StatePill({ state, startedAtMs }: TransactionRow) {
  const finishedTone = state === 'committed' ? 'good' : 'plain';
  return <Pill tone={startedAtMs === undefined ? finishedTone : 'warn'}>{state}</Pill>;
}

function participants({ partitions, groups }: TransactionView): Participant[] {
  return [
    ...partitions.map(({ topic, partition }) => ({
      name: `${topic}/${partition}`,
      change: 'Records',
      link: href('partition', topic, String(partition)),
    })),
    ...groups.map((name) => ({ name, change: 'Offsets', link: href('groups', name) })),
  ];
}
