/** Writes a load through several producers, and measures it. It stops at the first failed send. */
import { setTimeout as sleep } from 'node:timers/promises';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { runOpenLoop, sharedNow } from '../../lib/open-loop.ts';
import { type Effort, measureEffort } from './effort.ts';
import { LatencyHistogram } from './latency-histogram.ts';
import type { LoadClient, LoadProducer, ProducerSpec } from './load-client.ts';
import {
  fingerprintOf,
  type LoadRecord,
  RecordRing,
  type RecordShape,
  type Tally,
} from './records.ts';

export interface WriterSpec extends ProducerSpec {
  readonly records: RecordShape;
  readonly partitions: number;
  readonly producers: number;
}

/** Closed loop: each producer sends more as soon as one of its sends is acknowledged. */
interface FullSpeed {
  readonly kind: 'full-speed';
  readonly sendsInFlight: number;
  readonly recordsPerSend: number;
  /** Ends the load before `count` is reached. */
  readonly durationMs?: number;
}

/** Open loop: records are due at a fixed rate, and the producers take turns. */
interface FixedRate {
  readonly kind: 'fixed-rate';
  readonly recordsPerSecond: number;
  /** The latency of records that are due this early is not recorded. */
  readonly leadInMs: number;
}

export type WriteLoad = (FullSpeed | FixedRate) & {
  readonly count: number;
  /** In `sharedNow` time, so that several processes can start together. By default, at once. */
  readonly startMs?: number;
  /** Ends with a record at `acks=all` in each partition, after which all that arrived can be read. */
  readonly settles?: boolean;
  /** A leader may be lost with acknowledged records, which fails the sends that were to follow them. */
  readonly expectsLoss?: boolean;
};

export interface WriteResult extends Effort {
  /** The acknowledged records. */
  readonly tally: Tally;
  /** From the start to the last acknowledgement. */
  readonly seconds: number;
  /** For `LatencyHistogram.merge`. It counts each send at full speed, and each record at a fixed rate. */
  readonly latencies: Float64Array;
  /** The acknowledgements in each `intervalMs` since the start. */
  readonly timeline: readonly Interval[];
  readonly error: string | undefined;
}

export interface Interval {
  records: number;
  maxLatencyMs: number;
}

export const intervalMs = 100;
/** Bounds the memory of a fixed-rate load that the cluster cannot keep up with. */
const maxBacklogBytes = 32 * 1024 * 1024;
/** Enough to reach every broker of a small cluster. */
const partitionsPerWarmUp = 6;

export class LoadWriter {
  readonly #producers: readonly LoadProducer[];
  readonly #ring: RecordRing;
  readonly #spec: WriterSpec;

  private constructor(producers: readonly LoadProducer[], spec: WriterSpec) {
    this.#producers = producers;
    this.#ring = new RecordRing(spec.topic, spec.records);
    this.#spec = spec;
  }

  /** Sends a few untagged records, so that no load pays for opening connections and partitions. */
  static async open(client: LoadClient, spec: WriterSpec): Promise<LoadWriter> {
    const { topic, partitions } = spec;
    const open = async (index: number): Promise<LoadProducer> => {
      const producer = await client.openProducer(spec);
      const length = index === 0 ? partitions : Math.min(partitions, partitionsPerWarmUp);
      await producer.send(untagged(topic, length), { acks: 'all' });
      return producer;
    };
    const producers = Array.from({ length: spec.producers }, (_, index) => open(index));
    return new LoadWriter(await Promise.all(producers), spec);
  }

  async write(load: WriteLoad): Promise<WriteResult> {
    const { startMs = sharedNow() } = load;
    await sleep(Math.max(0, Math.floor(startMs - sharedNow())));
    const meter = new WriteMeter(startMs);
    if (load.kind === 'full-speed') await this.#writeAtFullSpeed(load, meter);
    else await this.#writeAtFixedRate(load, meter);
    if (load.settles === true && !meter.failed.aborted) await this.#settle(meter).catch(meter.fail);
    return meter.result();
  }

