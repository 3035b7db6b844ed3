/** `highwater acl`, `highwater user` and `highwater quota`. */

import { expandAcls } from '../../../client/admin/access-admin.ts';
import type { Client } from '../../../client/client.ts';
import { validRoles } from '../../../proto/metadata/roles.ts';
import {
  type Acl,
  type AclOperation,
  asPrincipal,
  formatNamePattern,
  operationsByResourceType,
} from '../../../proto/model/access/acls.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { usedRatio } from '../../../proto/model/limits/client-state.ts';
import { hasLimits, quotaLimitNames } from '../../../proto/model/limits/quotas.ts';
import { integerOption, parseInteger } from '../../lib/command-line/arguments.ts';
import {
  type Command,
  type CommandContext,
  type CommandOption,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { plural } from '../../lib/command-line/output.ts';
import { confirmDeletion, readSecret, yesOption } from '../../lib/command-line/stdin.ts';
import { toBaseUnit } from '../../lib/command-line/units.ts';

const namedTypes = ['topic', 'group', 'transactional-id', 'lock'] as const;

const ruleOptions: readonly CommandOption[] = [
  ...namedTypes.map((type) => ({
    name: type,
    value: 'NAME',
    description: `A name, or a prefix followed by *. Operations: ${operationsByResourceType[type].join(', ')}.`,
  })),
  {
    name: 'cluster',
    description: `The cluster itself. Operations: ${operationsByResourceType.cluster.join(', ')}.`,
  },
  {
    name: 'host',
    value: 'IP',
    description: 'Apply only to clients at this address (default any).',
  },
];

const roleOption: CommandOption = {
  name: 'role',
  value: 'ROLE',
  description: `Instead of operations and a resource: ${validRoles}.`,
};

export const aclGrantCommand: Command = {
  positionals: ['<user>', '[operations]'],
  options: [...ruleOptions, roleOption, ...clusterOptions],
  examples: [
    "highwater acl grant shop read,write --topic 'shop.*'",
    'highwater acl grant shop read --group billing',
    'highwater acl grant anna --role admin',
  ],
  run: (context) => addAcls(context, 'allow'),
};

export const aclDenyCommand: Command = {
  positionals: ['<user>', '<operations>'],
  options: [...ruleOptions, ...clusterOptions],
  examples: ['highwater acl deny shop all --topic shop.wages'],
  run: (context) => addAcls(context, 'deny'),
};

export const aclRevokeCommand: Command = {
  positionals: ['<user>', '[operations]'],
  options: [
    ...ruleOptions,
    roleOption,
    { name: 'deny', description: 'Undo "acl deny" instead of "acl grant".' },
    ...clusterOptions,
  ],
  examples: [
    "highwater acl revoke shop write --topic 'shop.*'",
    'highwater acl revoke shop all --topic shop.wages --deny',
  ],
  run(context) {
    const remove = aclArguments(context, context.has('deny') ? 'deny' : 'allow');
    return withClient(context, async ({ admin }) => {
      const removed = await admin.acls.alter({ remove }, { signal: context.signal });
      context.output.result(`Removed ${plural(removed, 'ACL')}.`, { removed });
      if (removed > 0) return exitCodes.ok;
      context.output.note(
        'no ACL matches exactly, so no right has changed; see "highwater acl list"',
      );
      return exitCodes.failed;
    });
  },
};

export const aclListCommand: Command = {
  positionals: ['[user]'],
  options: [
    ...namedTypes.map((type) => ({
      name: type,
      value: 'NAME',
      description: `Show the ACLs that apply to this ${type}.`,
    })),
    ...clusterOptions,
  ],
  examples: ['highwater acl list shop', 'highwater acl list --topic shop.orders'],
  run: (context) =>
    withClient(context, async (client) => {
      const [resourceType, another] = namedTypes.filter((type) => context.has(type));
      if (another !== undefined)
        throw new UsageError(`--${resourceType} cannot be combined with --${another}`);
      const principal = context.positionals.length > 0 ? principalArgument(context) : undefined;
      const query = {
        principal,
        resourceType,
        appliesTo: resourceType && context.option(resourceType),
      };
      const acls = await client.admin.acls.list(query, { signal: context.signal });
      context.output.rows(
        ['principal', 'permission', 'operation', 'resource', 'name', 'host'],
        acls.map((acl) => ({
          principal: acl.principal,
          permission: acl.permission,
          operation: acl.operation,
          resource: acl.resourceType,
          name: formatNamePattern(acl),
          host: acl.host,
        })),
      );
      await warnIfNotEnforced(context, client);
      return exitCodes.ok;
    }),
};

export const userSetCommand: Command = {
  positionals: ['<user>'],
  options: clusterOptions,
  examples: ['highwater user set shop', 'highwater user set shop < password.txt'],
  async run(context) {
    const [user = ''] = context.positionals;
    const password = await readSecret(context, `New password for "${user}":`);
    if (password === '')
      throw new UsageError('expected the password on the first line of standard input');
    return withClient(context, async ({ admin }) => {
      await admin.users.set(user, { password }, { signal: context.signal });
      context.output.result(`Set the password of user "${user}".`, { user });
      return exitCodes.ok;
    });
  },
};

export const userListCommand: Command = {
  options: clusterOptions,
  examples: ['highwater user list'],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const users = await admin.users.list({ signal: context.signal });
      context.output.rows(
        ['user', 'mechanisms'],
        users.map(({ name, credentials }) => ({
          user: name,
          mechanisms: credentials.map(({ mechanism }) => mechanism).join(' '),
        })),
      );
      return exitCodes.ok;
    }),
};

