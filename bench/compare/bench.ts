/**
 * Compares Highwater with Apache Kafka and NATS JetStream. In the names of figures, `kafka` and
 * `same_client` are Kafka and Highwater under franz-go, `image` is the latter on the container image's
 * version of Node, and `own_client` is Highwater under its own client.
 */
import { ProcessCluster } from '../../broker/testing/process-cluster.ts';
import type { Bench, BenchContext, Goal, Parity } from '../harness/bench.ts';
import type { Figures } from '../harness/figures.ts';
import { waitForQuietMachine } from '../harness/page-cache.ts';
import { HeapProbe } from '../harness/request-costs.ts';
import { type Contenders, Rounds } from '../harness/rounds.ts';
import { driverNote, driverValueBytes } from '../load/driver.ts';
import { LoadCluster, warmUpLoad } from '../load/load-cluster.ts';
import {
  driverProgram,
  imageNode,
  imageNodeVersion,
  kafkaVersion,
  natsVersion,
  requireInstalled,
} from '../peers/locations.ts';
import { jvmFlags, kafkaSettings, startKafka, startNats } from '../peers/peer-cluster.ts';
import { presentComparison } from './presentation.ts';
import { type Flush, partitionCount, System } from './system.ts';
import {
  isWorkload,
  type WorkloadName,
  workloadNames,
  workloadNotes,
  workloads,
} from './workloads.ts';

/**
 * Each row is a workload or a method of `Comparison`. The many small requests of the first rows warm up
 * the code that later rows use. A restarted node is cold, so `failover` comes last.
 */
const rows = [
  ...workloadNames,
  'transactions',
  'throughput',
  'flushed',
  'latency',
  'queue',
  'nats',
  'failover',
] as const;
type Row = (typeof rows)[number];

/** The figures of each workload that are divided by Kafka's, with the goal for that ratio. */
const workloadGoals: Record<WorkloadName, Record<string, Goal['goal']>> = {
  awaited: { per_s: { atLeast: 2 } },
  awaited_flushed: { per_s: { atLeast: 1.5 } },
  keyed: { per_s: { atLeast: 1.5 }, read_per_s: { atLeast: 1 } },
  lz4: { per_s: { atLeast: 1.5 } },
  zstd: { per_s: { atLeast: 1.5 } },
  quiet: { p50_ms: { atMost: 1 }, p99_ms: { atMost: 1 } },
  busy: { p50_ms: { atMost: 1 }, p99_ms: { atMost: 1 } },
};

const goals: ReadonlyArray<Goal & { readonly row: Row }> = [
  ...workloadNames.flatMap((row) =>
    Object.entries(workloadGoals[row]).map(([figure, goal]) => ({
      row,
      key: `${row}_${figure}_vs_kafka`,
      goal,
      meaning: `${figure.endsWith('per_s') ? 'records per second' : 'time from producer to consumer'} ÷ Kafka`,
    })),
  ),
  {
    row: 'throughput',
    key: 'same_client_produce_vs_kafka',
    goal: { atLeast: 1.5 },
    meaning: 'write throughput ÷ Kafka, both with franz-go',
  },
  {
    row: 'throughput',
    key: 'same_client_consume_vs_kafka',
    goal: { atLeast: 1 },
    meaning: 'read throughput ÷ Kafka, both with franz-go',
  },
  {
    row: 'throughput',
    key: 'os_1KB_vs_kafka_best',
    goal: { atLeast: 2 },
    meaning: 'write throughput with our client ÷ Kafka with franz-go',
  },
  {
    row: 'throughput',
    key: 'consume_1KB_vs_kafka',
    goal: { atLeast: 1 },
    meaning: 'read throughput with our client ÷ Kafka with franz-go',
  },
  {
    row: 'flushed',
    key: 'ack_1KB_vs_kafka_best',
    goal: { atLeast: 2 },
    meaning: 'flushed write throughput with our client ÷ Kafka with franz-go',
  },
  {
    row: 'latency',
    key: 'same_client_p99_vs_kafka',
    goal: { atMost: 1 },
    meaning: 'p99 time to acknowledgement ÷ Kafka',
  },
  {
    row: 'transactions',
    key: 'transactions_vs_kafka',
    goal: { atLeast: 1 },
    meaning: 'commits per second ÷ Kafka',
  },
  {
    row: 'queue',
    key: 'queue_vs_kafka',
    goal: { atLeast: 1 },
    meaning: 'records that a share group acknowledges per second ÷ Kafka',
  },
  {
    row: 'failover',
    key: 'same_client_kill_gap_ms',
    goal: { atMost: 1000 },
    meaning: 'longest gap between acknowledgements when the leader is killed',
  },
];

