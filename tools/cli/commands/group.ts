/** `highwater group list|describe|config|reset|delete`. */

import type { GroupInfo, GroupReset, GroupSummaryInfo } from '../../../client/admin/group-admin.ts';
import { ignoreUnavailable } from '../../../client/admin/statistics.ts';
import type { Client } from '../../../client/client.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { groupSettings } from '../../../proto/model/settings/group-settings.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import {
  integerOption,
  positionGrammar,
  positionOption,
} from '../../lib/command-line/arguments.ts';
import {
  type Command,
  type CommandContext,
  type CommandOption,
  commandClock,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { plural } from '../../lib/command-line/output.ts';
import {
  configOption,
  parseSettingChanges,
  printSettings,
  resetSettingOption,
} from '../../lib/command-line/settings.ts';
import { confirmDeletion, yesOption } from '../../lib/command-line/stdin.ts';

/** How long `group list` spends on measuring lag. */
const lagTimeoutMs = 10_000;

export const groupListCommand: Command = {
  options: clusterOptions,
  examples: ['highwater group list', 'highwater group list --json | jq .group'],
  run: (context) =>
    withClient(context, async (client) => {
      const groups = await client.groups.list({ signal: context.signal });
      const lags = await totalLags(context, client, groups);
      context.output.rows(
        ['group', 'type', 'state', 'members', 'lag'],
        groups.map(({ group, type, state, members }) => ({
          group,
          type,
          state,
          members,
          lag: lags.get(group),
        })),
      );
      return exitCodes.ok;
    }),
};

export const groupDescribeCommand: Command = {
  positionals: ['<group>'],
  options: [
    { name: 'members', description: 'Show members instead of partition offsets.' },
    ...clusterOptions,
  ],
  examples: ['highwater group describe billing', 'highwater group describe billing --members'],
  run: (context) =>
    withClient(context, async (client) => {
      const [name = ''] = context.positionals;
      const group = await client.groups.describe(name, { signal: context.signal });
      const { state, generation, assignor, members } = group;
      const protocol = group.type === 'classic' ? `classic ${group.protocolType} protocol, ` : '';
      context.output.print(
        `Group "${name}" is ${state} with ${plural(members.length, 'member')} (${protocol}generation ${generation}${assignor === '' ? '' : `, ${assignor} assignor`}).`,
      );
      if (context.has('members'))
        context.output.rows(
          ['memberId', 'instanceId', 'clientId', 'clientHost', 'protocol', 'owned', 'assigned'],
          memberRows(group),
        );
      else
        context.output.rows(
          [
            'topic',
            'partition',
            'committedOffset',
            'highWatermark',
            'lag',
            'lagBytes',
            'lagMs',
            'memberId',
          ],
          lagRows(group),
        );
      return exitCodes.ok;
    }),
};

export const groupConfigCommand: Command = {
  positionals: ['<group>'],
  options: [
    configOption('Set a group setting. Accepts durations such as 10s.'),
    resetSettingOption,
    ...clusterOptions,
  ],
  examples: [
    'highwater group config billing',
    'highwater group config billing --config consumer.session.timeout.ms=10s',
  ],
  run(context) {
    const [group = ''] = context.positionals;
    const changes = parseSettingChanges(context, groupSettings);
    return withClient(context, async ({ groups }) => {
      const options = { signal: context.signal };
      if (Object.keys(changes).length > 0) await groups.alter(group, changes, options);
      printSettings(context, 'group', await groups.config(group, options));
      return exitCodes.ok;
    });
  },
};

/** The options of `group reset` and `queue reset`. */
export const resetOptions: readonly CommandOption[] = [
  {
    name: 'to',
    value: 'POSITION',
    description: `New position: ${positionGrammar}.`,
  },
  {
    name: 'partition',
    short: 'p',
    value: 'NUMBER',
    description: 'Reset only this partition (default all).',
  },
  { name: 'dry-run', description: 'Show the new offsets without committing them.' },
  ...clusterOptions,
];

export const groupResetCommand: Command = {
  positionals: ['<group>', '<topic>'],
  options: resetOptions,
  examples: [
    'highwater group reset billing orders --to earliest --dry-run',
    'highwater group reset billing orders --to -1h',
    'highwater group reset billing orders --partition 3 --to 1200',
  ],
  run: (context) =>
    withClient(context, async (client) => {
      const [group = '', topic = ''] = context.positionals;
      const steps = await client.groups.reset(group, parseReset(context, topic), {
        signal: context.signal,
      });
      context.output.rows(
        ['topic', 'partition', 'from', 'to'],
        steps.map((step) => ({ ...step, from: step.from })),
      );
      if (context.has('dry-run')) await reportDryRun(context, client, group);
      return exitCodes.ok;
    }),
};

export const groupDeleteCommand: Command = {
  positionals: ['<group>'],
  options: [yesOption, ...clusterOptions],
  examples: ['highwater group delete billing'],
  run: (context) =>
    withClient(context, async (client) => {
      const [group = ''] = context.positionals;
      if (!(await confirmDeletion(context, `group "${group}" and its committed offsets`)))
        return exitCodes.failed;
      await client.groups.delete(group, { signal: context.signal });
      context.output.result(`Deleted group "${group}".`, { group, deleted: true });
      return exitCodes.ok;
    }),
};

export function parseReset(context: CommandContext, topic: string): GroupReset {
  const partition = integerOption(context, 'partition', 0);
  const to = positionOption(context, 'to');
  if (to === undefined) throw new UsageError(`--to is required: expected ${positionGrammar}`);
  return {
    topic,
    to,
    dryRun: context.has('dry-run'),
    ...(partition === undefined ? {} : { partition }),
  };
}

/** Also warns if the real reset would be rejected because the group has members. */
async function reportDryRun(
  { output, signal }: CommandContext,
  client: Client,
  group: string,
): Promise<void> {
  output.print('Nothing was changed: this was a dry run.');
  const members = await client.groups.describe(group, { signal }).then(
    (described) => described.members.length,
    (caught: unknown) => {
      // Offsets may be set for a group that does not exist yet.
      if (HighwaterError.from(caught).code === 'UNKNOWN_GROUP') return 0;
      throw caught;
    },
  );
  if (members > 0)
    output.note(
      `group "${group}" has ${plural(members, 'active member')}; stop them before resetting its offsets`,
    );
}

/** Returns each group's lag in records, omitting those that are not fully known in time. */
async function totalLags(
  context: CommandContext,
  client: Client,
  groups: readonly GroupSummaryInfo[],
): Promise<Map<string, bigint>> {
  const clock = commandClock(context);
  const deadlineMs = clock.now() + lagTimeoutMs;
  const lags = new Map<string, bigint>();
  await forEachConcurrent(groups, 16, async ({ group }) => {
    const timeoutMs = Math.floor(deadlineMs - clock.now());
    if (timeoutMs <= 0) return;
    const info = await client.groups
      .describe(group, { signal: context.signal, timeoutMs })
      .catch(ignoreUnavailable);
    const records = info?.partitions.map(({ lagRecords }) => lagRecords);
    // A group that has committed nothing may be behind by any amount.
    if (records?.length && records.every((lag) => lag !== undefined))
      lags.set(
        group,
        records.reduce((sum, lag) => sum + lag, 0n),
      );
  });
  return lags;
}

function memberRows({ members }: GroupInfo) {
  return members.map(
    ({ memberId, instanceId, clientId, clientHost, protocol, owned, assigned }) => ({
      memberId,
      instanceId,
      clientId,
      clientHost,
      protocol,
      owned: owned.join(' '),
      assigned: assigned.join(' '),
    }),
  );
}

function lagRows({ partitions }: GroupInfo) {
  return partitions.map((info) => ({
    topic: info.topic,
    partition: info.partition,
    committedOffset: info.committedOffset,
    highWatermark: info.highWatermark,
    lag: info.lagRecords,
    lagBytes: info.lagBytes,
    lagMs: info.lagMs === undefined ? undefined : Math.round(info.lagMs),
    memberId: info.memberId,
  }));
}
