/** `highwater consume`: streams the records of a topic to standard output. */
import type { Client } from '../../../client/client.ts';
import type { ConsumerEvent } from '../../../client/consumer/consumer-options.ts';
import {
  isolations,
  type ReaderOptions,
  type ReadStart,
} from '../../../client/reader/reader-options.ts';
import type { ReadRecord } from '../../../client/records/read-record.ts';
import { raceAbort } from '../../../client/waiting.ts';
import {
  choiceOption,
  integerOption,
  parseInteger,
  positionGrammar,
  positionOption,
} from '../../lib/command-line/arguments.ts';
import {
  type Command,
  type CommandContext,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { reportFencedReplica, reportLeaderless } from '../../lib/command-line/progress.ts';
import { formatRecordJson } from '../record-json.ts';

const formats = ['value', 'key-value', 'json'] as const;
const levels = ['any', 'session', 'leader', 'linearizable'] as const;

export const consumeCommand: Command = {
  positionals: ['<topic>'],
  options: [
    {
      name: 'format',
      value: 'FORMAT',
      description: 'Output per line: value, key-value (tab-separated) or json (same as --json).',
      default: 'value',
    },
    {
      name: 'from',
      value: 'POSITION',
      description: `Start at ${positionGrammar}.`,
      default: 'earliest',
    },
    {
      name: 'to',
      value: 'POSITION',
      description: 'Stop before this position. Takes the same forms as --from.',
    },
    { name: 'max', short: 'n', value: 'COUNT', description: 'Stop after this many records.' },
    {
      name: 'follow',
      short: 'f',
      description: 'Keep waiting for new records at the end of the log.',
    },
    {
      name: 'group',
      short: 'g',
      value: 'GROUP',
      description:
        'Join this group, resume from its offsets and commit what is printed. Implies --follow.',
    },
    { name: 'partition', short: 'p', value: 'NUMBER', description: 'Read only this partition.' },
    {
      name: 'read-from',
      value: 'REPLICA',
      description: 'Replica to read from: leader, nearest or a node ID.',
      default: 'leader',
    },
    { name: 'rack', value: 'RACK', description: 'Rack of this client, for --read-from nearest.' },
    {
      name: 'level',
      value: 'LEVEL',
      description: `Read consistency level: ${levels.join(', ')}.`,
      default: 'session',
    },
    {
      name: 'isolation',
      value: 'LEVEL',
      description: 'committed, or uncommitted to include open and aborted transactions.',
      default: 'committed',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater consume orders',
    'highwater consume orders --from -10 --follow',
    'highwater consume orders --from -1h --to -30m',
    'highwater consume orders --group billing -n 10',
    'highwater consume orders --from 2026-01-31T12:00:00Z --max 100 --json',
  ],
  run: (context) =>
    withClient(context, async (client) => {
      const group = context.option('group');
      await (group === undefined
        ? printRange(client, context)
        : printAsMember(client, context, group));
      return exitCodes.ok;
    }),
};

/** Prints records until `--max` is reached. */
class RecordOutput {
  readonly #context: CommandContext;
  readonly #print: Printer;
  #remaining: number;

  constructor(context: CommandContext) {
    const format = choiceOption(context, 'format', formats) ?? 'value';
    this.#context = context;
    this.#print = createPrinter(context.output.isJson ? 'json' : format);
    this.#remaining = integerOption(context, 'max', 0) ?? Number.POSITIVE_INFINITY;
  }

  isDone(): boolean {
    return this.#remaining === 0;
  }

  /** Returns the last record that was printed. */
  async write(records: Iterable<ReadRecord>): Promise<ReadRecord | undefined> {
    const lines: (string | Buffer)[] = [];
    let last: ReadRecord | undefined;
    for (last of records) {
      this.#print(last, lines);
      if (--this.#remaining === 0) break;
    }
    await raceAbort(this.#context.output.write(concat(lines)), this.#context.signal);
    return last;
  }
}

async function printRange(client: Client, context: CommandContext): Promise<void> {
  const output = new RecordOutput(context);
  const to = positionOption(context, 'to');
  const untilMs = typeof to === 'object' && 'timestamp' in to ? to.timestamp : undefined;
  if (untilMs !== undefined && context.has('follow'))
    throw new UsageError('--follow cannot be combined with a time in --to');
  // With --max 0, still open the reader so that an unknown topic or partition is reported.
  const options = { ...readerOptions(context), ...readerEnd(output.isDone() ? 'earliest' : to) };
  const reader = client.reader(options);
  using _leaderless = reportLeaderless(context, options.topic, reader);
  using _fenced = reportFencedReplica(context, options, client);
  for await (const batch of reader.batches()) {
    await output.write(
      untilMs === undefined ? batch : [...batch].filter(({ timestamp }) => timestamp < untilMs),
    );
    if (output.isDone()) return;
  }
}

/** Timestamps need not increase with offsets, so an end time filters the rest of the log. */
function readerEnd(to: ReadStart | undefined): Pick<ReaderOptions, 'to'> {
  if (to === 'earliest') return { to: { offset: 0n } };
  return to === undefined || (to !== 'latest' && 'timestamp' in to) ? {} : { to };
}

async function printAsMember(
  client: Client,
  context: CommandContext,
  group: string,
): Promise<void> {
  const output = new RecordOutput(context);
  const {
    topic,
    from,
    readFrom = 'leader',
    rack = '',
    isolation = 'committed',
  } = readerOptions(context);
  const conflicting = ['to', 'partition', 'level'].find((name) => context.has(name));
  if (conflicting !== undefined)
    throw new UsageError(`--group cannot be combined with --${conflicting}`);
  if (typeof from !== 'string')
    throw new UsageError(
      `--from "${context.option('from')}": expected earliest or latest with --group. Use "highwater group reset" to move the group.`,
    );
  if (typeof readFrom === 'number')
    throw new UsageError(`--read-from "${readFrom}": expected leader or nearest with --group`);
  const { signal } = context;
  // A consumer would wait for a misspelt topic to be created.
  await client.admin.describeTopic(topic, { signal });
  if (output.isDone()) return;
  const onEvent = (event: ConsumerEvent): void => {
    if (event.kind === 'commit-failed')
      context.output.note(
        `commit failed, so some records will be read again: ${event.error.message} [${event.error.code}]`,
      );
  };
  await using consumer = client.consumer({
    group,
    topics: [topic],
    from,
    readFrom,
    rack,
    isolation,
    autoCommit: true,
    signal,
    onEvent,
  });
  if (context.isInteractive === true)
    context.output.note(`Consuming "${topic}" in group "${group}". Press Ctrl-C to stop.`);
  for await (const batch of consumer.batches()) {
    const last = await output.write(batch);
    if (!output.isDone()) continue;
    // Automatic commits cover only whole batches.
    await consumer.commit(last);
    return;
  }
}

function readerOptions(context: CommandContext): ReaderOptions {
  const [topic = ''] = context.positionals;
  const partition = integerOption(context, 'partition', 0);
  const rack = context.option('rack');
  const level = choiceOption(context, 'level', levels);
  return {
    topic,
    from: positionOption(context, 'from') ?? 'earliest',
    follow: context.has('follow'),
    isolation: choiceOption(context, 'isolation', isolations) ?? 'committed',
    readFrom: parseReadFrom(context.option('read-from') ?? 'leader'),
    signal: context.signal,
    ...(partition === undefined ? {} : { partition }),
    ...(rack === undefined ? {} : { rack }),
    ...(level === undefined ? {} : { level }),
  };
}

function parseReadFrom(text: string): 'leader' | 'nearest' | number {
  return text === 'leader' || text === 'nearest' ? text : parseInteger(text, '--read-from', 1);
}

type Printer = (record: ReadRecord, lines: (string | Buffer)[]) => void;

/** Except in JSON, keys and values are written as raw bytes. */
function createPrinter(format: (typeof formats)[number]): Printer {
  switch (format) {
    case 'json':
      return (record, lines) => lines.push(formatRecordJson(record), '\n');
    case 'key-value':
      return (record, lines) => lines.push(record.key ?? '', '\t', record.value ?? '', '\n');
    case 'value':
      return (record, lines) => lines.push(record.value ?? '', '\n');
  }
}

function concat(parts: readonly (string | Buffer)[]): Buffer | string {
  if (parts.every((part) => typeof part === 'string')) return parts.join('');
  return Buffer.concat(parts.map((part) => (typeof part === 'string' ? Buffer.from(part) : part)));
}