  async #settle(meter: WriteMeter): Promise<void> {
    const records = untagged(this.#spec.topic, this.#spec.partitions);
    await Promise.all(this.#producers.map((producer) => producer.send(records, { acks: 'all' })));
    // Without acknowledgements, only this shows when the records have arrived.
    if (this.#spec.acks === 'none') meter.count([], sharedNow(), sharedNow());
  }

  async close(): Promise<void> {
    await Promise.all(this.#producers.map((producer) => producer.close()));
  }

  async #writeAtFullSpeed(load: WriteLoad & FullSpeed, meter: WriteMeter): Promise<void> {
    const endMs = meter.startMs + (load.durationMs ?? Number.POSITIVE_INFINITY);
    let remaining = load.count;
    const keepSending = async (producer: LoadProducer): Promise<void> => {
      for (let sentMs = sharedNow(); remaining > 0 && sentMs < endMs && !meter.failed.aborted;) {
        const records: LoadRecord[] = [];
        while (records.length < load.recordsPerSend && remaining-- > 0)
          records.push(this.#ring.next());
        const acknowledged = await sendAll(producer, records, load);
        const nowMs = sharedNow();
        meter.latencies.record(nowMs - sentMs);
        meter.count(acknowledged, sentMs, nowMs);
        sentMs = nowMs;
      }
    };
    const loops = this.#producers.flatMap((producer) =>
      Array.from({ length: load.sendsInFlight }, () => keepSending(producer).catch(meter.fail)),
    );
    await Promise.all(loops);
  }

  async #writeAtFixedRate(load: WriteLoad & FixedRate, meter: WriteMeter): Promise<void> {
    const timedFromMs = meter.startMs + load.leadInMs;
    const pending = new Set<Promise<unknown>>();
    let backlog = 0;
    let turn = 0;
    const send = async (dueTimes: readonly number[]): Promise<void> => {
      const records = dueTimes.map((dueMs) =>
        dueMs < timedFromMs ? this.#ring.next() : this.#ring.nextTimed(dueMs),
      );
      backlog += records.length;
      const producer = this.#producers[turn++ % this.#producers.length];
      const acknowledged = producer ? await sendAll(producer, records, load) : [];
      backlog -= records.length;
      const nowMs = sharedNow();
      for (const dueMs of dueTimes) if (dueMs >= timedFromMs) meter.latencies.record(nowMs - dueMs);
      meter.count(acknowledged, dueTimes[0] ?? nowMs, nowMs);
    };
    await runOpenLoop({
      count: load.count,
      recordsPerSecond: load.recordsPerSecond,
      startMs: meter.startMs,
      signal: meter.failed,
      isBacklogged: () => backlog * this.#spec.records.bytes > maxBacklogBytes,
      send(dueTimes) {
        const sent: Promise<unknown> = send(dueTimes)
          .catch(meter.fail)
          .then(() => pending.delete(sent));
        pending.add(sent);
      },
    });
    await Promise.all(pending);
  }
}

/**
 * Resolves to the acknowledged records. Where a loss is expected, each has its own send, because a
 * failed batch does not say which of its partitions succeeded. A record behind a gap is not in the log.
 */
async function sendAll(
  producer: LoadProducer,
  records: readonly LoadRecord[],
  { expectsLoss }: WriteLoad,
): Promise<readonly LoadRecord[]> {
  if (expectsLoss !== true) return producer.send(records).then(() => records);
  const send = (record: LoadRecord): Promise<LoadRecord[]> =>
    producer.send([record]).then(
      () => [record],
      (caught: unknown) => {
        if (HighwaterError.from(caught).outcome !== 'maybe-written') throw caught;
        return [];
      },
    );
  return (await Promise.all(records.map(send))).flat();
}

/** One record for each of the first partitions. Readers ignore them. */
function untagged(topic: string, partitions: number): LoadRecord[] {
  const value = Buffer.alloc(1);
  return Array.from({ length: partitions }, (_, partition) => ({ topic, value, partition }));
}

class WriteMeter {
  readonly startMs: number;
  readonly latencies = new LatencyHistogram();
  readonly #effort = measureEffort();
  readonly #failure = new AbortController();
  readonly #timeline: Interval[] = [];
  #records = 0;
  #sum = 0;
  #lastMs: number;

  constructor(startMs: number) {
    this.startMs = startMs;
    this.#lastMs = startMs;
  }

  /** Aborts at the first failed send. */
  get failed(): AbortSignal {
    return this.#failure.signal;
  }

  readonly fail = (caught: unknown): void => {
    const { message, code } = HighwaterError.from(caught);
    this.#failure.abort(`${message} [${code}]`);
  };

  /** Counts the acknowledgement of records that have waited since `sinceMs`. */
  count(records: readonly LoadRecord[], sinceMs: number, nowMs: number): void {
    this.#records += records.length;
    for (const { value } of records) this.#sum += fingerprintOf(value);
    this.#lastMs = nowMs;
    while (this.startMs + this.#timeline.length * intervalMs <= nowMs)
      this.#timeline.push({ records: 0, maxLatencyMs: 0 });
    const interval = this.#timeline.at(-1);
    if (interval === undefined) return;
    interval.records += records.length;
    interval.maxLatencyMs = Math.max(interval.maxLatencyMs, nowMs - sinceMs);
  }

  result(): WriteResult {
    return {
      ...this.#effort(),
      tally: { records: this.#records, sum: this.#sum },
      seconds: (this.#lastMs - this.startMs) / 1_000,
      latencies: this.latencies.counts,
      timeline: this.#timeline,
      error: this.failed.reason as string | undefined,
    };
  }
}
