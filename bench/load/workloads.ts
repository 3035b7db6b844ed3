/** The workloads of a load worker: produce, consume and verify. */

import { LatencyHistogram } from '../../client/cli/load/latency-histogram.ts';
import type { Client, Producer, ProducerRecord, ReadBatch, SentBatch } from '../../client/index.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ConsumeRequest, LoadOutcome, ProduceRequest, VerifyRequest } from './requests.ts';
import { fingerprintOf, type ValueRing } from './values.ts';

const groupBytes = 1024 * 1024;
/** A writer samples latency by sending one in this many records through `send`. */
const timedEvery = 251;

/** Produces as fast as the cluster acknowledges. */
export async function produceLoad(
  producer: Producer,
  request: ProduceRequest,
  ring: ValueRing,
): Promise<LoadOutcome> {
  await producer.send({ topic: request.topic, partition: 0, value: ring.at(0) });
  const errors: string[] = [];
  const cpuBefore = process.cpuUsage();
  const startedAt = performance.now();
  const send = { batch: sendBatches, writer: writeAll, send: sendEach }[request.form];
  const rest = { ...request, count: request.count - 1 };
  const steady = new SteadyStateMeter();
  const acknowledged = await send(producer, rest, { ring, errors, steady });
  const seconds = (performance.now() - startedAt) / 1000;
  const cpu = process.cpuUsage(cpuBefore);
  const outcome = { cpu, tally: ring.tally(acknowledged + 1), latency: undefined, errors };
  return { ...outcome, seconds, ...(request.isSaturated === true ? steady.measured() : {}) };
}

interface Source {
  readonly ring: ValueRing;
  readonly errors: string[];
  readonly steady: SteadyStateMeter;
}

function recordAt(request: ProduceRequest, ring: ValueRing, index: number): ProducerRecord {
  const value = ring.at(index);
  const { topic } = request;
  return request.isKeyed ? { topic, key: String(index), value } : { topic, value };
}

async function sendBatches(
  producer: Producer,
  request: ProduceRequest,
  { ring, errors }: Source,
): Promise<number> {
  const { count, valueBytes, inFlight } = request;
  const groupRecords = Math.ceil(groupBytes / valueBytes);
  const maxPending = Math.max(1, Math.floor(inFlight / (groupRecords * valueBytes)));
  const pending: Promise<SentBatch>[] = [];
  let acknowledged = 0;
  const oldest = async (): Promise<void> => {
    try {
      acknowledged += (await pending.shift())?.count ?? 0;
    } catch (caught) {
      recordError(errors, caught);
    }
  };
  for (let sent = 0; sent < count; ) {
    const records: ProducerRecord[] = [];
    for (const end = Math.min(count, sent + groupRecords); sent < end; sent++)
      records.push(recordAt(request, ring, sent + 1));
    pending.push(producer.sendBatch(records));
    if (pending.length >= maxPending) await oldest();
  }
  while (pending.length > 0) await oldest();
  return acknowledged;
}

/**
 * Sends through a writer, which keeps the window full over many partitions. A `sendBatch` call
 * would count as in flight until its slowest partition responds.
 */
async function writeAll(
  producer: Producer,
  request: ProduceRequest,
  { ring, errors, steady }: Source,
): Promise<number> {
  const { count, valueBytes, inFlight } = request;
  const maxPending = inFlight / valueBytes;
  const writer = producer.writer();
  const timings: Promise<unknown>[] = [];
  let timed = 0;
  const sendTimed = (record: ProducerRecord): undefined => {
    const timing = steady.time(producer.send(record)).then(() => timed++);
    timings.push(timing.catch((caught: unknown) => recordError(errors, caught)));
  };
  try {
    for (let sent = 0; sent < count; ) {
      const record = recordAt(request, ring, ++sent);
      const capacity = sent % timedEvery === 0 ? sendTimed(record) : writer.write(record);
      if (capacity !== undefined) await capacity;
      if (sent === 2 * maxPending) steady.start(writer.writtenCount + timed);
      while (sent - writer.writtenCount - timed >= maxPending)
        await new Promise((resolve) => setTimeout(resolve, 1));
    }
    steady.stop(writer.writtenCount + timed);
    await Promise.all([writer.flush(), ...timings]);
  } catch (caught) {
    recordError(errors, caught);
  }
  return writer.writtenCount + timed;
}

