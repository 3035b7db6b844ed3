/** `highwater queue create|alter|list|describe|pause|resume|reset|redrive|delete`. */

import type { QueueInfo } from '../../../client/admin/queues/queue-admin.ts';
import { type QueueConfig, toSettingChanges } from '../../../client/admin/queues/queue-config.ts';
import { ignoreUnavailable } from '../../../client/admin/statistics.ts';
import { queueSettings } from '../../../proto/model/settings/queue-settings.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import {
  choiceOption,
  durationOption,
  integerOption,
  parseInteger,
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
import { plural, type Row } from '../../lib/command-line/output.ts';
import {
  configOption,
  parseSettingChanges,
  resetSettingOption,
} from '../../lib/command-line/settings.ts';
import { confirmDeletion, yesOption } from '../../lib/command-line/stdin.ts';
import { toBaseUnit } from '../../lib/command-line/units.ts';
import { parseReset, resetOptions } from './group.ts';

/** How long `queue list` spends on counting jobs. */
const countTimeoutMs = 10_000;
const countColumns = ['ready', 'inFlight', 'delayed', 'dead', 'oldestAgeMs'] as const;

const settingOptions: readonly CommandOption[] = [
  {
    name: 'topic',
    value: 'TOPIC',
    description: 'Topic whose records are the jobs. Repeatable.',
    repeated: true,
  },
  {
    name: 'attempts',
    value: 'COUNT',
    description: 'Deliveries before a job is dead (initially 5).',
  },
  {
    name: 'dead-letter',
    value: 'TOPIC',
    description: 'Existing topic that gets a copy of each dead job.',
  },
  {
    name: 'order',
    value: 'ORDER',
    description: 'none, or key to run the jobs of each key one at a time (initially none).',
  },
  {
    name: 'backoff',
    value: 'DURATION',
    description: 'Wait before the first retry, which then doubles (initially 1s).',
  },
  {
    name: 'max-backoff',
    value: 'DURATION',
    description: 'Longest wait before a retry (initially 1m).',
  },
  {
    name: 'lock',
    value: 'DURATION',
    description: 'How long the jobs of a crashed worker stay locked (initially 30s).',
  },
  {
    name: 'rate',
    value: 'RATE',
    description: 'Most deliveries to all workers, such as 50/s, 100/15m or none (initially none).',
  },
  {
    name: 'from',
    value: 'POSITION',
    description: 'Where to start in a new partition: earliest or latest (initially earliest).',
  },
  configOption('Any other queue setting.'),
];

export const queueCreateCommand: Command = {
  positionals: ['<queue>'],
  options: [
    ...settingOptions,
    { name: 'if-not-exists', description: 'Succeed without changes if the queue exists.' },
    ...clusterOptions,
  ],
  examples: [
    'highwater queue create mail --topic emails',
    'highwater queue create mail --topic emails --order key --dead-letter emails.failed',
  ],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const [name = ''] = context.positionals;
      const { topics, ...config } = parseConfig(context);
      if (topics === undefined)
        throw new UsageError('--topic is required: name the topic that holds the jobs');
      const ifNotExists = context.has('if-not-exists');
      await admin.createQueue({ ...config, name, topics, ifNotExists }, { signal: context.signal });
      context.output.result(
        ifNotExists ? `Queue "${name}" is ready.` : `Created queue "${name}".`,
        {
          queue: name,
        },
      );
      return exitCodes.ok;
    }),
};

export const queueAlterCommand: Command = {
  positionals: ['<queue>'],
  options: [...settingOptions, resetSettingOption, ...clusterOptions],
  examples: ['highwater queue alter mail --attempts 10 --max-backoff 1h'],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const [queue = ''] = context.positionals;
      const config = parseConfig(context);
      const { set, reset } = toSettingChanges(config);
      const changed = [...set.keys(), ...reset];
      if (changed.length === 0)
        throw new UsageError('nothing to change: give a setting such as --attempts');
      await admin.alterQueue(queue, config, { signal: context.signal });
      context.output.result(`Changed ${changed.join(', ')} of queue "${queue}".`, {
        queue,
        changed,
      });
      return exitCodes.ok;
    }),
};

