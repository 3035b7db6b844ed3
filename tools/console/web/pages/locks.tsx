/** Locks: their holders and queues, and forced release. */
import type { LockClaimView, LockRow, LocksResponse, LockView } from '../../messages.ts';
import { post, withQuery } from '../api.ts';
import { type Column, DataTable, numberColumn } from '../components/data-table.tsx';
import { Action } from '../components/forms.tsx';
import { Loaded, Page, Panel, Pill } from '../components/layout.tsx';
import { ListPage } from '../components/list-page.tsx';
import { formatDuration } from '../core/format.ts';
import { formatTime } from '../format-time.ts';
import { useResource } from '../requests.ts';
import { href } from '../route.ts';

const lockColumns: readonly Column<LockRow>[] = [
  { title: 'Name', cell: ({ name }) => <a href={href('locks', name)}>{name}</a> },
  { title: 'Holder', cell: ({ holder }) => holder?.clientId || holder?.principal || '–' },
  { title: 'Value', cell: ({ holder }) => holder?.value || '–' },
  { title: 'Token', cell: ({ holder }) => (holder ? <code>{holder.token}</code> : '–') },
  { title: 'Since', cell: ({ holder }) => (holder ? formatTime(holder.sinceMs, Date.now()) : '–') },
  numberColumn('Waiters', ({ waiterCount }) => waiterCount),
];

const claimColumns: readonly Column<LockClaimView>[] = [
  { title: 'Client ID', cell: ({ clientId }) => clientId || '–' },
  { title: 'Principal', cell: ({ principal }) => principal },
  { title: 'Value', cell: ({ value }) => value || '–' },
  { title: 'Since', cell: ({ sinceMs }) => formatTime(sinceMs, Date.now()) },
  numberColumn('TTL', ({ ttlMs }) => ttlMs, formatDuration),
];

export function LocksPage() {
  return (
    <ListPage
      title="Locks"
      noun="lock"
      path="/api/locks"
      rowsOf={({ locks }: LocksResponse) => locks}
      columns={lockColumns}
      rowKey={({ name }) => name}
      empty="No locks are held. Try: highwater lock run demo -- sleep 60"
    />
  );
}

export function LockPage({ name }: { readonly name: string }) {
  const resource = useResource<LockView>(withQuery('/api/lock', { name }));
  const { data, reload } = resource;
  const token = data?.holder?.token ?? '';
  const submit = async () => {
    await post('/api/actions/release-lock', { name, token });
    reload();
    return `Released lock ${name}.`;
  };
  // Keyed by token, so that the dialog closes if the holder changes while it is open.
  const release = token && (
    <Action key={token} label="Release lock" kind="danger" confirm="Release" submit={submit}>
      <p>
        The next waiter gets the lock at once. The holder finds out only at its next renewal, so the
        two may overlap unless their writes are guarded.
      </p>
    </Action>
  );
  return (
    <Page
      title={name}
      parent={['Locks', '#/locks']}
      status={data && <Pill tone={token ? 'good' : 'plain'}>{token ? 'held' : 'free'}</Pill>}
      actions={release}
    >
      <Loaded resource={resource}>
        {({ holder, waiters }) => (
          <>
            <Panel title={token ? `Holder of token ${token}` : 'Holder'}>
              <DataTable
                columns={claimColumns}
                rows={holder ? [holder] : []}
                rowKey={() => 'holder'}
                empty="Nobody holds this lock."
              />
            </Panel>
            <Panel title="Waiters, next first">
              <DataTable
                columns={claimColumns}
                rows={waiters}
                rowKey={(waiter) => String(waiters.indexOf(waiter))}
                empty="Nobody is waiting."
              />
            </Panel>
          </>
        )}
      </Loaded>
    </Page>
  );
}
