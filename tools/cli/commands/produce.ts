/** `highwater produce`: writes each line of standard input to a topic. */

import { isUtf8 } from 'node:buffer';
import type { BulkWriter } from '../../../client/producer/bulk-writer.ts';
import type { Producer } from '../../../client/producer/producer.ts';
import type { ProducerRecord } from '../../../client/records/producer-record.ts';
import { raceAbort, untilAborted } from '../../../client/waiting.ts';
import { acksLevels } from '../../../proto/model/acks.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { compressionNames } from '../../../proto/records/compression-id.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import {
  choiceOption,
  durationOption,
  integerOption,
  parsePairs,
} from '../../lib/command-line/arguments.ts';
import {
  type Command,
  type CommandContext,
  commandClock,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { plural } from '../../lib/command-line/output.ts';
import { createRetryReporter, interruptGraceMs } from '../../lib/command-line/progress.ts';
import { readStdin, splitLines } from '../../lib/command-line/stdin.ts';
import { parseRecordJson } from '../record-json.ts';

const formats = ['lines', 'ndjson'] as const;
const progressMs = 1_000;

export const produceCommand: Command = {
  positionals: ['<topic>'],
  options: [
    {
      name: 'format',
      value: 'FORMAT',
      description:
        'Input format: lines (each line is a value) or ndjson (each line is {"key","value","headers","partition"}).',
      default: 'lines',
    },
    { name: 'key', short: 'k', value: 'KEY', description: 'Key for records that have none.' },
    {
      name: 'key-separator',
      value: 'TEXT',
      description:
        'Split each line into key and value at this text. Lines without it are rejected unless --key is set.',
    },
    {
      name: 'headers',
      short: 'H',
      value: 'NAME=VALUE',
      description: 'Header for records that have no headers of their own. Repeatable.',
      repeated: true,
    },
    {
      name: 'partition',
      short: 'p',
      value: 'NUMBER',
      description: 'Write all records to this partition, overriding the input.',
    },
    {
      name: 'delay',
      value: 'DURATION',
      description: 'Have queues deliver each record only after this time, such as 10m.',
    },
    {
      name: 'acks',
      value: 'LEVEL',
      description: `Acknowledgement level: ${acksLevels.join(', ')}.`,
      default: 'all',
    },
    {
      name: 'compression',
      short: 'z',
      value: 'CODEC',
      description: `Compression codec: ${compressionNames.join(', ')}.`,
      default: 'none',
    },
    ...clusterOptions,
  ],
  examples: [
    'echo hello | highwater produce orders',
    'highwater produce orders --key-separator : < pairs.txt',
    'highwater consume orders --json | highwater produce copy --format ndjson',
  ],
  run: (context) =>
    withClient(context, async (client) => {
      const acks = choiceOption(context, 'acks', acksLevels) ?? 'all';
      const compression = choiceOption(context, 'compression', compressionNames) ?? 'none';
      const producer = client.producer({
        acks,
        compression,
        onRetry: createRetryReporter(context),
      });
      const writer = producer.writer();
      const firstLines = new Map<number, number>();
      const writeAndFlush = async (): Promise<void> => {
        await writeAll(context, writer, firstLines);
        await awaitSends(producer, context.signal);
        if (!context.signal.aborted) await writer.flush();
      };
      await writeAndFlush().catch(async (caught: unknown) => {
        await awaitSends(producer, context.signal);
        // After an interrupt, fall through to the normal summary.
        if (context.signal.aborted) return;
        // A count would only distract from a mistyped topic name.
        const isUnknownTopic = caught instanceof HighwaterError && caught.code === 'UNKNOWN_TOPIC';
        if (!isUnknownTopic || writer.writtenCount > 0)
          context.output.note(describePartialWrite(writer));
        throw addLineNumber(caught, firstLines);
      });
      const [topic = ''] = context.positionals;
      const { writtenCount, failedCount } = writer;
      if (context.signal.aborted && failedCount > 0) {
        context.output.note(
          `${plural(writtenCount, 'record')} written to ${topic}; ${plural(failedCount, 'was', 'were')} not acknowledged and may or may not have been written`,
        );
        return exitCodes.interrupted;
      }
      const { written, fallbacks } = await writer.flush();
      // Empty input never looks up the topic, but a mistyped name should still fail.
      if (written === 0) await client.admin.describeTopic(topic, { signal: context.signal });
      const outcome = acks === 'none' ? `sent to ${topic}, unacknowledged` : `written to ${topic}`;
      if (context.output.isJson) context.output.value({ topic, written, degraded: fallbacks });
      else context.output.note(`${plural(written, 'record')} ${outcome}${fallbackNote(fallbacks)}`);
      return context.signal.aborted ? exitCodes.interrupted : exitCodes.ok;
    }),
};

/** Points out semi-sync writes that fell back to a leader-only acknowledgement. */
function fallbackNote(count: number): string {
  return count === 0 ? '' : `, ${count} of them acknowledged by the leader alone`;
}

/** Helps the user resume after a failure. Lines after a failed record may have been written. */
function describePartialWrite({ writtenCount, failedCount }: BulkWriter): string {
  const written = `${plural(writtenCount, 'record was', 'records were')} written`;
  return failedCount === 0
    ? `${written} before this error:`
    : `${written}${writtenCount > 0 ? ' (not necessarily the first ones)' : ''} and ${plural(failedCount, 'was', 'were')} not acknowledged:`;
}

/**
 * Waits for all sends to complete. After an interrupt, fails those that outlast the grace period.
 */
async function awaitSends(producer: Producer, signal: AbortSignal): Promise<void> {
  await untilAborted(producer.flush(), signal);
  if (signal.aborted) await producer.close({ timeoutMs: interruptGraceMs });
}

/** Writes all input. Fills `firstLines` with the first line number that names each partition. */
async function writeAll(
  context: CommandContext,
  writer: BulkWriter,
  firstLines: Map<number, number>,
): Promise<void> {
  const toRecord = createLineParser(context);
  const delayMs = durationOption(context, 'delay');
  const delayed = (record: ProducerRecord): ProducerRecord =>
    delayMs === undefined
      ? record
      : { ...record, deliverAt: commandClock(context).wall() + delayMs };
  let lineNumber = 0;
  const skipsBlank = context.option('format') === 'ndjson';
  let reportedAtMs = performance.now();
  if (context.stdin === undefined && process.stdin.isTTY)
    context.output.note('Enter one record per line. Press Ctrl-D to finish.');
  for await (const lines of linesUntilFailure(context, writer)) {
    for (const line of lines) {
      lineNumber++;
      if (skipsBlank && isBlank(line)) continue;
      const record = delayed(toRecord(line, lineNumber));
      if (record.partition !== undefined && !firstLines.has(record.partition))
        firstLines.set(record.partition, lineNumber);
      const backpressure = writeLine(writer, record, lineNumber);
      if (backpressure !== undefined) await raceAbort(backpressure, context.signal);
    }
    if (context.signal.aborted) return;
    if (performance.now() - reportedAtMs < progressMs) continue;
    reportedAtMs = performance.now();
    if (!context.output.isJson)
      context.output.note(`${plural(writer.writtenCount, 'record')} written`);
  }
}

/**
 * Yields input lines until a send fails. The writer only throws on the next write, which may be
 * hours away behind `tail -f`, so failures are polled for.
 */
async function* linesUntilFailure(
  context: CommandContext,
  writer: BulkWriter,
): AsyncGenerator<Buffer[]> {
  const stop = new AbortController();
  const signal = AbortSignal.any([context.signal, stop.signal]);
  const watchForFailure = async (): Promise<void> => {
    while (writer.failedCount === 0) await sleep(commandClock(context), progressMs, signal);
    stop.abort();
  };
  watchForFailure().catch(() => undefined);
  try {
    yield* splitLines(readStdin({ ...context, signal }));
  } catch (caught) {
    // The caller's `flush` throws the send failure.
    if (!stop.signal.aborted) throw caught;
  } finally {
    stop.abort();
  }
}

/** Whitespace counts as blank, including the carriage return of a CRLF file. */
function isBlank(line: Buffer): boolean {
  return !line.some((byte) => byte > 0x20);
}

/** Writes a record, adding the line number to validation errors. */
function writeLine(
  writer: BulkWriter,
  record: ProducerRecord,
  lineNumber: number,
): Promise<void> | undefined {
  try {
    return writer.write(record);
  } catch (caught) {
    const { code, message, outcome, details } = HighwaterError.from(caught);
    // An error with a `failed` count is about earlier lines.
    if (details['failed'] !== undefined) throw caught;
    throw new HighwaterError(code, `line ${lineNumber}: ${message}`, {
      cause: caught,
      outcome,
      details,
    });
  }
}

/**
 * Adds the line number to UNKNOWN_PARTITION, which is detected only after later lines were read.
 */
function addLineNumber(caught: unknown, firstLines: ReadonlyMap<number, number>): unknown {
  const { code, message, outcome, details } = HighwaterError.from(caught);
  const line = firstLines.get(Number(details['partition']));
  if (code !== 'UNKNOWN_PARTITION' || line === undefined) return caught;
  return new HighwaterError(code, `line ${line}: ${message}`, { cause: caught, outcome, details });
}

function createLineParser(
  context: CommandContext,
): (line: Buffer, lineNumber: number) => ProducerRecord {
  const [topic = ''] = context.positionals;
  const format = choiceOption(context, 'format', formats) ?? 'lines';
  const separator = context.option('key-separator');
  const headers = parsePairs(context.options('headers'), '--headers');
  const partition = integerOption(context, 'partition', 0);
  const key = context.option('key');
  const defaults = {
    topic,
    ...(key === undefined ? {} : { key }),
    ...(headers.length === 0 ? {} : { headers }),
    ...(partition === undefined ? {} : { partition }),
  };
  if (separator === '') throw new UsageError('--key-separator must not be empty');
  if (format === 'ndjson' && separator !== undefined)
    throw new UsageError(
      '--key-separator cannot be used with --format ndjson; set the key in each line, as in {"key":"k","value":"v"}',
    );
  if (format === 'ndjson') {
    return (line, lineNumber) => {
      // Decoding would silently replace invalid bytes with U+FFFD.
      if (!isUtf8(line))
        throw new UsageError(
          `line ${lineNumber}: invalid UTF-8; use value64 and key64 for binary data`,
        );
      const record = parseRecordJson(line.toString(), topic, lineNumber);
      const override = partition === undefined ? {} : { partition };
      return { ...defaults, ...record, ...override, key: record.key ?? key };
    };
  }
  if (separator === undefined) return (line) => ({ ...defaults, value: line });
  return (line, lineNumber) => {
    const separatorIndex = line.indexOf(separator);
    if (separatorIndex < 0 && key === undefined)
      throw new UsageError(
        `line ${lineNumber}: expected ${JSON.stringify(`KEY${separator}VALUE`)}, but found no ${JSON.stringify(separator)}. Use --key to set a default key.`,
      );
    if (separatorIndex < 0) return { ...defaults, value: line };
    const value = line.subarray(separatorIndex + Buffer.byteLength(separator));
    return { ...defaults, key: line.subarray(0, separatorIndex), value };
  };
}
