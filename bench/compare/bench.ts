/**
 * Compares Highwater with Apache Kafka and NATS JetStream. A row is named after its load and its system:
 * `highwater` and `kafka` both get franz-go, and `own_client` is Highwater under its own client.
 */
import type { Figures } from '../../tools/bench/result.ts';
import type { Contenders } from '../../tools/bench/run.ts';
import { type Bench, type BenchContext } from '../bench.ts';
import { type OwnClient, openOwnClient } from '../harness/own-client.ts';
import { waitForQuietMachine } from '../harness/page-cache.ts';
import { driverNote } from '../peers/driver.ts';
import { driverProgram, kafkaVersion, natsVersion, requireInstalled } from '../peers/locations.ts';
import { jvmFlags, kafkaSettings, startKafka, startNats } from '../peers/peer-cluster.ts';
import { compareRegions, regionsNote } from './regions.ts';
import { type Flush, partitionCount, System, startSystem } from './system.ts';
import {
  isWorkload,
  type WorkloadName,
  workloadNames,
  workloadNotes,
  workloads,
} from './workloads.ts';

/**
 * Each of these is a workload or a method of `Comparison`. The many small requests of the first warm up
 * the code that later ones use. A restarted node is cold, so `failover` is the last on these clusters.
 */
const loads = [
  ...workloadNames,
  'transactions',
  'bulk',
  'flushed',
  'latency',
  'queue',
  'nats',
  'failover',
] as const;

const conditions = {
  clusters:
    'three nodes each, three replicas, on one machine with the client; idle clusters keep running',
  records: `1,024 random bytes, no key, ${partitionCount} partitions, a new topic per round, which is read back`,
  ...workloadNotes,
  client: driverNote,
  highwater: 'no flags for Node, apart from the probe that reads the heap statistics',
  own_client: 'sendBatch with 32 MiB in flight; a group consumer that iterates over records',
  kafka: kafkaVersion,
  kafka_settings: [...jvmFlags, ...kafkaSettings].join(' '),
  warm_up:
    'small batches, then Kafka: 3 to 10 rounds, until two agree within 15%; Highwater: 2 rounds',
  bulk: '1 GB per round, acknowledged from the page cache, and read from it after writeback',
  flushed: 'the same with flush=ack on Highwater and flush.messages=1 on Kafka',
  latency:
    'open loop at half the throughput of the slowest system; includes the linger, but not the first second',
  transactions:
    'one producer, 10 records over 3 partitions with flush=os; coordinator logs at their default durability',
  queue:
    '8 share consumers drain 1 GB (250 MB with --quick) and accept every record; both sides flush their share state',
  nats: `${natsVersion}, nats.go, 6 file streams, fast batch publishing; 250 MB per round with --quick; not interleaved`,
  failover:
    'one partition, 1,000 records/s, client and failure detection at their defaults, metadata older than 5 s; Kafka has one trial with --quick',
  regions: regionsNote,
};

export const compareBench: Bench = {
  purpose: 'Highwater against a warm Apache Kafka, and NATS JetStream. Run "npm run peers" first.',
  rows: [...loads, 'regions'],
  async measure(context) {
    const { run, rows, isQuick, scale } = context;
    requireInstalled(driverProgram);
    const size = { rounds: isQuick ? 3 : 7, seconds: (isQuick ? 6 : 20) * scale };
    if (loads.some((name) => rows.includes(name))) await compareOnLoopback(context, size);
    if (rows.includes('regions'))
      await compareRegions(context, size.rounds, size.seconds).catch((error: unknown) =>
        run.invalid(`regions: ${String(error)}`),
      );
    return conditions;
  },
};

interface Size {
  readonly rounds: number;
  /** The length of a timed round. */
  readonly seconds: number;
}

async function compareOnLoopback(context: BenchContext, size: Size): Promise<void> {
  await using kafka = await startKafka(context.directory);
  await using highwater = await startSystem(context);
  await using ownClient = await openOwnClient(context, highwater.local, []);
  const systems = { highwater: highwater.system, kafka: new System('kafka', kafka) };
  const comparison = new Comparison(context, size, systems, ownClient);
  for (const load of loads.filter((name) => context.rows.includes(name)))
    await (isWorkload(load) ? comparison.workload(load) : comparison[load]()).catch(
      (error: unknown) => context.run.invalid(`${load}: ${String(error)}`),
    );
}

const everySystem = ['highwater', 'kafka'] as const;
type SystemName = (typeof everySystem)[number];
type Round = (system: System) => Promise<Figures>;

class Comparison {
  readonly #context: BenchContext;
  readonly #size: Size;
  readonly #systems: Readonly<Record<SystemName, System>>;
  readonly #ownClient: OwnClient;
  /** The size of a bulk round, and of one in the rows that pay for each record. */
  readonly #records: { readonly bulk: number; readonly short: number };
  #isWarm = false;

  constructor(
    context: BenchContext,
    size: Size,
    systems: Readonly<Record<SystemName, System>>,
    ownClient: OwnClient,
  ) {
    const bulk = Math.ceil(1_000_000 * context.scale);
    this.#context = context;
    this.#size = size;
    this.#systems = systems;
    this.#ownClient = ownClient;
    this.#records = { bulk, short: Math.ceil(bulk / (context.isQuick ? 4 : 1)) };
  }