export const queuePauseCommand: Command = {
  positionals: ['<queue>'],
  options: clusterOptions,
  examples: ['highwater queue pause mail'],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const [queue = ''] = context.positionals;
      await admin.pauseQueue(queue, { signal: context.signal });
      context.output.result(`Paused queue "${queue}". Running jobs continue.`, {
        queue,
        paused: true,
      });
      return exitCodes.ok;
    }),
};

export const queueResumeCommand: Command = {
  positionals: ['<queue>'],
  options: clusterOptions,
  examples: ['highwater queue resume mail'],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const [queue = ''] = context.positionals;
      await admin.resumeQueue(queue, { signal: context.signal });
      context.output.result(`Resumed queue "${queue}".`, { queue, paused: false });
      return exitCodes.ok;
    }),
};

export const queueListCommand: Command = {
  options: clusterOptions,
  examples: ['highwater queue list', 'highwater queue list --json | jq .ready'],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const { signal, output } = context;
      const clock = commandClock(context);
      const names = (await admin.listQueues({ signal })).map(({ name }) => name);
      const rows = new Map<string, Row>(names.map((queue) => [queue, { queue }]));
      const deadlineMs = clock.now() + countTimeoutMs;
      await forEachConcurrent(names, 16, async (name) => {
        const timeoutMs = Math.floor(deadlineMs - clock.now());
        if (timeoutMs <= 0) return;
        const info = await admin
          .describeQueue(name, { signal, timeoutMs })
          .catch(ignoreUnavailable);
        if (info !== undefined) rows.set(name, summaryRow(info));
      });
      output.rows(['queue', 'topics', 'workers', ...countColumns, 'paused'], [...rows.values()]);
      return exitCodes.ok;
    }),
};

export const queueDescribeCommand: Command = {
  positionals: ['<queue>'],
  options: [
    { name: 'workers', description: 'Show workers instead of partitions.' },
    { name: 'settings', description: 'Show settings instead of partitions.' },
    ...clusterOptions,
  ],
  examples: ['highwater queue describe mail', 'highwater queue describe mail --workers'],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const {
        positionals: [name = ''],
        signal,
        output,
      } = context;
      const { settings, workers, partitions, deadLetterOwner, deadLetterBlockedReason } =
        await admin.describeQueue(name, { signal });
      output.print(
        `Queue "${name}" ${settings.paused ? 'is paused and ' : ''}has ${plural(workers.length, 'worker')}.`,
      );
      if (deadLetterBlockedReason !== undefined)
        output.print(`Dead letters are blocked: ${deadLetterBlockedReason}.`);
      if (context.has('settings')) {
        const { retry, from, rate, ...rest } = settings;
        output.value({
          ...rest,
          deadLetterOwner,
          rate: rate && `${rate.limit}/${rate.intervalMs}ms`,
          backoffMs: retry.initialDelayMs,
          maxBackoffMs: retry.maxDelayMs,
          from: typeof from === 'string' ? from : `-${from.agoMs}ms`,
        });
      }
      if (context.has('workers'))
        output.rows(
          ['memberId', 'clientId', 'clientHost', 'assigned'],
          workers.map(({ memberId, clientId, clientHost, assigned }) => ({
            memberId,
            clientId,
            clientHost,
            assigned,
          })),
        );
      else if (!context.has('settings'))
        output.rows(
          ['topic', 'partition', 'startOffset', ...countColumns],
          partitions.map((info) => ({ ...info })),
        );
      return exitCodes.ok;
    }),
};