const parity: Parity = {
  clusters:
    'three nodes each, three replicas, on one machine with the client; idle clusters keep running',
  records: `1,024 random bytes, no key, ${partitionCount} partitions, a new topic per round`,
  node_flags: 'none, apart from the probe that reads the heap statistics of the nodes',
  ...workloadNotes,
  same_client: driverNote,
  image: `the same build on Node ${imageNodeVersion}, under franz-go`,
  own_client: 'sendBatch with 32 MiB in flight; a group consumer that iterates over records',
  kafka: [kafkaVersion, jvmFlags.join(' '), ...kafkaSettings],
  warm_up:
    'small batches, then Kafka: 3 to 6 rounds, until two agree within 15%; Highwater: 2 rounds per client',
  throughput: '1 GB per round, acknowledged from the page cache, and read from it after writeback',
  flushed: 'the same with flush=ack on Highwater and flush.messages=1 on Kafka',
  latency:
    'open loop at half the throughput of the slower system; includes the linger, but not the first second',
  transactions:
    'one producer, 10 records over 3 partitions with flush=os; coordinator logs at their default durability',
  queue:
    '8 share consumers drain 1 GB (250 MB with --quick) and accept every record; a new group per round, at its defaults',
  nats: `${natsVersion}, nats.go, 6 file streams, an acknowledgement per message, 8,192 in flight; 250 MB per round with --quick; not interleaved`,
  failover:
    'one partition, 1,000 records/s, client and failure detection at their defaults, metadata older than 5 s; Kafka has one trial with --quick',
  checked: 'every round is read back, and its record count and fingerprints must match',
};

export const compareBench: Bench = {
  name: 'compare',
  purpose: 'Highwater against a warm Apache Kafka, and NATS JetStream. Run "npm run peers" first.',
  goals,
  rows,
  present: presentComparison,
  async run(context) {
    requireInstalled(driverProgram);
    requireInstalled(imageNode);
    context.progress('starting Kafka');
    await using kafka = await startKafka(await context.freshDirectory('kafka'));
    context.progress('starting Highwater');
    const probe = new HeapProbe();
    await using ours = await LoadCluster.start(
      await context.freshDirectory('highwater'),
      context.invalid,
      { ...probe.options, clientFlags: [] },
    );
    await using image = await startOnImageNode(context);
    const rounds = new Rounds(context);
    const systems = {
      same_client: new System('highwater', probe.attach(ours.cluster)),
      kafka: new System('kafka', kafka),
      image: image.system,
    };
    await systems.same_client.createResidentTopic();
    await systems.image.createResidentTopic();
    const comparison = new Comparison(context, rounds, ours, systems);
    for (const row of rows.filter((name) => context.rows.includes(name))) {
      context.progress(`row ${row}`);
      await (isWorkload(row) ? comparison.workload(row) : comparison[row]()).catch(
        (error: unknown) => context.invalid(`${row}: ${String(error)}`),
      );
    }
    const unselected = goals.filter(({ row }) => !context.rows.includes(row));
    const skipped = Object.fromEntries(
      unselected.map(({ key }) => [key, 'not selected by --rows']),
    );
    return { ...rounds.summarize(), parity, skipped };
  },
};

async function startOnImageNode(context: BenchContext) {
  const probe = new HeapProbe();
  const directory = await context.freshDirectory('image');
  const options = { nodes: 3, directory, execPath: imageNode, ...probe.options };
  const cluster = await ProcessCluster.start(options);
  const system = new System('highwater', probe.attach(cluster));
  return { system, [Symbol.asyncDispose]: () => cluster.stop() };
}

/** Kafka is in the middle, so that it runs next to both systems that are compared with it. */
const everySystem = ['same_client', 'kafka', 'image'] as const;
const highwaterSystems = ['same_client', 'image'] as const;
type SystemName = (typeof everySystem)[number];
type Round = (system: System) => Promise<Figures>;

class Comparison {
  readonly #context: BenchContext;
  readonly #rounds: Rounds;
  readonly #load: LoadCluster;
  readonly #systems: Readonly<Record<SystemName, System>>;
  readonly #roundCount: number;
  /** The size of a throughput round. */
  readonly #records: number;
  /** The size of a round in the rows that pay for each record. */
  readonly #shortRoundRecords: number;
  /** The length of a timed round. */
  readonly #seconds: number;
  #isWarm = false;

