/** Compares consume throughput, latency at half the slower system's peak rate, and memory use. */

import type { BenchContext } from '../harness/bench.ts';
import { type LatencyBucket, LatencyBuckets } from '../harness/latency-buckets.ts';
import { rssMegabytes } from '../harness/machine.ts';
import { median } from '../harness/rounds.ts';
import { kafkaConsume, kafkaOpenLoop, kafkaProduce } from '../peers/kafka-tools.ts';
import { batchBytesInFlight } from './contestants.ts';
import type { Plan } from './plan.ts';
import type { Findings } from './report.ts';
import type { KafkaSide, Systems } from './systems.ts';

/** The workload for the consume and latency comparisons. */
const scenarioLoad = { partitions: 1, flush: 'os', valueBytes: 1024 } as const;

const { valueBytes } = scenarioLoad;

export async function compareConsuming(
  { progress }: BenchContext,
  plan: Plan,
  systems: Systems,
  { figures, samples }: Findings,
): Promise<void> {
  progress('consuming');
  const warm = (): Promise<void> => systems.ours.warm(plan.consumeRecords * valueBytes);
  await warm();
  const mine = await measureOurConsume(systems, plan.consumeRecords, plan.rounds);
  samples['consume: highwater'] = mine;
  if ('missing' in systems.kafka) return;
  await warm();
  const theirs = await measureKafkaConsume(systems.kafka, plan.consumeRecords, plan.rounds);
  samples['consume: kafka'] = theirs;
  figures['consume_1KB_vs_kafka'] = median(mine) / median(theirs);
}

export async function compareHalfLoad(
  { progress, invalid }: BenchContext,
  plan: Plan,
  systems: Systems,
  found: Findings,
): Promise<void> {
  const { kafka } = systems;
  const { figures, samples } = found;
  if ('missing' in kafka) return;
  const slower = Math.min(fastest(samples, 'highwater'), fastest(samples, 'kafka'));
  const recordsPerSecond = Math.round((slower * 1e6) / valueBytes / 2);
  const load = { recordsPerSecond, seconds: plan.halfLoadSeconds };
  const rounds = new Map<string, RoundLatency[]>();
  const keep = (name: string, round: RoundLatency): void => {
    rounds.set(name, [...(rounds.get(name) ?? []), round]);
    for (const error of round.errors ?? []) invalid(`half load, ${name}: ${error}`);
  };
  // Discard each system's first round: a cold open loop only measures its startup backlog.
  const warm = (): Promise<void> => systems.ours.warm(recordsPerSecond * load.seconds * valueBytes);
  await ourLatency(systems, load);
  for (const linger of kafkaLingers)
    await kafkaLatency(kafka, load, { topic: `half-cold-linger-${linger}`, linger });
  for (let round = 0; round < plan.rounds; round++) {
    progress(`latency at ${recordsPerSecond} records/s, ${round + 1}/${plan.rounds}`);
    await warm();
    keep('highwater', await ourLatency(systems, load));
    for (const linger of kafkaLingers) {
      const topic = `half-${round}-linger-${linger}`;
      await warm();
      keep(`kafka java, linger ${linger}`, await kafkaLatency(kafka, load, { topic, linger }));
    }
  }
  for (const [name, latencies] of rounds) addLatency(found, name, latencies);
  const medians = [...rounds].map(([name, latencies]) => ({
    isOurs: name === 'highwater',
    p99: median(latencies.map(({ p99 }) => p99)),
  }));
  const best = (isOurs: boolean): number =>
    Math.min(...medians.filter((entry) => entry.isOurs === isOurs).map(({ p99 }) => p99));
  figures['half_load_records_per_s'] = recordsPerSecond;
  figures['p99_half_load_vs_kafka'] = best(true) / best(false);
}

function addLatency(
  { samples, figures, histograms }: Findings,
  name: string,
  latencies: readonly RoundLatency[],
): void {
  const buckets = new LatencyBuckets();
  for (const round of latencies) buckets.add(round.buckets);
  histograms[`half load: ${name}`] = buckets.all;
  for (const percentile of ['p50', 'p99'] as const) {
    const values = latencies.map((round) => round[percentile]);
    samples[`${percentile}_ms at half load: ${name}`] = values;
    figures[`${percentile}_ms at half load: ${name}`] = median(values);
  }
}

/** Returns a system's best median MB/s in the `os_1KB` row, at this workload's partition count. */
function fastest(samples: Findings['samples'], system: string): number {
  const partitions = `, ${scenarioLoad.partitions} p`;
  const medians = Object.entries(samples)
    .filter(([name]) => name.startsWith(`os_1KB: ${system}`) && name.endsWith(partitions))
    .map(([, values]) => median(values));
  return Math.max(...medians);
}

