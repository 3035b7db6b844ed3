/** `highwater bench produce|consume|latency`: what a cluster of one's own can do, from this machine. */
import { acksLevels } from '../../../proto/model/acks.ts';
import { limits } from '../../../proto/model/limits.ts';
import { compressionNames } from '../../../proto/records/compression-id.ts';
import type { Client } from '../../client.ts';
import type { Producer } from '../../producer/producer.ts';
import type { ProducerRecord } from '../../producer/record.ts';
import type { SentBatch } from '../../producer/send-group.ts';
import {
  choiceOption,
  clusterOptions,
  integerOption,
  parseBoundedInteger,
  withClient,
} from '../cluster-option.ts';
import { type Command, type CommandContext, type CommandOption, exitCodes } from '../command.ts';
import { LoadProgress } from '../load/load-progress.ts';
import { LoadValues } from '../load/load-values.ts';
import { sendSteadily } from '../load/steady-sends.ts';
import { interruptedMs, waitNotes } from '../waiting-records.ts';

const writeOptions: readonly CommandOption[] = [
  { name: 'record-bytes', value: 'BYTES', description: 'Size of each value.', default: '1024' },
  { name: 'acks', value: 'LEVEL', description: `One of ${acksLevels.join(', ')}.`, default: 'all' },
  {
    name: 'compression',
    value: 'CODEC',
    description: `One of ${compressionNames.join(', ')}; the payload is random.`,
    default: 'none',
  },
];

export const benchProduceCommand: Command = {
  positionals: ['<topic>'],
  options: [
    { name: 'records', value: 'NUMBER', description: 'How many.', default: '1000000' },
    {
      name: 'batch',
      value: 'NUMBER',
      description: 'Records in each call; 1: one by one.',
      default: '1000',
    },
    { name: 'in-flight', value: 'NUMBER', description: 'Calls under way.', default: '64' },
    ...writeOptions,
    ...clusterOptions,
  ],
  examples: [
    'highwater bench produce load --records 1000000 --record-bytes 100',
    'highwater bench produce load --batch 1 --in-flight 10000 --acks leader',
  ],
  run: (input) => withClient(input, (client) => benchProduce(input, client)),
};

export const benchConsumeCommand: Command = {
  positionals: ['<topic>'],
  options: [
    {
      name: 'records',
      value: 'NUMBER',
      description: 'How many at most; all that are there without.',
    },
    ...clusterOptions,
  ],
  examples: ['highwater bench consume load --records 1000000'],
  run: (input) => withClient(input, (client) => benchConsume(input, client)),
};

export const benchLatencyCommand: Command = {
  positionals: ['<topic>'],
  options: [
    { name: 'rate', value: 'NUMBER', description: 'Records a second.', default: '1000' },
    { name: 'seconds', value: 'NUMBER', description: 'How long.', default: '10' },
    ...writeOptions,
    ...clusterOptions,
  ],
  examples: ['highwater bench latency load --rate 20000 --seconds 30 --acks semi-sync'],
  run: (input) => withClient(input, (client) => benchLatency(input, client)),
};

async function benchProduce(input: CommandContext, client: Client): Promise<number> {
  const [topic = ''] = input.positionals;
  const total = integerOption(input, 'records', 1) ?? 1;
  const size = integerOption(input, 'batch', 1) ?? 1;
  const inFlight = integerOption(input, 'in-flight', 1) ?? 1;
  const { producer, values, valueBytes } = writerOf(input, client);
  const progress = new LoadProgress(input.output, 'acknowledged');
  const underWay: Promise<SentBatch>[] = [];
  const oldest = async (): Promise<void> => {
    const count = (await underWay.shift())?.count ?? 0;
    progress.add(count, count * valueBytes);
  };
  for (let sent = 0; sent < total && !input.signal.aborted; ) {
    const records: ProducerRecord[] = [];
    for (const end = Math.min(total, sent + size); sent < end; sent++)
      records.push({ topic, value: values.at(sent) });
    const send = producer.sendBatch(records);
    // It is looked at when its turn comes; until then its failure is nobody's, which would end the process.
    send.catch(() => undefined);
    underWay.push(send);
    if (underWay.length >= inFlight) await oldest();
  }
  while (underWay.length > 0) await oldest();
  input.output.value(progress.summary());
  return input.signal.aborted ? exitCodes.interrupted : exitCodes.ok;
}

async function benchConsume(input: CommandContext, client: Client): Promise<number> {
  const [topic = ''] = input.positionals;
  const total = integerOption(input, 'records', 1) ?? Number.POSITIVE_INFINITY;
  const { signal } = input;
  const reader = client.reader({ topic, from: 'earliest', to: 'latest', signal });
  const progress = new LoadProgress(input.output, 'read');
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
  input.output.value(progress.summary());
  return exitCodes.ok;
}

async function benchLatency(input: CommandContext, client: Client): Promise<number> {
  const [topic = ''] = input.positionals;
  const recordsPerSecond = integerOption(input, 'rate', 1) ?? 1;
  const seconds = integerOption(input, 'seconds', 1) ?? 1;
  const { producer, values, valueBytes } = writerOf(input, client);
  // The first record finds the leader; its time is not that of the others.
  await producer.send({ topic, value: values.at(0) });
  const progress = new LoadProgress(input.output, 'acknowledged');
  const { signal } = input;
  const onAck = (): void => progress.add(1, valueBytes);
  const plan = { topic, recordsPerSecond, seconds, signal, onAck };
  const { latency, failed, failure } = await sendSteadily(producer, values, plan);
  const { p50, p99, p999, max } = latency.summary();
  input.output.value({
    ...progress.summary(),
    failed,
    p50Ms: p50,
    p99Ms: p99,
    p999Ms: p999,
    maxMs: max,
  });
  if (failure !== undefined) throw failure;
  return signal.aborted ? exitCodes.interrupted : exitCodes.ok;
}

interface LoadWriter {
  readonly producer: Producer;
  readonly values: LoadValues;
  readonly valueBytes: number;
}

function writerOf(input: CommandContext, client: Client): LoadWriter {
  const acks = choiceOption(input, 'acks', acksLevels) ?? 'all';
  const compression = choiceOption(input, 'compression', compressionNames) ?? 'none';
  // The payload is random, so that no topic takes more, whatever the codec.
  const size = input.option('record-bytes') ?? '';
  const valueBytes = parseBoundedInteger(size, '--record-bytes', limits.maxBatchBytes);
  const producer = client.producer({ acks, compression, onRetry: waitNotes(input) });
  input.signal.addEventListener('abort', () => void producer.close({ timeoutMs: interruptedMs }));
  return { producer, values: new LoadValues(valueBytes), valueBytes };
}