  async workload(name: WorkloadName): Promise<void> {
    const { run } = this.#context;
    const lasting =
      (length: number): Round =>
      (system) =>
        system.run(workloads[name], length * this.#size.seconds);
    // Kafka's rate of small requests rises so slowly that rounds agree long before it is warm.
    if (name === 'awaited') await this.#warmUpLonger(name, lasting(3), lasting(25));
    await run.warmUpUntilStable('cpu_us_per_record', this.#rows(['kafka'], name, lasting(1)));
    await run.warmUp(2, this.#rows(['highwater'], name, lasting(1)));
    await this.#measure(name, this.#rows(everySystem, name, lasting(1)));
  }

  async bulk(): Promise<void> {
    await this.#warmUpBulk();
    await this.#measure('bulk', this.#bulkRows('bulk', 'os'));
  }

  async flushed(): Promise<void> {
    await this.#warmUpBulk();
    const rows = this.#bulkRows('flushed', 'ack');
    await this.#context.run.warmUp(1, rows);
    await this.#measure('flushed', rows);
  }

  async latency(): Promise<void> {
    const { run, rows, directory } = this.#context;
    const { seconds } = this.#size;
    if (!rows.includes('bulk')) await this.bulk();
    const rate = Math.min(...everySystem.map((name) => run.median(`bulk_${name}`, 'MB_per_s'))) / 2;
    if (Number.isNaN(rate)) throw new Error('the rate depends on the bulk row, which failed');
    // A light load makes as many requests, and leaves CPU time for the JIT compilers.
    const light =
      (length: number): Round =>
      (system) =>
        system.latency(rate / 4, length * seconds);
    await this.#warmUpLonger('latency', light(1), light(5));
    const contenders = this.#rows(everySystem, 'latency', async (system) => {
      await waitForQuietMachine(directory, seconds * 1000);
      return system.latency(rate, seconds);
    });
    await run.warmUp(1, contenders);
    await this.#measure('latency', contenders);
  }

  async transactions(): Promise<void> {
    const { run } = this.#context;
    const { seconds } = this.#size;
    const round: Round = (system) => system.transactions(seconds);
    // One producer warms a coordinator so slowly that rounds agree while it is still speeding up.
    const many =
      (length: number): Round =>
      (system) =>
        system.transactions(length * seconds, 8);
    await this.#warmUpLonger('transactions', many(2), many(12));
    await run.warmUpUntilStable('per_s', this.#rows(['kafka'], 'transactions', round));
    await run.warmUp(1, this.#rows(['highwater'], 'transactions', round));
    await this.#measure('transactions', this.#rows(everySystem, 'transactions', round));
  }

  async queue(): Promise<void> {
    const { run } = this.#context;
    for (const name of everySystem) await this.#systems[name].fillQueue(this.#records.short);
    const round: Round = (system) => system.drainQueue();
    await run.warmUp(5, this.#rows(everySystem, 'queue', round));
    await run.warmUpUntilStable('per_s', this.#rows(['kafka'], 'queue', round));
    await this.#measure('queue', this.#rows(everySystem, 'queue', round));
  }

  /** NATS is compiled ahead of time, so it needs no warm-up, and shorter rounds are fair to it. */
  async nats(): Promise<void> {
    await using cluster = await startNats(this.#context.directory);
    const nats = new System('nats', cluster);
    await this.#context.run.measure(this.#size.rounds, {
      bulk_nats: () => nats.throughput(this.#records.short, 'os'),
      awaited_nats: () => nats.run(workloads.awaited, this.#size.seconds),
    });
  }

  async failover(): Promise<void> {
    const { run, isQuick } = this.#context;
    const round: Round = (system) => system.killLeader();
    await run.measure(this.#size.rounds, this.#rows(['highwater'], 'failover', round));
    // Kafka's gap is set by its session timeout, and each trial takes about half a minute.
    await run.measure(isQuick ? 1 : 3, this.#rows(['kafka'], 'failover', round));
  }

  async #warmUpBulk(): Promise<void> {
    if (this.#isWarm) return;
    const { run } = this.#context;
    const { bulk_kafka: kafka, ...others } = this.#bulkRows('bulk', 'os');
    // Both sides start with many small batches, because JIT compilers count calls and not bytes.
    const small: Round = (system) =>
      system.throughput(Math.ceil(this.#records.bulk / 10), 'os', 16 * 1024);
    await run.warmUp(1, this.#rows(everySystem, 'bulk', small));
    await run.warmUpUntilStable('MB_per_s', kafka ? { bulk_kafka: kafka } : {});
    await run.warmUp(2, others);
    this.#isWarm = true;
  }

  #warmUpLonger(load: string, onOurs: Round, onKafka: Round): Promise<void> {
    const rows = {
      ...this.#rows(['highwater'], load, onOurs),
      ...this.#rows(['kafka'], load, onKafka),
    };
    return this.#context.run.warmUp(1, rows);
  }

  #bulkRows(load: string, flush: Flush): Contenders {
    return {
      [`${load}_own_client`]: () => this.#systems.highwater.ownThroughput(this.#ownClient, flush),
      ...this.#rows(everySystem, load, (system) => system.throughput(this.#records.bulk, flush)),
    };
  }

  #rows(names: readonly SystemName[], load: string, round: Round): Contenders {
    return Object.fromEntries(
      names.map((name) => [`${load}_${name}`, () => round(this.#systems[name])]),
    );
  }

  /** Also divides each rate by Kafka's in the same round. */
  async #measure(load: string, rows: Contenders): Promise<void> {
    const { run } = this.#context;
    await run.measure(this.#size.rounds, rows);
    for (const row of Object.keys(rows).filter((name) => !name.endsWith('kafka')))
      for (const figure of ['per_s', 'MB_per_s', 'read_per_s', 'read_MB_per_s'])
        run.addRatio(row, `${figure}_vs_kafka`, figure, `${load}_kafka`);
  }
}
