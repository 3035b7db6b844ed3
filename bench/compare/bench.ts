/**
 * Compares Highwater with Apache Kafka and NATS JetStream. In the names of figures, `kafka` and
 * `same_client` are Kafka and Highwater under franz-go, and `own_client` is Highwater under its own.
 */
import type { Bench, BenchContext, Goal, Parity } from '../harness/bench.ts';
import type { Figures } from '../harness/figures.ts';
import { waitForQuietMachine } from '../harness/page-cache.ts';
import { HeapProbe } from '../harness/request-costs.ts';
import { Rounds } from '../harness/rounds.ts';
import { driverNote, driverValueBytes } from '../load/driver.ts';
import { LoadCluster, warmUpLoad } from '../load/load-cluster.ts';
import { driverProgram, kafkaVersion, natsVersion, requireInstalled } from '../peers/locations.ts';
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
    context.progress('starting Kafka');
    await using kafka = await startKafka(await context.freshDirectory('kafka'));
    context.progress('starting Highwater');
    const probe = new HeapProbe();
    await using ours = await LoadCluster.start(
      await context.freshDirectory('highwater'),
      context.invalid,
      { ...probe.options, clientFlags: [] },
    );
    const rounds = new Rounds(context);
    const systems = {
      ours: new System('highwater', probe.attach(ours.cluster)),
      kafka: new System('kafka', kafka),
    };
    await systems.ours.createResidentTopic();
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

