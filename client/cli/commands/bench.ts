/** `highwater bench produce|consume|latency`: load tests against an existing cluster. */

import { randomFillSync } from 'node:crypto';
import { acksLevels } from '../../../proto/model/acks.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits.ts';
import { compressionNames } from '../../../proto/records/compression-id.ts';
import type { Client } from '../../client.ts';
import type { SentBatch } from '../../producer/batch-waiters.ts';
import type { Producer } from '../../producer/producer.ts';
import type { ProducerRecord } from '../../producer/producer-record.ts';
import { choiceOption, integerOption, parseBoundedInteger } from '../arguments.ts';
import { type Command, type CommandContext, type CommandOption, exitCodes } from '../command.ts';
import { clusterOptions, withClient } from '../connection.ts';
import { LatencyHistogram, sharedNow } from '../load/latency-histogram.ts';
import { runOpenLoop } from '../load/open-loop.ts';
import { type Output, plural, type Row } from '../output.ts';
import { createRetryReporter, interruptGraceMs } from '../progress.ts';
import { toBaseUnit } from '../units.ts';

const writeOptions: readonly CommandOption[] = [
  { name: 'record-bytes', value: 'SIZE', description: 'Size of each value.', default: '1KiB' },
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
    description: `Compression codec: ${compressionNames.join(', ')}. Values are random bytes.`,
    default: 'none',
  },
];

export const benchProduceCommand: Command = {
  positionals: ['<topic>'],
  options: [
    {
      name: 'records',
      short: 'n',
      value: 'NUMBER',
      description: 'Number of records to send.',
      default: '1000000',
    },
    {
      name: 'batch',
      value: 'NUMBER',
      description: 'Records per send call.',
      default: '1000',
    },
    {
      name: 'in-flight',
      value: 'NUMBER',
      description: 'Maximum number of concurrent send calls.',
      default: '64',
    },
    ...writeOptions,
    ...clusterOptions,
  ],
  examples: [
    'highwater bench produce load --records 1000000 --record-bytes 100',
    'highwater bench produce load --batch 1 --in-flight 10000 --acks leader',
  ],
  run: (context) => withClient(context, (client) => benchProduce(context, client)),
};

export const benchConsumeCommand: Command = {
  positionals: ['<topic>'],
  options: [
    {
      name: 'records',
      short: 'n',
      value: 'NUMBER',
      description: 'Maximum number of records to read (default all).',
    },
    ...clusterOptions,
  ],
  examples: ['highwater bench consume load --records 1000000'],
  run: (context) => withClient(context, (client) => benchConsume(context, client)),
};

export const benchLatencyCommand: Command = {
  positionals: ['<topic>'],
  options: [
    { name: 'rate', value: 'NUMBER', description: 'Records per second.', default: '1000' },
    { name: 'seconds', value: 'NUMBER', description: 'Duration of the test.', default: '10' },
    ...writeOptions,
    ...clusterOptions,
  ],
  examples: ['highwater bench latency load --rate 20000 --seconds 30 --acks semi-sync'],
  run: (context) => withClient(context, (client) => benchLatency(context, client)),
};

async function benchProduce(context: CommandContext, client: Client): Promise<number> {
  const [topic = ''] = context.positionals;
  const total = integerOption(context, 'records', 1) ?? 1;
  const size = integerOption(context, 'batch', 1) ?? 1;
  const maxInFlight = integerOption(context, 'in-flight', 1) ?? 1;
  const { producer, values, valueBytes } = createLoadWriter(context, client);
  const progress = new LoadProgress(context.output, 'acknowledged');
  const latency = new LatencyHistogram();
  const inFlight: Promise<SentBatch>[] = [];
  const awaitOldest = async (): Promise<void> => {
    const count = (await inFlight.shift())?.count ?? 0;
    progress.add(count, count * valueBytes);
  };
  for (let sent = 0; sent < total && !context.signal.aborted; ) {
    const records: ProducerRecord[] = [];
    for (const end = Math.min(total, sent + size); sent < end; sent++)
      records.push({ topic, value: values.at(sent) });
    const startMs = performance.now();
    const send = producer.sendBatch(records);
    // The send is awaited later. Until then, a failure must not become an unhandled rejection.
    send.then(
      () => latency.record(performance.now() - startMs),
      () => undefined,
    );
    inFlight.push(send);
    if (inFlight.length >= maxInFlight) await awaitOldest();
  }
  while (inFlight.length > 0) await awaitOldest();
  progress.printSummary(latency);
  context.output.print(
    'Latency is per send call at full load, including queueing. For a fixed rate, run "highwater bench latency".',
  );
  return context.signal.aborted ? exitCodes.interrupted : exitCodes.ok;
}

async function benchConsume(context: CommandContext, client: Client): Promise<number> {
  const [topic = ''] = context.positionals;
  const total = integerOption(context, 'records', 1) ?? Number.POSITIVE_INFINITY;
  const { signal } = context;
  const reader = client.reader({ topic, from: 'earliest', to: 'latest', signal });
  const progress = new LoadProgress(context.output, 'read');
  for await (const batch of reader.batches()) {
    const cursor = batch.cursor();
    let records = 0;
    let bytes = 0;
    while (progress.records + records < total && cursor.next()) {
      records++;
      bytes += cursor.value()?.length ?? 0;
    }
    progress.add(records, bytes);
    if (progress.records >= total) break;
  }
  progress.printSummary();
  return exitCodes.ok;
}

