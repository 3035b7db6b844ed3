/** Lists and changes ACLs, users and quotas. */
import { useState } from 'preact/hooks';
import type { AclsResponse, AclView, QuotaView, UserView } from '../../messages.ts';
import { post } from '../api.ts';
import { type Column, DataTable, numberColumn } from '../components/data-table.tsx';
import {
  Action,
  Choice,
  currentFilter,
  Field,
  Filter,
  type FormValues,
} from '../components/forms.tsx';
import { Loaded, Page, Panel, Pill, Problem } from '../components/layout.tsx';
import { formatByteRate } from '../core/format.ts';
import { useResource } from '../requests.ts';

const refreshMs = 10_000;

interface Reloadable {
  readonly reload: () => void;
}

export function AccessPage() {
  return (
    <Page title="Access" actions={<Filter label="Filter by name" />}>
      <Acls />
      <Users />
      <Quotas />
    </Page>
  );
}

/** Returns a dialog's submit function, which posts its fields together with `fixed`. */
function submitter(action: string, notice: string, reload: () => void, fixed: FormValues = {}) {
  return async (values: FormValues) => {
    await post(`/api/actions/${action}`, { ...values, ...fixed });
    reload();
    return notice;
  };
}

function resourceLabel({ resourceType, resourceName, patternType }: AclView): string {
  if (resourceType === 'cluster') return 'cluster';
  return `${resourceType} ${resourceName}${patternType === 'prefixed' ? '*' : ''}`;
}

function Acls() {
  const resource = useResource<AclsResponse>('/api/acls', refreshMs);
  const { data, reload } = resource;
  const matches = currentFilter();
  const columns: readonly Column<AclView>[] = [
    { title: 'Principal', cell: ({ principal }) => principal },
    {
      title: 'Permission',
      cell: ({ permission }) => (
        <Pill tone={permission === 'allow' ? 'good' : 'bad'}>{permission}</Pill>
      ),
    },
    { title: 'Operation', cell: ({ operation }) => operation },
    { title: 'Resource', cell: resourceLabel },
    { title: 'Host', cell: ({ host }) => (host === '*' ? 'any' : host) },
    {
      title: 'Actions',
      cell: (acl) => (
        <Action
          label="Remove"
          title="Remove ACL"
          confirm="Remove"
          kind="danger"
          submit={submitter('remove-acl', 'Removed the ACL.', reload, { ...acl })}
        >
          <p>{`This ACL will no longer ${acl.permission} "${acl.operation}" on ${resourceLabel(acl)} to ${acl.principal}. Connected clients are affected too.`}</p>
        </Action>
      ),
    },
  ];
  return (
    <Panel title="ACLs" actions={data && <AddAcl operations={data.operations} reload={reload} />}>
      {data?.areEnforced === false && (
        <Problem text="Authentication is off, so every client may do everything. Set super-user on every node to enforce ACLs." />
      )}
      <Loaded resource={resource}>
        {({ acls }) => (
          <DataTable
            columns={columns}
            rows={acls.filter((acl) => matches(`${acl.principal} ${resourceLabel(acl)}`))}
            rowKey={(acl) => JSON.stringify(acl)}
            empty={acls.length === 0 ? 'No ACLs yet.' : 'No ACLs match.'}
          />
        )}
      </Loaded>
    </Panel>
  );
}

function AddAcl({ operations, reload }: Reloadable & Pick<AclsResponse, 'operations'>) {
  const [type, setType] = useState('topic');
  const choices = (values: readonly string[]) => values.map((value) => [value, value] as const);
  return (
    <Action
      label="Add ACL"
      confirm="Add"
      kind="primary"
      submit={submitter('add-acl', 'Added the ACL.', reload)}
    >
      <Field label="User" hint="* stands for every user.">
        <input name="principal" required autocomplete="off" />
      </Field>
      <Field label="Permission">
        <Choice name="permission" options={choices(['allow', 'deny'])} initial="allow" />
      </Field>
      <Field label="Resource type">
        <Choice
          name="resourceType"
          options={choices(Object.keys(operations))}
          initial={type}
          onChange={setType}
        />
      </Field>
      {type !== 'cluster' && (
        <Field label="Name" hint="End it with * to match a prefix.">
          <input name="resourceName" required autocomplete="off" />
        </Field>
      )}
      <Field label="Operation">
        <Choice
          key={type}
          name="operation"
          options={choices([...(operations[type] ?? []), 'all'])}
          initial="describe"
        />
      </Field>
      <Field label="Host" hint="An IP address. Leave it empty for any.">
        <input name="host" autocomplete="off" />
      </Field>
    </Action>
  );
}

