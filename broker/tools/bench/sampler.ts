/**
 * Takes samples on one cluster, with generator processes that last for the whole run. It writes only
 * to topics that it creates, unless it is given one, and removes what it has created.
 */
import { randomBytes, randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { LoadGenerator } from '../../../client/cli/load/generator.ts';
import { LatencyHistogram } from '../../../client/cli/load/latency-histogram.ts';
import { sharedNow } from '../../../client/cli/load/open-loop.ts';
import type { ReadResult } from '../../../client/cli/load/read-load.ts';
import { addTallies, type Tally, tallyMismatch } from '../../../client/cli/load/records.ts';
import {
  intervalMs,
  type WriteLoad,
  type WriteResult,
} from '../../../client/cli/load/write-load.ts';
import type { Client } from '../../../client/index.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { BenchCluster } from './clusters.ts';
import type { FaultRoles, LocalCluster } from './local-cluster.ts';
import type { RunSettings, Sample, Scenario } from './result.ts';

export interface SamplerOptions {
  readonly cluster: BenchCluster;
  readonly settings: RunSettings;
  /** When the run began, in `sharedNow` time. */
  readonly startMs: number;
  /** For faults, and for the offsets of a named topic. Both concern only the Highwater cluster. */
  readonly client: Client;
  readonly local: LocalCluster | undefined;
}

export interface SampleRequest {
  readonly kind: Sample['kind'];
  /** Records per second. Without it, the load runs at full speed. */
  readonly rate?: number | undefined;
  readonly durationMs: number;
  /** The most that the sample may store, over all replicas. */
  readonly maxDiskBytes: number;
}

export interface SampleOutcome {
  readonly sample: Sample;
  /** Why the sample is invalid. */
  readonly error: string | undefined;
}

/** The topic of a sample, and where its records start. */
interface Target {
  readonly topic: string;
  readonly offsets?: ReadonlyMap<number, number>;
  readonly roles?: FaultRoles | undefined;
}

/** Lets every generator receive its load before the common start. */
const startDelayMs = 20;
/** A fixed-rate load is untimed at first, while its reader connects. */
const maxLeadInMs = 250;
/** Records count as missing once none has arrived for this long. */
const readIdleMs = 10_000;
/** A shorter read is mostly its first fetch, which is not timed. */
const minReadSeconds = 0.05;
/** A record's key and framing, and the header of a batch that may hold only that record. */
const recordOverheadBytes = 96;
/** Sends of this size fill the batches of all partitions of a keyed workload. */
const keyedSendBytes = 256 * 1024;

export class Sampler {
  readonly #options: SamplerOptions;
  readonly #writers: readonly LoadGenerator[];
  readonly #reader: LoadGenerator;
  readonly #prefix = `highwater-bench-${randomBytes(4).toString('hex')}`;
  readonly #tag = randomInt(1, 2 ** 32);
  /** The topics that may exist, each with its creation. */
  readonly #topics = new Map<string, Promise<unknown>>();
  #topicCount = 0;
  #isClosed = false;

  constructor(options: SamplerOptions) {
    const { cluster, settings } = options;
    const start = (): LoadGenerator => new LoadGenerator(cluster.connection);
    this.#options = options;
    this.#writers = Array.from({ length: settings.generators }, start);
    this.#reader = start();
  }

  /** Also creates an idle topic, because V8 would drop a node's optimized code with its last one. */
  async open(scenario: Scenario): Promise<void> {
    await Promise.all([...this.#writers, this.#reader].map((generator) => generator.connect()));
    if (this.#options.settings.topic !== undefined) return;
    const resident = { ...scenario, fault: 'none' } as const;
    await this.#prepare(resident, await this.#openTarget(resident));
  }

  /** After an invalid sample, loads may still be running, and only `close` may be called. */
  async take(scenario: Scenario, request: SampleRequest): Promise<SampleOutcome> {
    const target = await this.#openTarget(scenario);
    const outcome = await this.#measure(scenario, request, target);
    if (outcome.error !== undefined) return outcome;
    if (target.roles !== undefined) await this.#options.local?.recover();
    if (this.#topics.has(target.topic)) await this.#deleteTopic(target.topic);
    return outcome;
  }

  /** Stops the generators and deletes the topics. Returns those that it could not delete. */
  async close(): Promise<string[]> {
    this.#isClosed = true;
    await Promise.all([...this.#writers, this.#reader].map((generator) => generator.close()));
    if (this.#options.cluster.facts.isStartedByBench) return [];
    await Promise.allSettled(Array.from(this.#topics.keys(), (name) => this.#deleteTopic(name)));
    return [...this.#topics.keys()];
  }

  async #openTarget(scenario: Scenario): Promise<Target> {
    const { cluster, settings, client, local } = this.#options;
    if (settings.topic !== undefined) {
      const [stats] = await client.admin.topicStats({ topic: settings.topic });
      const ends = (stats?.partitions ?? []).map(
        (at) => [at.partition, Number(at.highWatermark)] as const,
      );
      return { topic: settings.topic, offsets: new Map(ends) };
    }
    const roles =
      scenario.fault === 'none'
        ? undefined
        : local?.rolesFor(
            (await client.admin.describeCluster()).controller,
            scenario.replicationFactor,
          );
    if (this.#isClosed) throw new HighwaterError('CANCELLED', 'the benchmark was stopped');
    const topic = `${this.#prefix}-${this.#topicCount++}`;
    const creation = cluster.createTopic(topic, scenario, roles?.replicas);
    this.#topics.set(topic, creation);
    await creation.catch((caught: unknown) => {
      if (HighwaterError.from(caught).code === 'PERMISSION_DENIED') this.#topics.delete(topic);
      throw caught;
    });
    return { topic, roles };
  }

  /** Waits for the creation first, which could otherwise take effect after the deletion. */
  async #deleteTopic(name: string): Promise<void> {
    await this.#topics.get(name)?.catch(() => undefined);
    await this.#options.cluster.deleteTopic(name);
    this.#topics.delete(name);
  }

  /** Divides the producers among the writers. */
  async #prepare(scenario: Scenario, { topic }: Target): Promise<void> {
    const { recordBytes: bytes, content, isKeyed } = scenario;
    const spec = { ...scenario, topic, records: { bytes, content, isKeyed, tag: this.#tag } };
    const shareOf = (at: number) => Math.ceil((scenario.producers - at) / this.#writers.length);
    await Promise.all(
      this.#writers.map((writer, at) => writer.prepare({ ...spec, producers: shareOf(at) })),
    );
  }

  async #measure(
    scenario: Scenario,
    request: SampleRequest,
    target: Target,
  ): Promise<SampleOutcome> {
    await this.#prepare(scenario, target);
    const before = await this.#options.cluster.describeReplicas(target.topic);
    const writers = this.#writers;
    const load = planLoad(scenario, request, writers.length);
    const startMs = sharedNow() + startDelayMs;
    const plannedMs = load.kind === 'fixed-rate' ? (1_000 * load.count) / load.recordsPerSecond : 0;
    const writing = Promise.all(writers.map((writer) => writer.write({ ...load, startMs })));
    const alongside = Promise.all([
      load.kind === 'fixed-rate'
        ? this.#read(scenario, target, load.count * writers.length, true)
        : undefined,
      this.#injectFault(scenario, target, startMs, plannedMs),
    ]);
    const writes = await Promise.race([writing, alongside.then(() => writing)]);
    const sample: Sample = {
      kind: request.kind,
      startSecond: (startMs - this.#options.startMs) / 1_000,
      offeredPerSecond: request.rate,
      ...writeFigures(writes, plannedMs / 1_000),
      readerBusyShare: 0,
      lost: 0,
    };
    const failure = writes.find(({ error }) => error !== undefined)?.error;
    if (failure !== undefined) return { sample, error: `a send failed: ${failure}` };

    if (load.kind === 'fixed-rate') await this.#reader.endFollowing();
    const [followed, faultSeconds] = await alongside;
    const written = addTallies(writes.map(({ tally }) => tally));
    const { tally, seconds, busyShare } =
      followed ?? (await this.#read(scenario, target, written.records, false));
    const after = await this.#options.cluster.describeReplicas(target.topic);
    return {
      sample: {
        ...sample,
        readPerSecond: followed || seconds < minReadSeconds ? undefined : tally.records / seconds,
        endToEnd: followed && LatencyHistogram.merge([followed.latencies]).percentiles(),
        readerBusyShare: busyShare,
        lost: Math.max(0, written.records - tally.records),
        isDisturbed: !after.isInSync || after.leaders.join() !== before.leaders.join(),
        faultSeconds,
      },
      error: checkReadBack(scenario, written, tally),
    };
  }

  #read(
    { compression }: Scenario,
    { topic, offsets }: Target,
    count: number,
    isFollowing: boolean,
  ): Promise<ReadResult> {
    const end = { count, isFollowing, idleMs: readIdleMs };
    return this.#reader.read({ topic, offsets, compression, tag: this.#tag, ...end });
  }

  /** Injects the scenario's fault a third of the way into the load. */
  async #injectFault(
    { fault }: Scenario,
    { roles }: Target,
    startMs: number,
    plannedMs: number,
  ): Promise<Sample['faultSeconds']> {
    if (roles === undefined) return undefined;
    await sleep(startMs + plannedMs / 3 - sharedNow(), undefined, { ref: false });
    const second = (): number => (sharedNow() - startMs) / 1_000;
    const from = second();
    await this.#options.local?.inject(fault, roles, plannedMs / 3);
    return [from, second()];
  }
}

/** The load of each of `writers` processes. */
function planLoad(
  scenario: Scenario,
  { rate, durationMs, maxDiskBytes }: SampleRequest,
  writers: number,
): WriteLoad {
  const { recordBytes, replicationFactor, windowBytes, producers } = scenario;
  const storedBytes = (recordBytes + recordOverheadBytes) * replicationFactor;
  const maxCount = Math.max(1, Math.floor(maxDiskBytes / storedBytes / writers));
  if (rate !== undefined) {
    const recordsPerSecond = rate / writers;
    const count = Math.min(maxCount, Math.ceil((recordsPerSecond * durationMs) / 1_000));
    const leadInMs = Math.min(maxLeadInMs, (200 * (count - 1)) / recordsPerSecond);
    return { kind: 'fixed-rate', count, recordsPerSecond, leadInMs };
  }
  const share = windowBytes / producers;
  const sendBytes = Math.min(share / 2, scenario.isKeyed ? keyedSendBytes : scenario.batchBytes);
  // Framing takes a few bytes per record, and a send that overflows its batch would leave a tiny one.
  const recordsPerSend = Math.max(1, Math.floor(sendBytes / (recordBytes + 16)));
  const sendsInFlight = Math.max(1, Math.round(share / (recordsPerSend * recordBytes)));
  return { kind: 'full-speed', count: maxCount, durationMs, recordsPerSend, sendsInFlight };
}

/** A fixed-rate load takes at least `plannedSeconds`, even if its last record is acknowledged sooner. */
function writeFigures(writes: readonly WriteResult[], plannedSeconds: number) {
  const { records } = addTallies(writes.map(({ tally }) => tally));
  const seconds = Math.max(plannedSeconds, ...writes.map((write) => write.seconds));
  const length = Math.max(...writes.map(({ timeline }) => timeline.length));
  const intervals = Array.from({ length }, (_, at) =>
    writes.flatMap((write) => write.timeline[at] ?? []),
  );
  return {
    records,
    seconds,
    recordsPerSecond: records === 0 ? 0 : records / seconds,
    ack: LatencyHistogram.merge(writes.map(({ latencies }) => latencies)).percentiles(),
    writerBusyShare: Math.max(...writes.map(({ busyShare }) => busyShare)),
    timeline: {
      intervalMs,
      records: intervals.map((parts) => parts.reduce((sum, part) => sum + part.records, 0)),
      maxAckMs: intervals.map((parts) =>
        Number(Math.max(0, ...parts.map((part) => part.maxLatencyMs)).toPrecision(3)),
      ),
    },
  };
}

/** Losing records with their leader is what `acks=leader` allows, and what that fault is there to show. */
export function checkReadBack(
  { acks, fault }: Pick<Scenario, 'acks' | 'fault'>,
  written: Tally,
  read: Tally,
): string | undefined {
  const mayLose = acks === 'leader' && fault === 'kill-leader';
  return mayLose && read.records < written.records ? undefined : tallyMismatch(written, read);
}