export const queueResetCommand: Command = {
  positionals: ['<queue>', '<topic>'],
  options: resetOptions,
  examples: [
    'highwater queue reset mail emails --to -1h --dry-run',
    'highwater queue reset mail emails --to latest',
  ],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const [queue = '', topic = ''] = context.positionals;
      const steps = await admin.resetQueue(queue, parseReset(context, topic), {
        signal: context.signal,
      });
      context.output.rows(
        ['topic', 'partition', 'from', 'to'],
        steps.map((step) => ({ ...step })),
      );
      if (context.has('dry-run')) context.output.print('Nothing was changed: this was a dry run.');
      return exitCodes.ok;
    }),
};

export const queueRedriveCommand: Command = {
  positionals: ['<queue>'],
  options: [
    {
      name: 'limit',
      value: 'COUNT',
      description: 'Send back at most this many dead letters (default all).',
    },
    { name: 'dry-run', description: 'Count the dead letters without sending them.' },
    ...clusterOptions,
  ],
  examples: ['highwater queue redrive mail --dry-run', 'highwater queue redrive mail --limit 10'],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const [queue = ''] = context.positionals;
      const dryRun = context.has('dry-run');
      const limit = integerOption(context, 'limit', 1);
      const { redriven, skipped } = await admin.redriveQueue(
        queue,
        { limit, dryRun },
        { signal: context.signal },
      );
      const others =
        skipped === 0
          ? ''
          : `, skipping ${plural(skipped, 'foreign, duplicate or incomplete record')}`;
      context.output.result(
        `${dryRun ? 'Would send' : 'Sent'} ${plural(redriven, 'dead letter')} back to queue "${queue}"${others}.`,
        { queue, redriven, skipped, dryRun },
      );
      return exitCodes.ok;
    }),
};

export const queueDeleteCommand: Command = {
  positionals: ['<queue>'],
  options: [yesOption, ...clusterOptions],
  examples: ['highwater queue delete mail'],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const [queue = ''] = context.positionals;
      if (!(await confirmDeletion(context, `queue "${queue}" and its record of finished jobs`)))
        return exitCodes.failed;
      await admin.deleteQueue(queue, { signal: context.signal });
      context.output.result(`Deleted queue "${queue}". Its topics remain.`, {
        queue,
        deleted: true,
      });
      return exitCodes.ok;
    }),
};

function parseConfig(context: CommandContext): QueueConfig {
  return {
    topics: context.has('topic') ? context.options('topic') : undefined,
    attempts: integerOption(context, 'attempts', 1),
    deadLetter: context.option('dead-letter'),
    order: choiceOption(context, 'order', ['none', 'key']),
    retry: {
      initialDelayMs: durationOption(context, 'backoff'),
      maxDelayMs: durationOption(context, 'max-backoff'),
    },
    lockMs: durationOption(context, 'lock'),
    from: choiceOption(context, 'from', ['earliest', 'latest']),
    rate: parseRate(context.option('rate')),
    config: parseSettingChanges(context, queueSettings),
  };
}

function parseRate(text: string | undefined): QueueConfig['rate'] {
  if (text === undefined) return undefined;
  if (text === 'none') return null;
  const [, limit, count, unit] = /^(\d+)\/(\d*)([a-z]+)$/.exec(text) ?? [];
  if (limit === undefined)
    throw new UsageError(
      `--rate ${JSON.stringify(text)}: expected a count per duration, such as 50/s or 100/15m, or none`,
    );
  return {
    limit: parseInteger(limit, '--rate', 1),
    intervalMs: Number(toBaseUnit(`${count || 1}${unit}`, 'ms', '--rate')),
  };
}

function summaryRow(info: QueueInfo) {
  return {
    queue: info.name,
    topics: [...new Set(info.partitions.map(({ topic }) => topic))],
    workers: info.workers.length,
    paused: info.settings.paused,
    ...Object.fromEntries(countColumns.map((column) => [column, info[column]])),
  };
}