function sendEach(
  producer: Producer,
  request: ProduceRequest,
  { ring, errors }: Source,
): Promise<number> {
  const { count, inFlight } = request;
  return new Promise((resolve) => {
    let sent = 0;
    let decided = 0;
    let acknowledged = 0;
    let isFilling = false;
    const fill = (): void => {
      isFilling = false;
      while (sent < count && sent - decided < inFlight)
        producer.send(recordAt(request, ring, ++sent)).then(onReceipt, onFailure);
      if (decided === count) resolve(acknowledged);
    };
    const onDecided = (): void => {
      decided++;
      if (isFilling) return;
      isFilling = true;
      queueMicrotask(fill);
    };
    const onReceipt = (): void => {
      acknowledged++;
      onDecided();
    };
    const onFailure = (caught: unknown): void => {
      recordError(errors, caught);
      onDecided();
    };
    fill();
  });
}

const maxErrors = 5;

/** Appends the error's message, keeping only the first few. */
function recordError(errors: string[], caught: unknown): void {
  if (errors.length < maxErrors) errors.push(String(HighwaterError.from(caught)));
}

interface Moment {
  readonly atMs: number;
  readonly acknowledged: number;
}

/**
 * Measures the part of a run in which the in-flight window is full. The first window is excluded,
 * because the producer is still allocating buffers and growing its batches.
 */
class SteadyStateMeter {
  readonly #latency = new LatencyHistogram();
  #began: Moment | undefined;
  #ended: Moment | undefined;

  /** Starts measuring. Called once two windows of records have been written. */
  start(acknowledged: number): void {
    this.#began = { atMs: performance.now(), acknowledged };
  }

  /** Stops measuring. Called after the last write, when the window starts to drain. */
  stop(acknowledged: number): void {
    this.#ended = { atMs: performance.now(), acknowledged };
  }

  /** Records the latency of a send that has just started, if it completes in the steady state. */
  async time(sent: Promise<unknown>): Promise<void> {
    const sentMs = performance.now();
    await sent;
    if (this.#began !== undefined && this.#ended === undefined)
      this.#latency.record(performance.now() - sentMs);
  }

  measured(): Pick<LoadOutcome, 'seconds' | 'measured' | 'latency'> {
    const [startedAt, ended] = [this.#began, this.#ended];
    if (startedAt === undefined || ended === undefined)
      throw new Error(
        'the run ended before reaching steady state; send at least twice the in-flight limit',
      );
    return {
      seconds: (ended.atMs - startedAt.atMs) / 1000,
      measured: ended.acknowledged - startedAt.acknowledged,
      latency: this.#latency.summary(),
    };
  }
}

/** Consumes and tallies from the earliest offset. Timed from the first record to the last. */
export async function consumeLoad(client: Client, request: ConsumeRequest): Promise<LoadOutcome> {
  const { group, topic, count } = request;
  const consumer = client.consumer({ group, topics: [topic], from: 'earliest' });
  let records = 0;
  let sum = 0;
  let cpuBefore = process.cpuUsage();
  let startedAt = performance.now();
  for await (const { value } of consumer) {
    if (value === null) break;
    if (records === 0) {
      startedAt = performance.now();
      cpuBefore = process.cpuUsage();
    }
    sum += fingerprintOf(value);
    if (++records === count) break;
  }
  const seconds = (performance.now() - startedAt) / 1000;
  const cpu = process.cpuUsage(cpuBefore);
  await consumer.close();
  return { seconds, cpu, tally: { records, sum }, latency: undefined, errors: [] };
}

const verifyTimeoutMs = 60_000;

/** Reads one node's replica of every partition and tallies the records. */
export async function verifyReplica(client: Client, request: VerifyRequest): Promise<LoadOutcome> {
  const cpuBefore = process.cpuUsage();
  const startedAt = performance.now();
  const reader = client.reader({
    topic: request.topic,
    from: 'earliest',
    to: 'latest',
    level: 'any',
    readFrom: request.node,
    signal: AbortSignal.timeout(verifyTimeoutMs),
  });
  let records = 0;
  let sum = 0;
  const errors: string[] = [];
  const count = (batch: ReadBatch): void => {
    const cursor = batch.cursor();
    while (cursor.next()) {
      records++;
      sum += fingerprintOf(cursor.value() ?? Buffer.alloc(0));
    }
  };
  try {
    for await (const batch of reader.batches()) count(batch);
  } catch (caught) {
    recordError(errors, caught);
  }
  return {
    seconds: (performance.now() - startedAt) / 1000,
    cpu: process.cpuUsage(cpuBefore),
    tally: { records, sum },
    latency: undefined,
    errors,
  };
}
