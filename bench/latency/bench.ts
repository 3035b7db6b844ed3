/**
 * Measures latency at fixed rates. Each record is timed from its scheduled send time, which avoids
 * coordinated omission.
 */

import type { LatencySummary } from '../../client/cli/load/latency-histogram.ts';
import type { Acks } from '../../client/index.ts';
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';
import { quietMachineNote } from '../harness/page-cache.ts';
import { median, warmUpUntilStable } from '../harness/rounds.ts';
import { LoadCluster } from '../load/load-cluster.ts';
import type { LoadResponse, LoadTopic } from '../load/requests.ts';

type Load = 'low' | 'mid' | 'high';
type Flush = 'os' | 'ack';

/** One latency measurement, at a given flush mode and load level. */
interface Case {
  readonly name: string;
  readonly flush: Flush;
  readonly load: Load;
  measure(runs: LatencyRuns, recordsPerSecond: number): Promise<LatencyResult>;
}

const levels: readonly Acks[] = ['leader', 'semi-sync', 'all'];
/** `ack` runs first, because writeback left over from `os` runs would delay its flushes. */
const flushes: readonly Flush[] = ['ack', 'os'];
const loads: readonly Load[] = ['low', 'mid', 'high'];
const goals = [
  {
    key: 'all_ack_low_p99_ms',
    atMost: 10,
    meaning: 'acks=all, flush=ack, at 10% of peak rate (at least 20,000 records/s)',
  },
  {
    key: 'all_os_mid_p99_ms',
    atMost: 20,
    meaning: 'acks=all, flush=os, at 50% of peak rate (at least 70,000 records/s)',
  },
  { key: 'leader_os_mid_p99_ms', atMost: 10, meaning: 'acks=leader, flush=os, at the same rate' },
  {
    key: 'end_to_end_os_mid_p99_ms',
    atMost: 25,
    meaning: 'scheduled send to consumer delivery, acks=all, at the same rate',
  },
] as const;

export const latencyBench: Bench = {
  name: 'latency',
  purpose: 'Open-loop latency at 10%, 50% and 75% of peak throughput.',
  goals: goals.map(({ key, atMost, meaning }) => ({ key, goal: { atMost }, meaning })),
  async run(context) {
    const ours = await LoadCluster.start(await context.freshDirectory('cluster'), context.invalid);
    try {
      return await measure(context, ours);
    } finally {
      await ours.close();
    }
  },
};

async function measure(context: BenchContext, ours: LoadCluster): Promise<BenchOutcome> {
  const runs = new LatencyRuns(context, ours);
  const found = new Map<string, LatencyResult[]>();
  await runs.warmUp(minMidRate);
  const maxima = { os: await runs.maximum('os'), ack: await runs.maximum('ack') };
  const rateOf = ({ flush, load }: Pick<Case, 'flush' | 'load'>): number =>
    rateFor(load, flush, maxima[flush]);
  for (const latencyCase of schedule(context)) {
    const took = await latencyCase.measure(runs, rateOf(latencyCase));
    context.progress(`${latencyCase.name}: ${formatResult(took)}`);
    if (!latencyCase.isWarmUp)
      found.set(latencyCase.name, [...(found.get(latencyCase.name) ?? []), took]);
  }
  const samples: Record<string, readonly number[]> = {};
  for (const [name, list] of found) {
    samples[`${name}_p50_ms`] = list.map(({ latency }) => latency.p50);
    samples[`${name}_p99_ms`] = list.map(({ latency }) => latency.p99);
    samples[`${name}_p999_ms`] = list.map(({ latency }) => latency.p999);
    samples[`${name}_max_ms`] = list.map(({ latency }) => latency.max);
    samples[`${name}_sender_late_p99_ms`] = list.map(({ senderLateP99Ms }) => senderLateP99Ms);
    samples[`${name}_node_loop_p99_ms`] = list.map(({ nodeLoopP99Ms }) => nodeLoopP99Ms);
  }
  const figures = Object.fromEntries(
    Object.entries(samples).map(([key, values]) => [key, median(values)]),
  );
  for (const flush of flushes) {
    figures[`send_max_${flush}_records_per_s`] = maxima[flush];
    for (const load of loads)
      figures[`rate_${flush}_${load}_records_per_s`] = rateOf({ flush, load });
  }
  return { figures, samples, parity: describeConditions(runs) };
}