  constructor(
    context: BenchContext,
    rounds: Rounds,
    load: LoadCluster,
    systems: Readonly<Record<SystemName, System>>,
  ) {
    this.#context = context;
    this.#rounds = rounds;
    this.#load = load;
    this.#systems = systems;
    this.#roundCount = context.isQuick ? 3 : 7;
    this.#records = Math.ceil(1_000_000 * context.scale);
    this.#shortRoundRecords = Math.ceil(this.#records / (context.isQuick ? 4 : 1));
    this.#seconds = (context.isQuick ? 6 : 20) * context.scale;
  }

  async workload(name: WorkloadName): Promise<void> {
    const rounds = this.#rounds;
    const lasting =
      (length: number): Round =>
      (system) =>
        system.run(workloads[name], length * this.#seconds);
    // Kafka's rate of small requests rises so slowly that rounds agree long before it is warm.
    if (name === 'awaited')
      await rounds.warmUp(1, {
        ...this.#contenders(highwaterSystems, 'long_load', lasting(3)),
        ...this.#contenders(['kafka'], 'long_load', lasting(25)),
      });
    await rounds.warmUpUntilStable(
      'cpu_us_per_record',
      this.#contenders(['kafka'], name, lasting(1)),
    );
    await rounds.warmUp(2, this.#contenders(highwaterSystems, name, lasting(1)));
    await rounds.measure(this.#roundCount, this.#contenders(everySystem, name, lasting(1)));
    for (const figure of Object.keys(workloadGoals[name]))
      this.#addRatios(`${name}_${figure}_vs_kafka`, `${name}_${figure}`);
  }

  async throughput(): Promise<void> {
    const rounds = this.#rounds;
    await this.#warmUp();
    await rounds.measure(this.#roundCount, this.#throughputRounds('os'));
    this.#addRatios('same_client_produce_vs_kafka', 'produce_MB_per_s');
    this.#addRatios('same_client_consume_vs_kafka', 'consume_MB_per_s');
    rounds.addRatio(
      'os_1KB_vs_kafka_best',
      'own_client_produce_MB_per_s',
      'kafka_produce_MB_per_s',
    );
    rounds.addRatio(
      'consume_1KB_vs_kafka',
      'own_client_consume_MB_per_s',
      'kafka_consume_MB_per_s',
    );
  }

  async latency(): Promise<void> {
    const rounds = this.#rounds;
    const seconds = this.#seconds;
    if (!this.#context.rows.includes('throughput')) await this.throughput();
    const rate =
      Math.min(...everySystem.map((name) => rounds.median(`${name}_produce_MB_per_s`))) / 2;
    if (Number.isNaN(rate)) throw new Error('the rate depends on the throughput row, which failed');
    const round: Round = (system) => system.latency(rate, seconds);
    // A light load makes as many requests, and leaves CPU time for the JIT compilers.
    await rounds.warmUp(1, {
      ...this.#contenders(highwaterSystems, 'light_load', (system) =>
        system.latency(rate / 4, seconds),
      ),
      ...this.#contenders(['kafka'], 'light_load', (system) =>
        system.latency(rate / 4, 5 * seconds),
      ),
    });
    await rounds.warmUp(1, this.#contenders(everySystem, 'latency', round));
    await rounds.measure(
      this.#roundCount,
      this.#contenders(everySystem, 'latency', async (system) => {
        await waitForQuietMachine(this.#load.cluster.directory, seconds * 1000);
        return round(system);
      }),
    );
    this.#addRatios('same_client_p99_vs_kafka', 'latency_p99_ms');
  }

  async flushed(): Promise<void> {
    const { same_client, kafka, image, own_client } = this.#throughputRounds('ack');
    await this.#warmUp();
    await this.#rounds.warmUp(1, { kafka_flushed: kafka });
    await this.#rounds.measure(this.#roundCount, {
      own_client_flushed: own_client,
      kafka_flushed: kafka,
      same_client_flushed: same_client,
      image_flushed: image,
    });
    this.#rounds.addRatio(
      'ack_1KB_vs_kafka_best',
      'own_client_flushed_produce_MB_per_s',
      'kafka_flushed_produce_MB_per_s',
    );
  }

