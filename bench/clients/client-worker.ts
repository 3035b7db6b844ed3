/**
 * The process of one client, which runs loads through its adapter and measures its own CPU. Node runs
 * this file directly, without a loader or V8 flags.
 */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import {
  dueTimeOf,
  fingerprintOf,
  RecordRing,
  type Tally,
  tallyMismatch,
} from '../../tools/bench/load/records.ts';
import { serveWorker } from '../../tools/bench/load/worker.ts';
import type { Figures } from '../../tools/bench/result.ts';
import { runOpenLoop, sharedNow } from '../../tools/lib/open-loop.ts';
import { median } from '../../tools/lib/report/figures.ts';
import type { Adapter, Job, QuietLoad, ReadLoad, WriteLoad } from './workloads.ts';

export type Request =
  | {
      readonly kind: 'open';
      readonly adapter: string;
      readonly home: string;
      readonly brokers: readonly string[];
      readonly hasJobs: boolean;
    }
  | ({ readonly topic: string } & (
      | { readonly kind: 'create' | 'remove' }
      | WriteLoad
      | ReadLoad
      | QuietLoad
    ));

export interface Sample {
  /** The values that were acknowledged, or received. */
  readonly tally: Tally;
  readonly figures: Figures;
}

const ring = new RecordRing('', { bytes: 1024, content: 'random', isKeyed: false, tag: 1 });
const text = 'x'.repeat(100);
let jobId = 0;
let nextValue: () => Buffer | Job;
let adapter: Adapter;

/** Tallies values, and measures the time and the CPU of all threads from `start` on. */
class Meter {
  readonly tally = { records: 0, sum: 0 };
  #start = { records: 0, ms: 0, cpu: process.cpuUsage() };

  start(): void {
    this.#start = { records: this.tally.records, ms: performance.now(), cpu: process.cpuUsage() };
  }

  /** Returns its argument. */
  count<Value extends Buffer | Job>(value: Value): Value {
    this.tally.records++;
    this.tally.sum += Buffer.isBuffer(value) ? fingerprintOf(value) : value.id;
    return value;
  }

  read(): { per_s: number; cpu_us: number } {
    const { user, system } = process.cpuUsage(this.#start.cpu);
    const records = this.tally.records - this.#start.records;
    const seconds = (performance.now() - this.#start.ms) / 1_000;
    return { per_s: records / seconds, cpu_us: (user + system) / records };
  }
}

async function write(topic: string, load: WriteLoad): Promise<Sample> {
  const { senders, batch, seconds = Infinity, count = Infinity } = load;
  const meter = new Meter();
  const next = () => meter.count(nextValue());
  const producer = await adapter.producer(topic, load);
  // The first send connects, and may be retried until the new topic's leader is ready. It is not measured.
  await producer.send(next());
  meter.start();
  const endMs = performance.now() + seconds * 1_000;
  const sendAll = async (): Promise<void> => {
    while (meter.tally.records < count && performance.now() < endMs)
      await (batch === 1
        ? producer.send(next())
        : producer.sendMany(Array.from({ length: batch }, next)));
  };
  await Promise.all(Array.from({ length: senders }, sendAll));
  const figures = meter.read();
  await producer.close();
  return { tally: meter.tally, figures };
}

/** Measures from the first value on, which leaves out joining the group. */
async function read(topic: string, load: ReadLoad): Promise<Sample> {
  const meter = new Meter();
  const last = Promise.withResolvers<void>();
  const consumer = await adapter.consumer(topic, load, (value) => {
    meter.count(value);
    if (meter.tally.records === 1) meter.start();
    if (meter.tally.records === load.count) last.resolve();
  });
  await last.promise;
  await consumer.confirm?.();
  const figures = meter.read();
  await consumer.close();
  return { tally: meter.tally, figures };
}

async function quiet(topic: string, { count, recordsPerSecond }: QuietLoad): Promise<Sample> {
  const [sent, received] = [new Meter(), new Meter()];
  const [first, last] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const latencies: number[] = [];
  const producer = await adapter.producer(topic, { senders: 1, batch: 1 });
  await producer.send(sent.count(nextValue()));
  const consumer = await adapter.consumer(topic, { style: 'handler', concurrency: 1 }, (value) => {
    const dueMs = dueTimeOf(received.count(value as Buffer));
    if (dueMs === 0) first.resolve();
    else if (latencies.push(sharedNow() - dueMs) === count) last.resolve();
  });
  await first.promise;
  received.start();
  const sends: Promise<unknown>[] = [];
  await runOpenLoop({
    count,
    recordsPerSecond,
    startMs: sharedNow(),
    signal: new AbortController().signal,
    send(dueTimes) {
      for (const dueMs of dueTimes)
        sends.push(producer.send(sent.count(ring.nextTimed(dueMs).value)));
    },
  });
  await Promise.all([...sends, last.promise]);
  const figures = { ms: median(latencies), cpu_us: received.read().cpu_us };
  await Promise.all([producer.close(), consumer.close()]);
  const mismatch = tallyMismatch(sent.tally, received.tally);
  if (mismatch !== undefined) throw new Error(mismatch);
  return { tally: sent.tally, figures };
}

serveWorker(async (request: Request): Promise<Sample | undefined> => {
  if (request.kind === 'write') return write(request.topic, request);
  if (request.kind === 'read') return read(request.topic, request);
  if (request.kind === 'quiet') return quiet(request.topic, request);
  if (request.kind === 'open') {
    const { open } = (await import(`./adapters/${request.adapter}`)) as {
      open: (brokers: readonly string[], require: NodeJS.Require) => Promise<Adapter>;
    };
    adapter = await open(request.brokers, createRequire(join(request.home, 'package.json')));
    nextValue = request.hasJobs ? () => ({ id: ++jobId, text }) : () => ring.next().value;
  } else await adapter[request.kind]?.(request.topic);
  return undefined;
});