/** Records each system's mean resident memory per node. Call it after the load stages. */
export function compareMemory(systems: Systems, { figures }: Findings): void {
  const mean = (nodes: Iterable<{ readonly pid: number }>): number => {
    const sizes = [...nodes].map(({ pid }) => rssMegabytes(pid));
    return sizes.reduce((sum, size) => sum + size, 0) / sizes.length;
  };
  const mine = mean(systems.ours.cluster.nodes);
  figures['rss_MB: highwater'] = mine;
  if (!('missing' in systems.nats)) figures['rss_MB: nats'] = mean(systems.nats.cluster.nodes);
  if ('missing' in systems.kafka) return;
  const theirs = mean(systems.kafka.cluster.nodes);
  figures['rss_MB: kafka'] = theirs;
  figures['rss_vs_kafka'] = mine / theirs;
}

/** Fills a topic, then reads it from the start `rounds` times. Returns MB/s per round. */
async function measureOurConsume(
  { ours }: Systems,
  count: number,
  rounds: number,
): Promise<number[]> {
  return ours.withTopic(scenarioLoad, async (topic) => {
    const request = {
      ...topic,
      form: 'batch',
      inFlight: batchBytesInFlight,
      count,
      acks: 'all',
      isKeyed: false,
    } as const;
    await ours.produce({ kind: 'produce', ...request });
    const found: number[] = [];
    for (let round = 0; round < rounds; round++) {
      const group = `${topic.topic}-${round}`;
      const job = { ...topic, group, count, isTimed: false, warmUp: 0 } as const;
      const { seconds, tally } = await ours.consumer.call({ kind: 'consume', ...job });
      if (tally.records !== count) throw new Error(`consumed ${tally.records} records of ${count}`);
      found.push((count * valueBytes) / 1e6 / seconds);
    }
    return found;
  });
}

/** Returns MB/s per round as `ConsumerPerformance` reports it, excluding the group join. */
async function measureKafkaConsume(
  { cluster, tools }: KafkaSide,
  count: number,
  rounds: number,
): Promise<number[]> {
  const topic = 'kafka-consume';
  const { bootstrap } = cluster;
  await cluster.createTopic(topic, 1, false);
  const settings = { 'batch.size': 262_144, 'linger.ms': 10 };
  const job = { bootstrap, topic, records: count, warmUp: 0, recordBytes: valueBytes, settings };
  await kafkaProduce(tools, job);
  const found: number[] = [];
  for (let round = 0; round < rounds; round++) {
    const { records, megabytesPerSecond } = await kafkaConsume(tools, {
      bootstrap,
      topic,
      records: count,
    });
    if (records < count)
      throw new Error(`Kafka's consumer read only ${records} of ${count} records`);
    found.push(megabytesPerSecond);
  }
  await cluster.deleteTopic(topic);
  return found;
}

interface HalfLoad {
  readonly recordsPerSecond: number;
  readonly seconds: number;
}

/** Latencies of one round in ms, measured from each record's scheduled send time. */
interface RoundLatency {
  readonly p50: number;
  readonly p99: number;
  readonly buckets: readonly LatencyBucket[];
  /** Messages of failed sends. Any failure invalidates the run. */
  readonly errors?: readonly string[];
}

/** Length of the warm-up, as a fraction of the measured time. */
const warmUpShare = 1 / 3;

async function ourLatency(
  { ours }: Systems,
  { recordsPerSecond, seconds }: HalfLoad,
): Promise<RoundLatency> {
  return ours.withTopic(scenarioLoad, async (topic) => {
    const warmUp = Math.round(recordsPerSecond * seconds * warmUpShare);
    const count = Math.round(recordsPerSecond * seconds) + warmUp;
    const request = { ...topic, acks: 'all', recordsPerSecond, count, warmUp } as const;
    const { errors, tally, latency, buckets } = await ours.producer.call({
      kind: 'paced',
      ...request,
    });
    await ours.verify(topic, tally);
    if (latency === undefined || buckets === undefined)
      throw new Error('the load worker returned no latency data');
    return { p50: latency.p50, p99: latency.p99, buckets, errors };
  });
}

/** The `linger.ms` values tried for Kafka. The better result is used. */
const kafkaLingers = ['5', '0'] as const;

async function kafkaLatency(
  { cluster, tools }: KafkaSide,
  { recordsPerSecond, seconds }: HalfLoad,
  { topic, linger }: { readonly topic: string; readonly linger: string },
): Promise<RoundLatency> {
  await cluster.createTopic(topic, 1, false);
  const found = await kafkaOpenLoop(tools, {
    bootstrap: cluster.bootstrap,
    topic,
    valueBytes,
    recordsPerSecond,
    count: Math.round(recordsPerSecond * seconds),
    warmUp: Math.round(recordsPerSecond * seconds * warmUpShare),
    settings: { 'linger.ms': linger },
  });
  await cluster.deleteTopic(topic);
  return found;
}