  async transactions(): Promise<void> {
    const rounds = this.#rounds;
    const seconds = this.#seconds;
    const round: Round = (system) => system.transactions(seconds);
    // One producer warms a coordinator so slowly that rounds agree while it is still speeding up.
    await rounds.warmUp(1, {
      ...this.#contenders(highwaterSystems, 'many_producers', (system) =>
        system.transactions(2 * seconds, 8),
      ),
      ...this.#contenders(['kafka'], 'many_producers', (system) =>
        system.transactions(12 * seconds, 8),
      ),
    });
    await rounds.warmUpUntilStable('per_s', this.#contenders(['kafka'], 'transactions', round));
    await rounds.warmUp(1, this.#contenders(highwaterSystems, 'transactions', round));
    await rounds.measure(this.#roundCount, this.#contenders(everySystem, 'transactions', round));
    this.#addRatios('transactions_vs_kafka', 'transactions_per_s');
  }

  async queue(): Promise<void> {
    const rounds = this.#rounds;
    const prepare = (name: SystemName) => this.#systems[name].prepareQueue(this.#shortRoundRecords);
    const contenders = {
      same_client_queue: await prepare('same_client'),
      kafka_queue: await prepare('kafka'),
      image_queue: await prepare('image'),
    };
    await rounds.warmUp(5, contenders);
    await rounds.warmUpUntilStable('per_s', { kafka_queue: contenders.kafka_queue });
    await rounds.measure(this.#roundCount, contenders);
    this.#addRatios('queue_vs_kafka', 'queue_per_s');
  }

  /** NATS is compiled ahead of time, so it needs no warm-up, and shorter rounds are fair to it. */
  async nats(): Promise<void> {
    await using cluster = await startNats(await this.#context.freshDirectory('nats'));
    const nats = new System('nats', cluster);
    const records = this.#shortRoundRecords;
    await this.#rounds.measure(this.#roundCount, {
      nats: () => nats.throughput(records, 'os'),
      nats_awaited: () => nats.run(workloads.awaited, this.#seconds),
    });
  }

  async failover(): Promise<void> {
    const round: Round = (system) => system.killLeader();
    await this.#rounds.measure(this.#roundCount, this.#contenders(highwaterSystems, 'kill', round));
    // Kafka's gap is set by its session timeout, and each trial takes about half a minute.
    await this.#rounds.measure(
      this.#context.isQuick ? 1 : 3,
      this.#contenders(['kafka'], 'kill', round),
    );
  }

  async #warmUp(): Promise<void> {
    if (this.#isWarm) return;
    const { kafka, ...ours } = this.#throughputRounds('os');
    // Both sides start with many small batches, because JIT compilers count calls and not bytes.
    await this.#load.warmUp(warmUpLoad(this.#context));
    const smallBatches: Round = (system) =>
      system.throughput(Math.ceil(this.#records / 10), 'os', 16 * 1024);
    await this.#rounds.warmUp(1, this.#contenders(everySystem, 'small_batches', smallBatches));
    await this.#rounds.warmUpUntilStable('produce_MB_per_s', { kafka });
    await this.#rounds.warmUp(2, ours);
    this.#isWarm = true;
  }

  /** Kafka runs next to the two contenders whose ratios are in the headline. */
  #throughputRounds(flush: Flush) {
    const shape = { partitions: partitionCount, flush, valueBytes: driverValueBytes };
    const round = (name: SystemName) => () => this.#systems[name].throughput(this.#records, flush);
    return {
      image: round('image'),
      same_client: round('same_client'),
      kafka: round('kafka'),
      own_client: () =>
        this.#load.withTopic(shape, (topic) =>
          this.#load.produceAndConsume(topic, this.#records, 32 * 1024 * 1024),
        ),
    };
  }

  /** Returns a contender called `<system>_<label>` for each of the named systems. */
  #contenders(names: readonly SystemName[], label: string, round: Round): Contenders {
    return Object.fromEntries(
      names.map((name) => [`${name}_${label}`, () => round(this.#systems[name])]),
    );
  }

  /** Divides `figure` by Kafka's: as `key` on this version of Node, and as `image_<key>` on the image's. */
  #addRatios(key: string, figure: string): void {
    this.#rounds.addRatio(key, `same_client_${figure}`, `kafka_${figure}`);
    this.#rounds.addRatio(`image_${key}`, `image_${figure}`, `kafka_${figure}`);
  }
}
