/**
 * The producers in the throughput comparison. A contestant is one client with one configuration
 * writing to one system. Each round is sized from the previous round's rate, so that all
 * contestants run for about the same time.
 */

import { cpuSecondsOf } from '../harness/machine.ts';
import { warmUpUntilStable } from '../harness/rounds.ts';
import { cpuSecondsOfAll } from '../load/load-cluster.ts';
import { kafkaProduce } from '../peers/kafka-tools.ts';
import type { KafkaSide, NatsSide, Systems } from './systems.ts';

/** The workload of one contestant. */
export interface Load {
  readonly valueBytes: number;
  readonly flush: 'os' | 'ack';
  readonly partitions: number;
}

/** The result of one round. */
interface Measurement {
  readonly recordsPerSecond: number;
  /** CPU seconds per GB of record values, summed over the three nodes. */
  readonly nodesCpuPerGB: number;
  readonly clientCpuPerGB: number;
}

export interface Contestant {
  /** Label for this contestant's samples. */
  readonly name: string;
  readonly system: 'highwater' | 'kafka' | 'nats';
  /** Estimated records per second, used to size the first round. */
  readonly estimatedRate: number;
  /** Smallest useful round. Fewer records would measure client startup. */
  readonly minRecords: number;
  /** Writes `count` records to a new topic. */
  run(count: number): Promise<Measurement>;
}

/** Warm-up treats a gain below 10% as noise. */
const minGain = 1.1;

/** Runs a contestant's rounds and collects the results. */
export class Runner {
  readonly contestant: Contestant;
  readonly measurements: Measurement[] = [];
  readonly #warm: (records: number) => Promise<void>;
  #last: number;

  /** `warm` is called before each round with that round's record count. */
  constructor(contestant: Contestant, warm: (records: number) => Promise<void>) {
    this.contestant = contestant;
    this.#warm = warm;
    this.#last = contestant.estimatedRate;
  }

  /** Runs unmeasured rounds until throughput stops improving or the round limit is reached. */
  async warmUp(seconds: number, maxRounds: number): Promise<void> {
    const measure = async (): Promise<number> => {
      this.#last = (await this.#run(seconds)).recordsPerSecond;
      return this.#last;
    };
    await warmUpUntilStable(maxRounds, [{ name: this.contestant.name, measure }], minGain);
  }

  /** Runs a measured round and returns records per second. */
  async measure(seconds: number): Promise<number> {
    const result = await this.#run(seconds);
    this.#last = result.recordsPerSecond;
    this.measurements.push(result);
    return this.#last;
  }