class Comparison {
  readonly #context: BenchContext;
  readonly #rounds: Rounds;
  readonly #load: LoadCluster;
  readonly #ours: System;
  readonly #kafka: System;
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
    { ours, kafka }: Record<'ours' | 'kafka', System>,
  ) {
    this.#context = context;
    this.#rounds = rounds;
    this.#load = load;
    this.#ours = ours;
    this.#kafka = kafka;
    this.#roundCount = context.isQuick ? 3 : 7;
    this.#records = Math.ceil(1_000_000 * context.scale);
    this.#shortRoundRecords = Math.ceil(this.#records / (context.isQuick ? 4 : 1));
    this.#seconds = (context.isQuick ? 6 : 20) * context.scale;
  }

  async workload(name: WorkloadName): Promise<void> {
    const rounds = this.#rounds;
    const [ourKey, kafkaKey] = [`same_client_${name}`, `kafka_${name}`];
    const ours = { [ourKey]: () => this.#ours.run(workloads[name], this.#seconds) };
    const kafka = { [kafkaKey]: () => this.#kafka.run(workloads[name], this.#seconds) };
    // Kafka's rate of small requests rises so slowly that rounds agree long before it is warm.
    if (name === 'awaited')
      await rounds.warmUp(1, {
        same_client_long_load: () => this.#ours.run(workloads.awaited, 3 * this.#seconds),
        kafka_long_load: () => this.#kafka.run(workloads.awaited, 25 * this.#seconds),
      });
    await rounds.warmUpUntilStable('cpu_us_per_record', kafka);
    await rounds.warmUp(2, ours);
    await rounds.measure(this.#roundCount, { ...ours, ...kafka });
    for (const figure of Object.keys(workloadGoals[name]))
      rounds.addRatio(`${name}_${figure}_vs_kafka`, `${ourKey}_${figure}`, `${kafkaKey}_${figure}`);
  }

  async throughput(): Promise<void> {
    const rounds = this.#rounds;
    await this.#warmUp();
    await rounds.measure(this.#roundCount, this.#throughputRounds('os'));
    rounds.addRatio(
      'same_client_produce_vs_kafka',
      'same_client_produce_MB_per_s',
      'kafka_produce_MB_per_s',
    );
    rounds.addRatio(
      'same_client_consume_vs_kafka',
      'same_client_consume_MB_per_s',
      'kafka_consume_MB_per_s',
    );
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
    if (!this.#context.rows.includes('throughput')) await this.throughput();
    const rate =
      Math.min(
        rounds.median('kafka_produce_MB_per_s'),
        rounds.median('same_client_produce_MB_per_s'),
      ) / 2;
    if (Number.isNaN(rate)) throw new Error('the rate depends on the throughput row, which failed');
    const contenders = (prepare?: () => Promise<void>) => {
      const run = async (system: System): Promise<Figures> => {
        await prepare?.();
        return system.latency(rate, this.#seconds);
      };
      return { same_client_latency: () => run(this.#ours), kafka_latency: () => run(this.#kafka) };
    };
    // A light load makes as many requests, and leaves CPU time for the JIT compilers.
    await rounds.warmUp(1, {
      same_client_light_load: () => this.#ours.latency(rate / 4, this.#seconds),
      kafka_light_load: () => this.#kafka.latency(rate / 4, 5 * this.#seconds),
    });
    await rounds.warmUp(1, contenders());
    await rounds.measure(
      this.#roundCount,
      contenders(() => waitForQuietMachine(this.#load.cluster.directory, this.#seconds * 1000)),
    );
    rounds.addRatio(
      'same_client_p99_vs_kafka',
      'same_client_latency_p99_ms',
      'kafka_latency_p99_ms',
    );
  }

  async flushed(): Promise<void> {
    const sides = this.#throughputRounds('ack');
    await this.#warmUp();
    await this.#rounds.warmUp(1, { kafka_flushed: sides.kafka });
    await this.#rounds.measure(this.#roundCount, {
      own_client_flushed: sides.own_client,
      kafka_flushed: sides.kafka,
      ...(!this.#context.isQuick && { same_client_flushed: sides.same_client }),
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
    const ours = { same_client_transactions: () => this.#ours.transactions(seconds) };
    const kafka = { kafka_transactions: () => this.#kafka.transactions(seconds) };
    // One producer warms a coordinator so slowly that rounds agree while it is still speeding up.
    await rounds.warmUp(1, {
      same_client_many_producers: () => this.#ours.transactions(2 * seconds, 8),
      kafka_many_producers: () => this.#kafka.transactions(12 * seconds, 8),
    });
    await rounds.warmUpUntilStable('per_s', kafka);
    await rounds.warmUp(1, ours);
    await rounds.measure(this.#roundCount, { ...ours, ...kafka });
    rounds.addRatio(
      'transactions_vs_kafka',
      'same_client_transactions_per_s',
      'kafka_transactions_per_s',
    );
  }

  async queue(): Promise<void> {
    const rounds = this.#rounds;
    const records = this.#shortRoundRecords;
    const ours = { same_client_queue: await this.#ours.prepareQueue(records) };
    const kafka = { kafka_queue: await this.#kafka.prepareQueue(records) };
    await rounds.warmUp(5, { ...ours, ...kafka });
    await rounds.warmUpUntilStable('per_s', kafka);
    await rounds.measure(this.#roundCount, { ...ours, ...kafka });
    rounds.addRatio('queue_vs_kafka', 'same_client_queue_per_s', 'kafka_queue_per_s');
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
    await this.#rounds.measure(this.#roundCount, {
      same_client_kill: () => this.#ours.killLeader(),
    });
    // Kafka's gap is set by its session timeout, and each trial takes about half a minute.
    await this.#rounds.measure(this.#context.isQuick ? 1 : 3, {
      kafka_kill: () => this.#kafka.killLeader(),
    });
  }

  async #warmUp(): Promise<void> {
    if (this.#isWarm) return;
    const { kafka, ...ours } = this.#throughputRounds('os');
    // Both sides start with many small batches, because JIT compilers count calls and not bytes.
    await this.#load.warmUp(warmUpLoad(this.#context));
    const smallBatches = (system: System) => () =>
      system.throughput(Math.ceil(this.#records / 10), 'os', 16 * 1024);
    await this.#rounds.warmUp(1, {
      same_client_small_batches: smallBatches(this.#ours),
      kafka_small_batches: smallBatches(this.#kafka),
    });
    await this.#rounds.warmUpUntilStable('produce_MB_per_s', { kafka });
    await this.#rounds.warmUp(2, ours);
    this.#isWarm = true;
  }

  /** Kafka is in the middle, so that it runs next to both contenders that are compared with it. */
  #throughputRounds(flush: Flush) {
    const shape = { partitions: partitionCount, flush, valueBytes: driverValueBytes };
    return {
      same_client: () => this.#ours.throughput(this.#records, flush),
      kafka: () => this.#kafka.throughput(this.#records, flush),
      own_client: () =>
        this.#load.withTopic(shape, (topic) =>
          this.#load.produceAndConsume(topic, this.#records, 32 * 1024 * 1024),
        ),
    };
  }
}
