/** `highwater queue jobs|cancel|retry`. */

import { formatJobId } from '../../../client/admin/queues/job-id.ts';
import { type JobInfo, jobStates } from '../../../client/admin/queues/job-list.ts';
import { choiceOption, integerOption } from '../../lib/command-line/arguments.ts';
import { type Command, exitCodes } from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import type { Row } from '../../lib/command-line/output.ts';

const stateColumns = {
  waiting: ['addedAt'],
  running: ['worker', 'prefetched'],
  delayed: ['dueAt'],
  dead: ['diedAt', 'origin', 'error'],
} as const;
const maxCellLength = 60;
/** Ends the search for a few delayed jobs in a huge backlog, which can be continued with `--from`. */
const maxPages = 200;

export const queueJobsCommand: Command = {
  positionals: ['<queue>'],
  options: [
    {
      name: 'state',
      value: 'STATE',
      description: 'waiting, running, delayed or dead (default running).',
    },
    {
      name: 'limit',
      value: 'COUNT',
      description: 'List at most this many jobs, up to 1000 (default 100).',
    },
    { name: 'from', value: 'JOB', description: 'Start at this job ID, to get the next page.' },
    ...clusterOptions,
  ],
  examples: [
    'highwater queue jobs mail --state waiting --limit 10',
    'highwater queue jobs mail --state delayed',
    'highwater queue jobs mail --state dead --json | jq -r .stack',
  ],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const {
        positionals: [queue = ''],
        signal,
        output,
      } = context;
      const state = choiceOption(context, 'state', jobStates) ?? 'running';
      const limit = integerOption(context, 'limit', 1) ?? 100;
      const rows: Row[] = [];
      let from = context.option('from');
      let pages = 0;
      do {
        const page = await admin.listJobs(
          queue,
          { state, from, limit: limit - rows.length },
          { signal },
        );
        rows.push(...page.jobs.map((job) => toRow(job, output.isJson)));
        from = page.next;
      } while (from !== undefined && rows.length < limit && ++pages < maxPages);
      output.rows(['id', 'attempts', ...stateColumns[state], 'key', 'value'], rows);
      if (from !== undefined) output.note(`For the next page, add --from ${from}`);
      return exitCodes.ok;
    }),
};

export const queueCancelCommand: Command = {
  positionals: ['<queue>', '<job>'],
  options: clusterOptions,
  examples: ['highwater queue cancel mail emails/0@42'],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const [queue = '', job = ''] = context.positionals;
      await admin.cancelJob(queue, job, { signal: context.signal });
      context.output.result(`Cancelled job ${job} of queue "${queue}".`, {
        queue,
        job,
        cancelled: true,
      });
      return exitCodes.ok;
    }),
};

export const queueRetryCommand: Command = {
  positionals: ['<queue>', '<job>'],
  options: clusterOptions,
  examples: [
    'highwater queue retry mail emails/0@42',
    'highwater queue retry mail emails.failed/0@7',
  ],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const [queue = '', job = ''] = context.positionals;
      const id = formatJobId(await admin.retryJob(queue, job, { signal: context.signal }));
      context.output.result(
        `Job ${job} of queue "${queue}" is ready${id === job ? '' : ` as ${id}`}.`,
        { queue, job, id },
      );
      return exitCodes.ok;
    }),
};

function toRow(job: JobInfo, isJson: boolean): Row {
  const row = { ...job, key: job.key?.toString(), value: job.value?.toString() };
  if (isJson) return row;
  return {
    ...row,
    ...Object.fromEntries(
      (['key', 'value', 'worker', 'origin', 'error'] as const).map((name) => [
        name,
        toCell(row[name]),
      ]),
    ),
    prefetched: job.isPrefetched ? 'yes' : 'no',
    addedAt: formatTime(job.addedAt),
    dueAt: formatTime(job.dueAt),
    diedAt: formatTime(job.diedAt),
  };
}

/** Shortens a text from another client, and removes control characters, which a terminal would obey. */
export function toCell(text = ''): string {
  const shown = text.length > maxCellLength ? `${text.slice(0, maxCellLength)}…` : text;
  return shown.replaceAll(/\p{Cc}/gu, ' ');
}

/** A time beyond the range of `Date` stays a number. */
export function formatTime(ms: number | undefined): string | undefined {
  return ms === undefined ? undefined : new Date(ms).toJSON() || String(ms);
}