  async #run(seconds: number): Promise<Measurement> {
    const count = Math.max(this.contestant.minRecords, Math.round(this.#last * seconds));
    await this.#warm(count);
    return this.contestant.run(count);
  }
}

/** The settings of Kafka's Java producer that were fastest in trials. */
const tuned = { 'batch.size': 262_144, 'linger.ms': 10, 'buffer.memory': 64 * 1024 * 1024 };
/** Batches in flight for Kafka's Node client. Higher values were no faster. */
const batchesInFlight = 5;

/** Bytes in flight for the Highwater client, sent as 1 MiB `sendBatch` calls. */
export const batchBytesInFlight = 16 * 1024 * 1024;

/** Minimum payload of a batched round. */
const batchFormBytes = 20e6;

function minRecords(form: 'batch' | 'send', { valueBytes }: Load): number {
  return form === 'send' ? 5_000 : Math.round(batchFormBytes / valueBytes);
}

let topics = 0;

function freshName(system: string): string {
  return `${system}-${topics++}`;
}

interface OurForm {
  readonly form: 'batch' | 'send';
  readonly inFlight: number;
}

/** The Highwater client, using `sendBatch` or one `send` per record. */
export function ours({ ours: side }: Systems, load: Load, { form, inFlight }: OurForm): Contestant {
  return {
    name: form === 'batch' ? 'highwater sendBatch' : `highwater send, ${inFlight} in flight`,
    system: 'highwater',
    estimatedRate: form === 'batch' ? 50_000 : 20_000,
    minRecords: minRecords(form, load),
    run: (count) =>
      side.withTopic(load, async (topic) => {
        // No contestant uses keys: each client spreads its own batches over the partitions.
        const request = { ...topic, form, inFlight, count, acks: 'all', isKeyed: false } as const;
        return side.produce({ kind: 'produce', ...request });
      }),
  };
}

/** `ProducerPerformance` with its defaults, or tuned. */
export function kafkaJava(side: KafkaSide, load: Load, kind: 'default' | 'tuned'): Contestant {
  return {
    name: `kafka java, ${kind}`,
    system: 'kafka',
    estimatedRate: 20_000,
    minRecords: minRecords('batch', load),
    run: (count) =>
      withKafkaTopic(side, load, async (topic) => {
        const { bootstrap } = side.cluster;
        const warmUp = Math.round(count / 10);
        const job = { bootstrap, topic, recordBytes: load.valueBytes, warmUp, records: count };
        const settings = kind === 'tuned' ? tuned : {};
        const meter = new CpuMeter(side.cluster.nodes, side.tools);
        const { recordsPerSecond } = await kafkaProduce(side.tools, { ...job, settings });
        const written = count + warmUp;
        return { written, measurement: { recordsPerSecond, ...meter.perGB(written, load) } };
      }),
  };
}

/** Kafka through the Node client `@platformatic/kafka`. */
export function kafkaNode(side: KafkaSide, load: Load, { form, inFlight }: OurForm): Contestant {
  const own = form === 'batch' ? batchesInFlight : inFlight;
  return {
    name: form === 'batch' ? 'kafka node, batches' : `kafka node send, ${own} in flight`,
    system: 'kafka',
    estimatedRate: form === 'batch' ? 20_000 : 3_000,
    minRecords: minRecords(form, load),
    run: (count) =>
      withKafkaTopic(side, load, async (topic) => {
        const { partitions, valueBytes } = load;
        const servers = side.cluster.bootstrap.split(',');
        const request = { servers, topic, partitions, valueBytes, count, form, inFlight: own };
        const meter = new CpuMeter(side.cluster.nodes, side.nodeClient);
        const { seconds } = await side.nodeClient.call({ kind: 'produce', ...request });
        const measurement = { recordsPerSecond: count / seconds, ...meter.perGB(count, load) };
        return { written: count, measurement };
      }),
  };
}

/** JetStream, replicated three times, one publish for each record. */
export function natsNode(side: NatsSide, valueBytes: number, inFlight: number): Contestant {
  return {
    name: `nats node publish, ${inFlight} in flight`,
    system: 'nats',
    estimatedRate: 5_000,
    minRecords: 10_000,
    async run(count) {
      const topic = freshName('nats');
      await side.cluster.createStream(topic);
      const { servers } = side.cluster;
      const request = { servers, topic, partitions: 1, valueBytes, count, inFlight };
      const meter = new CpuMeter(side.cluster.nodes, side.nodeClient);
      const { seconds } = await side.nodeClient.call({ kind: 'produce', form: 'send', ...request });
      const measurement = {
        recordsPerSecond: count / seconds,
        ...meter.perGB(count, { valueBytes }),
      };
      expectCount(topic, await side.cluster.count(topic), count);
      await side.cluster.deleteStream(topic);
      return measurement;
    },
  };
}

async function withKafkaTopic(
  { cluster }: KafkaSide,
  { partitions, flush }: Load,
  run: (topic: string) => Promise<{ readonly measurement: Measurement; readonly written: number }>,
): Promise<Measurement> {
  const topic = freshName('kafka');
  await cluster.createTopic(topic, partitions, flush === 'ack');
  const { measurement, written } = await run(topic);
  expectCount(topic, await cluster.count(topic), written);
  await cluster.deleteTopic(topic);
  return measurement;
}

/** A producer that retries without idempotence may write a record twice; none may be missing. */
function expectCount(topic: string, found: number, written: number): void {
  if (found < written) throw new Error(`${topic} holds ${found} records of ${written}`);
}

interface Process {
  readonly pid: number;
}

/** Measures the CPU that a peer's nodes and client have used since construction. */
class CpuMeter {
  readonly #nodes: readonly Process[];
  readonly #client: Process;
  readonly #nodesBefore: number;
  readonly #clientBefore: number;

  constructor(nodes: readonly Process[], client: Process) {
    this.#nodes = nodes;
    this.#client = client;
    this.#nodesBefore = cpuSecondsOfAll(nodes);
    this.#clientBefore = cpuSecondsOf(client.pid);
  }

  perGB(
    count: number,
    { valueBytes }: { readonly valueBytes: number },
  ): Pick<Measurement, 'nodesCpuPerGB' | 'clientCpuPerGB'> {
    const gigabytes = (count * valueBytes) / 1e9;
    return {
      nodesCpuPerGB: (cpuSecondsOfAll(this.#nodes) - this.#nodesBefore) / gigabytes,
      clientCpuPerGB: (cpuSecondsOf(this.#client.pid) - this.#clientBefore) / gigabytes,
    };
  }
}
