/**
 * Takes samples on one cluster, with generator processes that last for the whole run. It writes only
 * to topics that it creates, unless it is given one, and removes what it has created.
 */
import { randomBytes, randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../client/index.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { sharedNow } from '../lib/open-loop.ts';
import type { BenchCluster } from './clusters.ts';
import { LoadGenerator } from './load/generator.ts';
import { LatencyHistogram } from './load/latency-histogram.ts';
import type { ReadLoad, ReadResult } from './load/read-load.ts';
import { addTallies, type Tally, tallyMismatch } from './load/records.ts';
import type { WriteLoad, WriteResult } from './load/write-load.ts';
import type { FaultRoles, LocalCluster } from './local-cluster.ts';
import type { RunSettings } from './plan.ts';
import type { Figures, Scenario } from './result.ts';

export interface SamplerOptions {
  readonly cluster: BenchCluster;
  readonly settings: Pick<RunSettings, 'generators' | 'topic'>;
  /** Node's options for the generators. */
  readonly flags?: readonly string[];
  /** For faults, and for the offsets of a named topic. Both concern only the Highwater cluster. */
  readonly client: Client;
  readonly local: LocalCluster | undefined;
}

export interface SampleRequest {
  /** Records per second. Without it, the load runs at full speed. */
  readonly rate?: number | undefined;
  readonly durationMs: number;
  /** The most that the sample may store, over all replicas. */
  readonly maxDiskBytes: number;
  /** Reads as a group consumer that iterates over records, instead of over batches. */
  readonly readsInGroup?: boolean;
  /** Runs once the topic and the producers are ready, once the load has ended, and once it is read back. */
  readonly onReady?: (topic: string) => unknown;
  readonly onWritten?: (first: WriteResult) => unknown;
  readonly onRead?: () => unknown;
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
/** A later cut-off could come after a full-speed load has reached its disk limit. */
const maxCutOffDelayMs = 1_000;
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
    const { cluster, settings, flags } = options;
    const start = (): LoadGenerator => new LoadGenerator(cluster.connection, flags);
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

  /** Rejects if the sample is invalid. Loads may then still be running, and only `close` may be called. */
  async take(scenario: Scenario, request: SampleRequest): Promise<Figures> {
    const { local } = this.#options;
    if (scenario.network !== undefined) await local?.useNetwork(scenario.network);
    const target = await this.#openTarget(scenario);
    const figures = await this.#measure(scenario, request, target);
    if (this.#topics.has(target.topic)) await this.#deleteTopic(target.topic);
    if (scenario.fault !== 'none') await local?.recover();
    return figures;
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
    const hasFault = scenario.fault !== 'none';
    const controller = hasFault ? (await client.admin.describeCluster()).controller : undefined;
    const isPinned = hasFault || scenario.network !== undefined;
    const roles = isPinned ? local?.rolesFor(controller, scenario.replicationFactor) : undefined;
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

  async #measure(scenario: Scenario, request: SampleRequest, target: Target): Promise<Figures> {
    const { cluster } = this.#options;
    await this.#prepare(scenario, target);
    const before = await cluster.describeReplicas(target.topic);
    await request.onReady?.(target.topic);
    const writers = this.#writers;
    const load = planLoad(scenario, request, writers.length);
    const isTimed = load.kind === 'fixed-rate';
    const plannedMs = isTimed ? (1_000 * load.count) / load.recordsPerSecond : request.durationMs;
    const read = (end: Pick<ReadLoad, 'count' | 'isFollowing' | 'follow'>) =>
      this.#reader.read({
        ...end,
        ...{ topic: target.topic, offsets: target.offsets, compression: scenario.compression },
        ...{
          tag: this.#tag,
          idleMs: readIdleMs,
          ...(request.readsInGroup && { group: target.topic }),
        },
      });
    const startMs = sharedNow() + startDelayMs;
    const settles = mayLose(scenario) || scenario.fault === 'cut-off';
    const expectsLoss = mayLose(scenario) && scenario.acks === 'leader';
    const writing = Promise.all(
      writers.map((writer) => writer.write({ ...load, startMs, settles, expectsLoss })),
    );
    const alongside = Promise.all([
      isTimed ? read({ count: load.count * writers.length, isFollowing: true }) : undefined,
      this.#injectFault(scenario, target, startMs, plannedMs),
    ]);
    const writes = await Promise.race([writing, alongside.then(() => writing)]);
    const failure = writes.find(({ error }) => error !== undefined)?.error;
    if (failure !== undefined) throw new Error(`a send failed: ${failure}`);
    if (writes[0] !== undefined) await request.onWritten?.(writes[0]);

    if (isTimed) await this.#reader.endFollowing();
    const [followed, faultTimes] = await alongside;
    const written = addTallies(writes.map(({ tally }) => tally));
    const readBack =
      followed ??
      (await read(settles ? { count: Infinity, follow: false } : { count: written.records }));
    await request.onRead?.();
    const mismatch = checkReadBack(scenario, written, readBack.tally);
    if (mismatch !== undefined) throw new Error(mismatch);
    const after = await cluster.describeReplicas(target.topic);
    const seconds = Math.max(isTimed ? plannedMs / 1_000 : 0, ...writes.map((at) => at.seconds));
    const isFull = written.records >= load.count * writers.length;
    if (isFull && !isTimed && seconds < (faultTimes['fault_from_s'] ?? 0))
      throw new Error('the load reached the disk limit before the fault; raise --max-disk');
    const transfer = { scenario, writes, read: readBack, seconds };
    return {
      ...(request.rate === undefined
        ? speedFigures(transfer)
        : latencyFigures(transfer, request.rate)),
      ...faultTimes,
      records: written.records,
      seconds,
      lost: written.records - readBack.tally.records,
      disturbed: Number(!after.isInSync || after.leaders.join() !== before.leaders.join()),
    };
  }

  /** Injects the scenario's fault a third of the way into the load, or sooner for a cut-off. */
  async #injectFault(
    { fault }: Scenario,
    { roles }: Target,
    startMs: number,
    plannedMs: number,
  ): Promise<Figures> {
    if (fault === 'none' || roles === undefined) return {};
    const delayMs = Math.min(plannedMs / 3, fault === 'cut-off' ? maxCutOffDelayMs : Infinity);
    await sleep(startMs + delayMs - sharedNow(), undefined, { ref: false });
    const second = (): number => (sharedNow() - startMs) / 1_000;
    const from = second();
    await this.#options.local?.inject(fault, roles, plannedMs / 3);
    return { fault_from_s: from, fault_to_s: second() };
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

interface Transfer {
  readonly scenario: Scenario;
  readonly writes: readonly WriteResult[];
  readonly read: ReadResult;
  /** A fixed-rate load takes its planned time, even if its last record is acknowledged sooner. */
  readonly seconds: number;
}

/** Counts the records that arrived, which without acknowledgements may be fewer than were sent. */
function speedFigures({ scenario, writes, read, seconds }: Transfer): Figures {
  const megabytes = (read.tally.records * scenario.recordBytes) / 1e6;
  return {
    per_s: read.tally.records / seconds,
    MB_per_s: megabytes / seconds,
    writer_busy_share: Math.max(...writes.map(({ busyShare }) => busyShare)),
    ...(read.seconds >= minReadSeconds && {
      read_MB_per_s: megabytes / read.seconds,
      reader_busy_share: read.busyShare,
    }),
  };
}

function latencyFigures({ scenario, writes, read, seconds }: Transfer, rate: number): Figures {
  const percentiles = (kind: string, parts: readonly Float64Array[]): Figures => {
    const found = Object.entries(LatencyHistogram.merge(parts).percentiles());
    return Object.fromEntries(found.map(([name, ms]) => [`${kind}_${name}_ms`, ms]));
  };
  return {
    offered_per_s: rate,
    achieved_per_s: read.tally.records / seconds,
    ...(scenario.acks !== 'none' &&
      percentiles(
        'ack',
        writes.map(({ latencies }) => latencies),
      )),
    ...percentiles('e2e', [read.latencies]),
    timed_writer_busy_share: Math.max(...writes.map(({ busyShare }) => busyShare)),
    timed_reader_busy_share: read.busyShare,
  };
}

/** Losing records with their leader is what `acks=leader` allows, and what those faults are there to show. */
function mayLose({ acks, fault }: Pick<Scenario, 'acks' | 'fault'>): boolean {
  return acks === 'none' || (acks === 'leader' && (fault === 'kill-leader' || fault === 'cut-off'));
}

export function checkReadBack(
  scenario: Pick<Scenario, 'acks' | 'fault'>,
  written: Tally,
  read: Tally,
): string | undefined {
  return mayLose(scenario) && read.records < written.records
    ? undefined
    : tallyMismatch(written, read);
}
