/** `highwater group list|describe|reset|delete`. */
import { HighwaterError } from '../../../proto/model/errors.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import type { GroupInfo, GroupSummaryInfo } from '../../admin/group-admin.ts';
import { ignoreUnavailable } from '../../admin/statistics.ts';
import type { Client } from '../../client.ts';
import type { ReadStart } from '../../reader/reader-options.ts';
import { integerOption, parseTimestamp } from '../arguments.ts';
import {
  type Command,
  type CommandContext,
  commandClock,
  exitCodes,
  UsageError,
} from '../command.ts';
import { clusterOptions, withClient } from '../connection.ts';
import type { Row } from '../output.ts';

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
        ['group', 'state', 'members', 'lag'],
        groups.map(({ group, state, members }) => ({
          group,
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
      context.output.print(
        `${name}: ${state}, ${members.length} members, generation ${generation}, ${assignor}`,
      );
      if (context.has('members'))
        context.output.rows(
          ['member', 'instance', 'client', 'host', 'held', 'target'],
          memberRows(group),
        );
      else
        context.output.rows(
          ['topic', 'partition', 'committed', 'watermark', 'lag', 'lagBytes', 'lagMs', 'member'],
          lagRows(group),
        );
      return exitCodes.ok;
    }),
};

export const groupResetCommand: Command = {
  positionals: ['<group>', '<topic>'],
  options: [
    {
      name: 'to',
      value: 'POSITION',
      description:
        'New position: earliest, latest, an offset, last:COUNT, time:MS or time:ISO. A bare date is UTC; a time without a zone is local.',
    },
    { name: 'partition', value: 'NUMBER', description: 'Reset only this partition (default all).' },
    { name: 'dry-run', description: 'Show the new offsets without committing them.' },
    ...clusterOptions,
  ],
  examples: [
    'highwater group reset billing orders --to earliest --dry-run',
    'highwater group reset billing orders --to time:2026-01-31T12:00:00Z',
    'highwater group reset billing orders --partition 3 --to 1200',
  ],
  run: (context) =>
    withClient(context, async (client) => {
      const [group = '', topic = ''] = context.positionals;
      const partition = integerOption(context, 'partition', 0);
      const steps = await client.groups.reset(
        group,
        {
          topic,
          to: parseResetPosition(context),
          dryRun: context.has('dry-run'),
          ...(partition === undefined ? {} : { partition }),
        },
        { signal: context.signal },
      );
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
  options: clusterOptions,
  examples: ['highwater group delete billing'],
  run: (context) =>
    withClient(context, async (client) => {
      const [group = ''] = context.positionals;
      await client.groups.delete(group, { signal: context.signal });
      context.output.value({ group, deleted: true });
      return exitCodes.ok;
    }),
};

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
      `group "${group}" has ${members} active members; stop them before resetting its offsets`,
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
    if (records?.every((lag) => lag !== undefined))
      lags.set(
        group,
        records.reduce((sum, lag) => sum + lag, 0n),
      );
  });
  return lags;
}

function memberRows({ members }: GroupInfo): Row[] {
  return members.map(({ member, instance, clientId, clientHost, held, target }) => ({
    member,
    instance,
    client: clientId,
    host: clientHost,
    held: held.join(' '),
    target: target.join(' '),
  }));
}

function lagRows({ partitions }: GroupInfo): Row[] {
  return partitions.map((info) => ({
    topic: info.topic,
    partition: info.partition,
    committed: info.committed,
    watermark: info.highWatermark,
    lag: info.lagRecords,
    lagBytes: info.lagBytes,
    lagMs: info.lagMs === undefined ? undefined : Math.round(info.lagMs),
    member: info.member,
  }));
}

function parseResetPosition(context: CommandContext): ReadStart {
  const text = context.option('to');
  if (text === undefined)
    throw new UsageError('--to is required: specify the position to reset the group to');
  if (text === 'earliest' || text === 'latest') return text;
  if (/^\d{1,16}$/.test(text)) return { offset: BigInt(text) };
  const [kind, rest] = [text.slice(0, text.indexOf(':')), text.slice(text.indexOf(':') + 1)];
  if (kind === 'last' && /^\d{1,16}$/.test(rest)) return { last: Number(rest) };
  const timestamp = /^\d{1,15}$/.test(rest) ? Number(rest) : parseTimestamp(rest);
  if (kind === 'time' && timestamp !== undefined) return { timestamp };
  throw new UsageError(
    `--to ${JSON.stringify(text)}: expected earliest, latest, an offset, last:COUNT or time:WHEN`,
  );
}