export const userDeleteCommand: Command = {
  positionals: ['<user>'],
  options: [yesOption, ...clusterOptions],
  examples: ['highwater user delete shop'],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const [user = ''] = context.positionals;
      if (!(await confirmDeletion(context, `user "${user}"`))) return exitCodes.failed;
      await admin.users.delete(user, { signal: context.signal });
      context.output.result(`Deleted user "${user}". Its ACLs and quota remain.`, {
        user,
        deleted: true,
      });
      return exitCodes.ok;
    }),
};

export const quotaSetCommand: Command = {
  positionals: ['<user>'],
  options: [
    {
      name: 'produce',
      value: 'SIZE',
      description: 'Bytes written per second and broker. 0 removes the limit.',
    },
    {
      name: 'fetch',
      value: 'SIZE',
      description: 'Bytes read per second and broker. 0 removes the limit.',
    },
    {
      name: 'connections',
      value: 'NUMBER',
      description: 'Open connections per broker. 0 removes the limit.',
    },
    {
      name: 'request-time',
      value: 'PERCENT',
      description: "Share of each broker's time, such as 20 or 0.5. 0 removes the limit.",
    },
    {
      name: 'state',
      value: 'PERCENT',
      description:
        'Share of the memory for groups, transactions, locks, queues and sessions. 0 restores the default of 50.',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater quota set shop --produce 10MB --fetch 50MB',
    "highwater quota set '*' --connections 100",
  ],
  run(context) {
    const principal = principalArgument(context);
    const quota = {
      produceBytesPerSecond: sizeOption(context, 'produce'),
      fetchBytesPerSecond: sizeOption(context, 'fetch'),
      connections: integerOption(context, 'connections', 0),
      requestPercentage: percentageOption(context, 'request-time'),
      statePercentage: integerOption(context, 'state', 0),
    };
    if (!hasLimits(quota))
      throw new UsageError('expected --produce, --fetch, --request-time, --state or --connections');
    return withClient(context, async ({ admin }) => {
      await admin.quotas.set(principal, quota, { signal: context.signal });
      context.output.result(`Set the quota of ${principal}.`, { principal, ...quota });
      return exitCodes.ok;
    });
  },
};

export const quotaListCommand: Command = {
  options: clusterOptions,
  examples: ['highwater quota list'],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const quotas = await admin.quotas.list({ signal: context.signal });
      context.output.rows(
        ['principal', ...quotaLimitNames],
        quotas.map((quota) => ({ ...quota })),
      );
      return exitCodes.ok;
    }),
};