/** Cases with a goal run in every round. The rest run only in the last round of a full run. */
function* schedule({ isQuick }: BenchContext): Generator<Case & { readonly isWarmUp: boolean }> {
  const rounds = isQuick ? 3 : 5;
  for (const flush of flushes) {
    const cases = [...casesOf(flush)];
    const withGoal = cases.filter(({ name }) => goals.some(({ key }) => key === `${name}_p99_ms`));
    // Round 0 is a warm-up, because JIT compilation competes for the CPUs.
    for (let round = 0; round <= rounds; round++) {
      const isWhole = round === rounds && !isQuick;
      for (const latencyCase of isWhole ? cases : withGoal)
        yield { ...latencyCase, isWarmUp: round === 0 };
    }
  }
}

function* casesOf(flush: Flush): Generator<Case> {
  for (const acks of levels) {
    for (const load of loads) {
      const name = `${acks.replace('-', '_')}_${flush}_${load}`;
      const measure: Case['measure'] = (runs, rate) => runs.acknowledged({ acks, flush }, rate);
      yield { name, flush, load, measure };
    }
  }
  if (flush === 'ack') return;
  const measure: Case['measure'] = (runs, rate) => runs.endToEnd(flush, rate);
  yield { name: 'end_to_end_os_mid', flush, load: 'mid', measure };
}

function formatResult({ latency, senderLateP99Ms, nodeLoopP99Ms }: LatencyResult): string {
  const [p50, p99, late, loop] = [latency.p50, latency.p99, senderLateP99Ms, nodeLoopP99Ms].map(
    (ms) => ms.toFixed(1),
  );
  return `p50 ${p50} ms, p99 ${p99} ms; p99 sender delay ${late} ms, event-loop delay ${loop} ms`;
}

const minMidRate = 70_000;

/** Returns a fraction of the peak rate, but at least the rate that the goals specify. */
function rateFor(load: Load, flush: Flush, maximum: number): number {
  switch (load) {
    case 'low':
      return Math.max(20_000, 0.1 * maximum);
    case 'mid':
      return Math.max(flush === 'os' ? minMidRate : 0, 0.5 * maximum);
    case 'high':
      return 0.75 * maximum;
  }
}

function describeConditions(runs: LatencyRuns): BenchOutcome['parity'] {
  return {
    machine: quietMachineNote,
    processes: 'one producer, three nodes, and one consumer for the end-to-end case',
    client:
      'public API of the compiled package; defaults except the buffer limit; one send per record',
    replicas: 3,
    partitions: runs.partitions,
    records: 'random bytes, 1,024 B, no key',
    open_loop:
      'a 1 ms timer sends the records that are due; latency is measured from the scheduled time',
    maximum: 'measured per flush mode after warm-up, with acks=all and 10,000 records in flight',
    warm_up: 'one unmeasured round of the cases that have a goal',
    cases: 'every acks level, flush mode and rate; --quick runs only the cases that have a goal',
    histogram: 'HdrHistogram with three significant digits, excluding warm-up; median over rounds',
    tails:
      'sender_late: send delay in the producer process; node_loop: event-loop delay of the slowest node',
    checked: 'every replica is read back and its record count and checksum are verified',
  };
}

const valueBytes = 1024;

/**
 * Runs are sized by record count. At a low rate, one disk stall would dominate the p99 of a short
 * run. At a high rate, a long run would leave the disk busy for the next one.
 */
const quickRun = { minSeconds: 2, records: 150_000 };
const fullRun = { minSeconds: 5, records: 300_000 };

/** The latency of one run, with the delays that help explain its tail. */
interface LatencyResult {
  readonly latency: LatencySummary;
  /** How far behind schedule the producer sent records. */
  readonly senderLateP99Ms: number;
  /** Delay of the event loop of the slowest node, 99th percentile. */
  readonly nodeLoopP99Ms: number;
}

const loopDelayMetric = 'highwater_event_loop_delay_p99_seconds';

/** Runs individual measurements, each on a new topic that is verified afterwards. */
class LatencyRuns {
  readonly partitions = 6;
  readonly #context: BenchContext;
  readonly #ours: LoadCluster;
  readonly #warmUpSeconds: number;
  #groups = 0;

  constructor(context: BenchContext, ours: LoadCluster) {
    this.#context = context;
    this.#ours = ours;
    this.#warmUpSeconds = context.isQuick ? 1 : 3;
  }

