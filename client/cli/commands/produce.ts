/** `highwater produce`: standard input to a topic, at the speed of a pipe. */
import { isUtf8 } from 'node:buffer';
import { acksLevels } from '../../../proto/model/acks.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { compressionNames } from '../../../proto/records/compression-id.ts';
import type { BulkWriter } from '../../producer/bulk-writer.ts';
import type { Producer } from '../../producer/producer.ts';
import type { ProducerRecord } from '../../producer/record.ts';
import { raceAbort, sleep, untilAborted } from '../../waiting.ts';
import {
  choiceOption,
  clusterOptions,
  integerOption,
  parsePairs,
  withClient,
} from '../cluster-option.ts';
import { type Command, type CommandContext, clockOf, exitCodes, UsageError } from '../command.ts';
import { linesOf } from '../lines.ts';
import { recordOfJson } from '../record-json.ts';
import { standardInput } from '../standard-input.ts';
import { interruptedMs, waitNotes } from '../waiting-records.ts';

const formats = ['lines', 'ndjson'] as const;
const progressMs = 1_000;

export const produceCommand: Command = {
  positionals: ['<topic>'],
  options: [
    {
      name: 'format',
      value: 'FORMAT',
      description:
        'lines: a value a line, all bytes before the newline; ndjson: {"key","value","headers","partition"} a line.',
      default: 'lines',
    },
    { name: 'key', value: 'KEY', description: 'Key of every record that names none.' },
    {
      name: 'key-separator',
      value: 'TEXT',
      description:
        'Lines are KEY, this text, VALUE; one without it is refused, unless --key is given.',
    },
    {
      name: 'headers',
      value: 'NAME=VALUE',
      description: 'A header of every record that has none; may be given several times.',
      repeated: true,
    },
    {
      name: 'partition',
      value: 'NUMBER',
      description: 'Write to this partition, whatever a line says.',
    },
    {
      name: 'acks',
      value: 'LEVEL',
      description: `One of ${acksLevels.join(', ')}.`,
      default: 'all',
    },
    {
      name: 'compression',
      value: 'CODEC',
      description: `One of ${compressionNames.join(', ')}.`,
      default: 'none',
    },
    ...clusterOptions,
  ],
  examples: [
    'echo hello | highwater produce orders',
    'highwater produce orders --key-separator : < pairs.txt',
    'highwater consume orders --json | highwater produce copy --format ndjson',
  ],
  run: (input) =>
    withClient(input, async (client) => {
      const acks = choiceOption(input, 'acks', acksLevels) ?? 'all';
      const compression = choiceOption(input, 'compression', compressionNames) ?? 'none';
      const producer = client.producer({ acks, compression, onRetry: waitNotes(input) });
      const writer = producer.writer();
      const firstLines = new Map<number, number>();
      const allWritten = async (): Promise<void> => {
        await writeAll(input, writer, firstLines);
        await settled(producer, input.signal);
        if (!input.signal.aborted) await writer.flush();
      };
      await allWritten().catch(async (caught: unknown) => {
        await settled(producer, input.signal);
        // After an interrupt what was sent by then is told as ever.
        if (input.signal.aborted) return;
        input.output.note(writtenSoFar(writer));
        throw withLine(caught, firstLines);
      });
      const [topic = ''] = input.positionals;
      const { writtenCount, failedCount } = writer;
      if (input.signal.aborted && failedCount > 0) {
        input.output.note(
          `${writtenCount} records written to ${topic}, ${failedCount} not acknowledged: they may be written or not`,
        );
        return exitCodes.interrupted;
      }
      const { written, degraded } = await writer.flush();
      // Nobody was asked about the topic yet: an empty file is to tell of a mistyped name as well.
      if (written === 0) await client.admin.describeTopic(topic, { signal: input.signal });
      const how = acks === 'none' ? `sent to ${topic}, unacknowledged` : `written to ${topic}`;
      if (input.output.isJson) input.output.value({ topic, written, degraded });
      else input.output.note(`${written} records ${how}${degradedNote(degraded)}`);
      return input.signal.aborted ? exitCodes.interrupted : exitCodes.ok;
    }),
};

/** Who asked for semi-sync would take these for as safe as the others. */
function degradedNote(degraded: number): string {
  return degraded === 0 ? '' : `, ${degraded} of them acknowledged by the leader alone`;
}

/** Whoever mends the input has to know where to go on; lines behind a record that fails may be written. */
function writtenSoFar({ writtenCount, failedCount }: BulkWriter): string {
  return failedCount === 0
    ? `${writtenCount} records were written before this:`
    : `${writtenCount} records were written, not always the first ones, and ${failedCount} not acknowledged:`;
}

/** Resolves when everything sent has its outcome; after an interrupt what has none in time fails. */
async function settled(producer: Producer, signal: AbortSignal): Promise<void> {
  await untilAborted(producer.flush(), signal);
  if (signal.aborted) await producer.close({ timeoutMs: interruptedMs });
}