function Users() {
  const resource = useResource<readonly UserView[]>('/api/users', refreshMs);
  const { reload } = resource;
  const matches = currentFilter();
  const columns: readonly Column<UserView>[] = [
    { title: 'Name', cell: ({ name }) => name },
    {
      title: 'Mechanisms',
      cell: ({ credentials }) => credentials.map(({ mechanism }) => mechanism).join(', '),
    },
    {
      title: 'Actions',
      cell: ({ name }) => (
        <>
          <SetUser name={name} reload={reload} />{' '}
          <Action
            label="Delete"
            title={`Delete user ${name}`}
            confirm="Delete"
            kind="danger"
            submit={submitter('delete-user', `Deleted user ${name}.`, reload, { user: name })}
          >
            <p>The user can no longer sign in. Its ACLs and quota remain.</p>
          </Action>
        </>
      ),
    },
  ];
  return (
    <Panel title="Users" actions={<SetUser reload={reload} />}>
      <Loaded resource={resource}>
        {(users) => (
          <DataTable
            columns={columns}
            rows={users.filter(({ name }) => matches(name))}
            rowKey={({ name }) => name}
            empty={users.length === 0 ? 'No users yet.' : 'No users match.'}
          />
        )}
      </Loaded>
    </Panel>
  );
}

function SetUser({ name = '', reload }: Reloadable & { readonly name?: string }) {
  return (
    <Action
      label={name === '' ? 'Add user' : 'Change password'}
      confirm="Save"
      submit={submitter('set-user', 'Saved the user.', reload)}
    >
      <Field label="Name">
        <input name="user" required autocomplete="off" defaultValue={name} readOnly={name !== ''} />
      </Field>
      <Field label="Password" hint="Replaces the password of an existing user.">
        <input name="password" type="password" required autocomplete="new-password" />
      </Field>
    </Action>
  );
}

function Quotas() {
  const resource = useResource<readonly QuotaView[]>('/api/quotas', refreshMs);
  const { reload } = resource;
  const matches = currentFilter();
  const columns: readonly Column<QuotaView>[] = [
    { title: 'Principal', cell: ({ principal }) => principal },
    numberColumn('Write', (quota) => quota.produceBytesPerSecond, formatByteRate),
    numberColumn('Read', (quota) => quota.fetchBytesPerSecond, formatByteRate),
    numberColumn(
      'State',
      (quota) => quota.statePercentage,
      (percent) => `${percent}%`,
    ),
    numberColumn('Connections', (quota) => quota.connections),
    numberColumn(
      'Request time',
      (quota) => quota.requestPercentage,
      (share) => `${share}%`,
    ),
    { title: 'Actions', cell: (quota) => <SetQuota quota={quota} reload={reload} /> },
  ];
  return (
    <Panel title="Quotas" actions={<SetQuota reload={reload} />}>
      <Loaded resource={resource}>
        {(quotas) => (
          <DataTable
            columns={columns}
            rows={quotas.filter(({ principal }) => matches(principal))}
            rowKey={({ principal }) => principal}
            empty={quotas.length === 0 ? 'No quotas yet.' : 'No quotas match.'}
          />
        )}
      </Loaded>
    </Panel>
  );
}

const quotaFields = [
  ['produceBytesPerSecond', 'Bytes written per second'],
  ['fetchBytesPerSecond', 'Bytes read per second'],
  ['statePercentage', 'Share of state in percent'],
  ['connections', 'Connections'],
  ['requestPercentage', 'Request time, in percent'],
] as const;

function SetQuota({ quota, reload }: Reloadable & { readonly quota?: QuotaView }) {
  return (
    <Action
      label={quota ? 'Edit quota' : 'Add quota'}
      confirm="Save"
      submit={submitter('set-quota', 'Saved the quota.', reload)}
    >
      <Field label="User" hint="* sets the default for each user.">
        <input
          name="principal"
          required
          autocomplete="off"
          defaultValue={quota?.principal ?? ''}
          readOnly={quota !== undefined}
        />
      </Field>
      {quotaFields.map(([name, label]) => (
        <Field key={name} label={label}>
          <input
            name={name}
            type="number"
            {...(name === 'requestPercentage' ? { min: 0.001, step: 'any' } : { min: 1 })}
            defaultValue={String(quota?.[name] ?? '')}
          />
        </Field>
      ))}
      <p class="muted">Limits apply on each broker. An empty field removes its limit.</p>
    </Action>
  );
}