async function benchLatency(context: CommandContext, client: Client): Promise<number> {
  const [topic = ''] = context.positionals;
  const recordsPerSecond = integerOption(context, 'rate', 1) ?? 1;
  const seconds = integerOption(context, 'seconds', 1) ?? 1;
  const { producer, values, valueBytes } = createLoadWriter(context, client);
  // Warm up: the first send includes finding the leader, so it is not measured.
  await producer.send({ topic, value: values.at(0) });
  const progress = new LoadProgress(context.output, 'acknowledged');
  const { signal } = context;
  const latency = new LatencyHistogram();
  let failed = 0;
  let failure: HighwaterError | undefined;
  await runOpenLoop({
    count: Math.round(recordsPerSecond * seconds),
    recordsPerSecond,
    signal,
    send(index, dueMs, onSettled) {
      producer.send({ topic, value: values.at(index) }).then(
        () => {
          latency.record(sharedNow() - dueMs);
          progress.add(1, valueBytes);
          onSettled();
        },
        (caught: unknown) => {
          failed++;
          failure ??= HighwaterError.from(caught);
          onSettled();
        },
      );
    },
  });
  progress.printSummary(latency, { failed });
  if (failed > 0) context.output.print(`${plural(failed, 'send')} failed.`);
  if (failure !== undefined) throw failure;
  return signal.aborted ? exitCodes.interrupted : exitCodes.ok;
}

interface LoadWriter {
  readonly producer: Producer;
  readonly values: LoadValues;
  readonly valueBytes: number;
}

function createLoadWriter(context: CommandContext, client: Client): LoadWriter {
  const acks = choiceOption(context, 'acks', acksLevels) ?? 'all';
  const compression = choiceOption(context, 'compression', compressionNames) ?? 'none';
  // Random values do not compress, so the batch size limit applies with any codec.
  const size = toBaseUnit(context.option('record-bytes') ?? '', 'bytes', '--record-bytes');
  const valueBytes = parseBoundedInteger(size, '--record-bytes', limits.maxBatchBytes);
  const producer = client.producer({ acks, compression, onRetry: createRetryReporter(context) });
  context.signal.addEventListener(
    'abort',
    () => void producer.close({ timeoutMs: interruptGraceMs }),
  );
  return { producer, values: new LoadValues(valueBytes), valueBytes };
}

const reportIntervalMs = 1_000;

/** Prints the throughput of a running benchmark and computes its summary. */
class LoadProgress {
  readonly #output: Output;
  readonly #label: string;
  readonly #startedAt = performance.now();
  readonly #cpuAtStart = process.cpuUsage();
  #records = 0;
  #bytes = 0;
  #reportedAt = this.#startedAt;
  #reportedRecords = 0;

  constructor(output: Output, label: string) {
    this.#output = output;
    this.#label = label;
  }

  get records(): number {
    return this.#records;
  }

  add(records: number, bytes: number): void {
    this.#records += records;
    this.#bytes += bytes;
    const now = performance.now();
    if (now - this.#reportedAt < reportIntervalMs) return;
    const rate = ((this.#records - this.#reportedRecords) / (now - this.#reportedAt)) * 1000;
    this.#output.note(
      `${plural(this.#records, 'record')} ${this.#label}, ${Math.round(rate)} records/s`,
    );
    this.#reportedAt = now;
    this.#reportedRecords = this.#records;
  }

  printSummary(latency?: LatencyHistogram, extra: Row = {}): void {
    const seconds = (performance.now() - this.#startedAt) / 1000;
    const cpu = process.cpuUsage(this.#cpuAtStart);
    const totals = {
      records: this.#records,
      seconds: threeFigures(seconds),
      recordsPerSecond: Math.round(this.#records / seconds),
      megabytesPerSecond: threeFigures(this.#bytes / 1e6 / seconds),
      clientCpuSeconds: threeFigures((cpu.user + cpu.system) / 1e6),
    };
    const sentence = `${plural(totals.records, 'record')} ${this.#label} in ${totals.seconds} s: ${totals.recordsPerSecond} records/s, ${totals.megabytesPerSecond} MB/s, using ${totals.clientCpuSeconds} s of client CPU.`;
    if (latency === undefined) return this.#output.result(sentence, totals);
    const { p50, p99, p999, max } = latency.summary();
    const percentiles = Object.entries({ p50, p99, 'p99.9': p999, max }).map(
      ([name, ms]) => `${name} ${threeFigures(ms)} ms`,
    );
    this.#output.result(`${sentence}\nLatency: ${percentiles.join(', ')}.`, {
      ...totals,
      ...extra,
      p50Ms: p50,
      p99Ms: p99,
      p999Ms: p999,
      maxMs: max,
    });
  }
}

function threeFigures(value: number): number {
  return Number(value.toPrecision(3));
}

/** Enough different values that no compressor sees the same one twice within a batch. */
const slabBytes = 8 * 1024 * 1024;
const maxValues = 10_000;

/** A pool of incompressible record values, generated once and reused round-robin. */
class LoadValues {
  readonly #values: readonly Buffer[];

  constructor(valueBytes: number) {
    const count = Math.max(1, Math.min(maxValues, Math.floor(slabBytes / valueBytes)));
    const slab = randomFillSync(Buffer.allocUnsafeSlow(count * valueBytes));
    this.#values = Array.from({ length: count }, (_, index) =>
      slab.subarray(index * valueBytes, (index + 1) * valueBytes),
    );
  }

  at(index: number): Buffer {
    return this.#values[index % this.#values.length] ?? Buffer.alloc(0);
  }
}