/** `firstLines`: where each partition is named first. */
async function writeAll(
  input: CommandContext,
  writer: BulkWriter,
  firstLines: Map<number, number>,
): Promise<void> {
  const toRecord = recordMaker(input);
  let at = 0;
  const skipsBlank = input.option('format') === 'ndjson';
  let toldMs = performance.now();
  if (input.stdin === undefined && process.stdin.isTTY)
    input.output.note('Each line is a record; Ctrl-D ends.');
  for await (const lines of linesUntilFailure(input, writer)) {
    for (const line of lines) {
      at++;
      if (skipsBlank && isBlank(line)) continue;
      const record = toRecord(line, at);
      if (record.partition !== undefined && !firstLines.has(record.partition))
        firstLines.set(record.partition, at);
      const room = writeLine(writer, record, at);
      if (room !== undefined) await raceAbort(room, input.signal);
    }
    if (input.signal.aborted) return;
    if (performance.now() - toldMs < progressMs) continue;
    toldMs = performance.now();
    if (!input.output.isJson) input.output.note(`${writer.writtenCount} records written`);
  }
}

/** A failure is told by the next write, and behind `tail -f` the next line may be hours away. */
async function* linesUntilFailure(
  input: CommandContext,
  writer: BulkWriter,
): AsyncGenerator<Buffer[]> {
  const over = new AbortController();
  const signal = AbortSignal.any([input.signal, over.signal]);
  const failure = async (): Promise<void> => {
    while (writer.failedCount === 0) await sleep(clockOf(input), progressMs, signal);
    over.abort();
  };
  failure().catch(() => undefined);
  try {
    yield* linesOf(standardInput({ ...input, signal }));
  } catch (caught) {
    // The writer's flush tells what has failed.
    if (!over.signal.aborted) throw caught;
  } finally {
    over.abort();
  }
}

/** Nothing but what JSON takes for space, as the carriage return of a file from Windows. */
function isBlank(line: Buffer): boolean {
  return !line.some((byte) => byte > 0x20);
}

/** What is wrong with the record is told with the number of its line. */
function writeLine(
  writer: BulkWriter,
  record: ProducerRecord,
  at: number,
): Promise<void> | undefined {
  try {
    return writer.write(record);
  } catch (caught) {
    const { code, message, outcome, facts } = HighwaterError.from(caught);
    // A failure that counts records is of earlier lines.
    if (facts['failed'] !== undefined) throw caught;
    throw new HighwaterError(code, `line ${at}: ${message}`, { cause: caught, outcome, facts });
  }
}

/** Whether there is a partition is asked while the next lines are written. */
function withLine(caught: unknown, firstLines: ReadonlyMap<number, number>): unknown {
  const { code, message, outcome, facts } = HighwaterError.from(caught);
  const line = firstLines.get(Number(facts['partition']));
  if (code !== 'UNKNOWN_PARTITION' || line === undefined) return caught;
  return new HighwaterError(code, `line ${line}: ${message}`, { cause: caught, outcome, facts });
}

/** From a line to a record, as the options say. */
function recordMaker(input: CommandContext): (line: Buffer, at: number) => ProducerRecord {
  const [topic = ''] = input.positionals;
  const format = choiceOption(input, 'format', formats) ?? 'lines';
  const separator = input.option('key-separator');
  const headers = parsePairs(input.options('headers'), '--headers');
  const partition = integerOption(input, 'partition', 0);
  const key = input.option('key');
  const every = {
    topic,
    ...(key === undefined ? {} : { key }),
    ...(headers.length === 0 ? {} : { headers }),
    ...(partition === undefined ? {} : { partition }),
  };
  if (separator === '')
    throw new UsageError('--key-separator: expected some text between key and value');
  if (format === 'ndjson' && separator !== undefined)
    throw new UsageError(
      '--key-separator: a line of ndjson names its own key, as {"key":"k","value":"v"}',
    );
  if (format === 'ndjson') {
    return (line, at) => {
      // Decoding would put U+FFFD in the place of each such byte.
      if (!isUtf8(line))
        throw new UsageError(
          `line ${at}: this is not UTF-8; other bytes go into value64 and key64`,
        );
      const record = recordOfJson(line.toString(), topic, at);
      const where = partition === undefined ? {} : { partition };
      return { ...every, ...record, ...where, key: record.key ?? key };
    };
  }
  if (separator === undefined) return (line) => ({ ...every, value: line });
  return (line, at) => {
    const cut = line.indexOf(separator);
    if (cut < 0 && key === undefined)
      throw new UsageError(
        `line ${at}: expected ${JSON.stringify(`KEY${separator}VALUE`)}, but it has no ${JSON.stringify(separator)}; --key gives such lines a key`,
      );
    if (cut < 0) return { ...every, value: line };
    const value = line.subarray(cut + Buffer.byteLength(separator));
    return { ...every, key: line.subarray(0, cut), value };
  };
}
