/** `highwater consume`: streams the records of a topic to standard output. */
import type { Client } from '../../client.ts';
import type { ReadRecord } from '../../reader/read-record.ts';
import type { ReaderOptions, ReadStart } from '../../reader/reader-options.ts';
import { raceAbort } from '../../waiting.ts';
import { choiceOption, integerOption, parseInteger, parseTimestamp } from '../arguments.ts';
import { type Command, type CommandContext, exitCodes, UsageError } from '../command.ts';
import { clusterOptions, withClient } from '../connection.ts';
import { reportFencedReplica, reportLeaderless } from '../progress.ts';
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
      description:
        'Start position: earliest, latest, an offset, -N (last N records per partition) or an ISO 8601 time. A bare date is UTC; a time without a zone is local.',
      default: 'earliest',
    },
    { name: 'to', value: 'OFFSET', description: 'Stop before this offset.' },
    { name: 'max', value: 'COUNT', description: 'Stop after this many records.' },
    { name: 'follow', description: 'Keep waiting for new records at the end of the log.' },
    { name: 'partition', value: 'NUMBER', description: 'Read only this partition.' },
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
    ...clusterOptions,
  ],
  examples: [
    'highwater consume orders',
    'highwater consume orders --from -10 --follow',
    'highwater consume orders --from 2026-01-31T12:00:00Z --max 100 --json',
  ],
  run: (context) =>
    withClient(context, async (client) => {
      await printRecords(client, context);
      return exitCodes.ok;
    }),
};

async function printRecords(client: Client, context: CommandContext): Promise<void> {
  const max = integerOption(context, 'max', 0) ?? Number.POSITIVE_INFINITY;
  const format = choiceOption(context, 'format', formats) ?? 'value';
  const print = createPrinter(context.output.isJson ? 'json' : format);
  let count = 0;
  // With --max 0, still open the reader so that an unknown topic or partition is reported.
  const end = max === 0 ? { to: { offset: 0n } } : {};
  const options = { ...readerOptions(context), ...end };
  const reader = client.reader(options);
  using _leaderless = reportLeaderless(context, options.topic, reader);
  using _fenced = reportFencedReplica(context, options, client);
  for await (const batch of reader.batches()) {
    const lines: (string | Buffer)[] = [];
    for (const record of batch) {
      print(record, lines);
      if (++count >= max) break;
    }
    await raceAbort(context.output.write(concat(lines)), context.signal);
    if (count >= max) return;
  }
}

function readerOptions(context: CommandContext): ReaderOptions {
  const [topic = ''] = context.positionals;
  const partition = integerOption(context, 'partition', 0);
  const to = integerOption(context, 'to', 0);
  const rack = context.option('rack');
  const level = choiceOption(context, 'level', levels);
  return {
    topic,
    from: parseStart(context.option('from') ?? 'earliest'),
    follow: context.has('follow'),
    readFrom: parseReadFrom(context.option('read-from') ?? 'leader'),
    signal: context.signal,
    ...(partition === undefined ? {} : { partition }),
    ...(to === undefined ? {} : { to: { offset: BigInt(to) } }),
    ...(rack === undefined ? {} : { rack }),
    ...(level === undefined ? {} : { level }),
  };
}

function parseStart(text: string): ReadStart {
  if (text === 'earliest' || text === 'latest') return text;
  if (/^\d{1,16}$/.test(text)) return { offset: BigInt(text) };
  if (/^-\d{1,16}$/.test(text)) return { last: Number(text.slice(1)) };
  const timestamp = parseTimestamp(text);
  if (timestamp !== undefined) return { timestamp };
  throw new UsageError(
    `--from ${JSON.stringify(text)}: expected earliest, latest, an offset, -N or a time such as 2026-01-31T12:00:00Z`,
  );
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