  /** Warms up the produce and consume paths, so that JIT compilation does not add latency. */
  async warmUp(recordsPerSecond: number): Promise<void> {
    await warmUpUntilStable(5, [
      { name: 'os', measure: () => this.#inClosedLoop('os', this.#closedCount) },
    ]);
    // The consume path is still cold.
    for (let run = 0; run < 2; run++) await this.endToEnd('os', recordsPerSecond);
  }

  /**
   * Measures peak records per second with acks=all and 10,000 in flight. It uses the duration and
   * idle machine of a latency run, because short bursts and warm pages overstate the rate.
   */
  async maximum(flush: Flush): Promise<number> {
    const atFirst = await this.#inClosedLoop(flush, this.#closedCount);
    await this.#ours.waitUntilQuiet();
    const recordsPerSecond = await this.#inClosedLoop(flush, this.#count(atFirst));
    this.#context.progress(`maximum at ${flush}: ${recordsPerSecond.toFixed(0)} records/s`);
    return recordsPerSecond;
  }

  /** Measures from the scheduled send to the acknowledgement. */
  acknowledged(
    { acks, flush }: { readonly acks: Acks; readonly flush: Flush },
    recordsPerSecond: number,
  ): Promise<LatencyResult> {
    const shape = { partitions: this.partitions, flush, valueBytes };
    return this.#ours.withTopic(shape, async (topic) => {
      await this.#ours.waitUntilQuiet();
      const paced = await this.#produceAtRate(topic, acks, recordsPerSecond);
      return { ...paced, latency: requireLatency(paced.response) };
    });
  }

  /** Measures from the scheduled send to delivery in a separate consumer process. */
  endToEnd(flush: Flush, recordsPerSecond: number): Promise<LatencyResult> {
    const shape = { partitions: this.partitions, flush, valueBytes };
    return this.#ours.withTopic(shape, async (topic) => {
      await this.#ours.waitUntilQuiet();
      const consuming = this.#ours.consumer.call({
        ...topic,
        kind: 'consume',
        group: `latency-${this.#groups++}`,
        count: this.#count(recordsPerSecond),
        isTimed: true,
        warmUp: this.#warmUpCount(recordsPerSecond),
      });
      const [consumed, paced] = await Promise.all([
        consuming,
        this.#produceAtRate(topic, 'all', recordsPerSecond, consuming),
      ]);
      return { ...paced, latency: requireLatency(consumed) };
    });
  }

  get #closedCount(): number {
    return this.#context.isQuick ? 200_000 : 1_000_000;
  }

  async #inClosedLoop(flush: Flush, count: number): Promise<number> {
    const shape = { partitions: this.partitions, flush, valueBytes };
    const { recordsPerSecond } = await this.#ours.withTopic(shape, (topic) =>
      this.#ours.produce({
        ...topic,
        kind: 'produce',
        form: 'send',
        count,
        inFlight: 10_000,
        acks: 'all',
        isKeyed: false,
      }),
    );
    return recordsPerSecond;
  }

  /**
   * Produces at a fixed rate. Verification uses the consumer process, so it first awaits `busy`.
   */
  async #produceAtRate(
    topic: LoadTopic,
    acks: Acks,
    recordsPerSecond: number,
    busy: Promise<unknown> = Promise.resolve(),
  ): Promise<Omit<LatencyResult, 'latency'> & { readonly response: LoadResponse }> {
    const count = this.#count(recordsPerSecond);
    await this.#nodeLoopP99Ms();
    const response = await this.#ours.producer.call({
      ...topic,
      kind: 'paced',
      acks,
      recordsPerSecond,
      count,
      warmUp: this.#warmUpCount(recordsPerSecond),
    });
    const nodeLoopP99Ms = await this.#nodeLoopP99Ms();
    for (const error of response.errors) this.#context.invalid(`${topic.topic}: ${error}`);
    // Fail now, or the consumer would wait forever for the missing records.
    if (response.tally.records !== count)
      throw new Error(`${topic.topic}: ${response.tally.records} of ${count} records acknowledged`);
    await busy;
    await this.#ours.verify(topic, response.tally);
    return { response, nodeLoopP99Ms, senderLateP99Ms: response.lateness?.p99 ?? Number.NaN };
  }

  /** Returns the highest p99 event-loop delay that any node reports. */
  async #nodeLoopP99Ms(): Promise<number> {
    const { nodes } = this.#ours.cluster;
    const found = await Promise.all([...nodes].map((node) => node.metric(loopDelayMetric)));
    return Math.max(...found.map((seconds) => (seconds ?? Number.NaN) * 1_000));
  }

  #count(recordsPerSecond: number): number {
    const { minSeconds, records } = this.#context.isQuick ? quickRun : fullRun;
    const seconds = Math.max(minSeconds, records / recordsPerSecond);
    return Math.floor((seconds + this.#warmUpSeconds) * recordsPerSecond);
  }

  #warmUpCount(recordsPerSecond: number): number {
    return Math.floor(this.#warmUpSeconds * recordsPerSecond);
  }
}

function requireLatency({ latency }: LoadResponse): LatencySummary {
  if (latency === undefined) throw new Error('the load worker returned no latency data');
  return latency;
}