export const quotaUsageCommand: Command = {
  options: [
    { name: 'requests', description: 'Show request time and connections instead of state.' },
    ...clusterOptions,
  ],
  examples: ['highwater quota usage', 'highwater quota usage --requests'],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const options = { signal: context.signal };
      const { brokers } = await admin.describeCluster(options);
      const reports = await Promise.all(
        brokers
          .filter(({ state }) => state !== 'fenced')
          .map(async ({ nodeId }) => ({
            broker: nodeId,
            ...(await admin.quotas.usage(nodeId, options)),
          })),
      );
      if (context.has('requests'))
        context.output.rows(
          ['principal', 'broker', 'requestPercentage', 'requestMs', 'connections'],
          reports
            .flatMap(({ broker, requests }) => requests.map((entry) => ({ ...entry, broker })))
            .sort((a, b) => b.requestPercentage - a.requestPercentage),
        );
      else
        context.output.rows(
          [
            'principal',
            'kind',
            'broker',
            'bytes',
            'pool',
            'poolBytes',
            'limitBytes',
            'usedPercent',
          ],
          reports
            .flatMap(({ broker, state }) =>
              state.map((entry) => ({
                ...entry,
                broker,
                usedPercent: Math.round(100 * usedRatio(entry)),
              })),
            )
            .sort((a, b) => usedRatio(b) - usedRatio(a)),
        );
      return exitCodes.ok;
    }),
};

export const quotaCapacityCommand: Command = {
  options: [
    {
      name: 'heap',
      value: 'SIZE',
      description:
        'Size the limits on state for this heap. A broker with a smaller heap keeps lower limits.',
    },
    ...clusterOptions,
  ],
  examples: ['highwater quota capacity', 'highwater quota capacity --heap 4GiB'],
  run(context) {
    const wanted = sizeOption(context, 'heap');
    return withClient(context, async ({ admin }) => {
      const options = { signal: context.signal };
      if (wanted !== undefined) await admin.quotas.setCapacity(wanted, options);
      const heapBytes = await admin.quotas.capacity(options);
      context.output.result(
        `The limits on state are sized for a heap of ${Math.round(heapBytes / 2 ** 20)} MiB.`,
        { heapBytes },
      );
      return exitCodes.ok;
    });
  },
};

export const quotaDeleteCommand: Command = {
  positionals: ['<user>'],
  options: clusterOptions,
  examples: ['highwater quota delete shop'],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const principal = principalArgument(context);
      await admin.quotas.delete(principal, { signal: context.signal });
      context.output.result(`Deleted the quota of ${principal}.`, { principal, deleted: true });
      return exitCodes.ok;
    }),
};

function addAcls(context: CommandContext, permission: Acl['permission']): Promise<number> {
  const add = aclArguments(context, permission);
  return withClient(context, async (client) => {
    // Asked first, because a denial may take away the right to ask.
    await warnIfNotEnforced(context, client);
    const added = await client.admin.acls.alter({ add }, { signal: context.signal });
    const existing = added < add.length ? ` (${add.length - added} already existed)` : '';
    context.output.result(`Added ${plural(added, 'ACL')}${existing}.`, { added });
    return exitCodes.ok;
  });
}

async function warnIfNotEnforced(
  { output, signal }: CommandContext,
  { admin }: Client,
): Promise<void> {
  if (!(await admin.acls.areEnforced({ signal })))
    output.note(
      'ACLs have no effect until the brokers require authentication; see --super-user in "highwater server --help"',
    );
}

function aclArguments(context: CommandContext, permission: Acl['permission']): Acl[] {
  const spec = {
    principal: principalArgument(context),
    operations: context.positionals[1]?.split(',') as AclOperation[] | undefined,
    topic: context.option('topic'),
    group: context.option('group'),
    transactionalId: context.option('transactional-id'),
    lock: context.option('lock'),
    cluster: context.has('cluster'),
    role: context.option('role'),
    host: context.option('host'),
  };
  try {
    return expandAcls(spec, permission);
  } catch (caught) {
    throw new UsageError(HighwaterError.from(caught).message, { cause: caught });
  }
}

function principalArgument({ positionals: [user = ''] }: CommandContext): string {
  return asPrincipal(user);
}

function sizeOption(context: CommandContext, name: string): number | undefined {
  const text = context.option(name);
  return text === undefined
    ? undefined
    : parseInteger(toBaseUnit(text, 'bytes', `--${name}`), `--${name}`, 0);
}

function percentageOption(context: CommandContext, name: string): number | undefined {
  const text = context.option(name);
  if (text === undefined) return undefined;
  if (/^\d+(\.\d+)?%?$/.test(text)) return Number.parseFloat(text);
  throw new UsageError(
    `--${name} ${JSON.stringify(text)}: expected a percentage such as 20 or 0.5`,
  );
}
