/**
 * Runs Kafka's Java client tools and parses their output. The performance tools share one
 * long-lived JVM (`ToolHost.java`), so that compiled code carries over between rounds.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import type { LatencyBucket } from '../harness/latency-buckets.ts';
import { jvmFlags, type KafkaCluster, kafkaClassPath } from './kafka-cluster.ts';

const program = fileURLToPath(new URL('./ToolHost.java', import.meta.url));

interface Job {
  readonly lines: string[];
  readonly resolve: (printed: string) => void;
  readonly reject: (reason: Error) => void;
}

export class KafkaToolHost {
  readonly #child: ChildProcess;
  #job: Job | undefined;

  /** The tools' standard error goes to `tools.log` in `directory`. */
  constructor(directory: string) {
    const log = openSync(join(directory, 'tools.log'), 'a');
    this.#child = spawn('java', [...jvmFlags, '-cp', kafkaClassPath, program], {
      stdio: ['pipe', 'pipe', log],
    });
    closeSync(log);
    this.#child.once('error', (error) => this.#fail(error));
    this.#child.once('exit', (code) =>
      this.#fail(new Error(`the Kafka tool host exited with code ${code}`)),
    );
    if (this.#child.stdout !== null)
      createInterface(this.#child.stdout).on('line', (line) => this.#onLine(line));
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  /** Runs the `main` method of class `tool` and returns its output. Calls must not overlap. */
  run(tool: string, argv: readonly string[]): Promise<string> {
    if (this.#job !== undefined) throw new Error('another Kafka tool is still running');
    return new Promise((resolve, reject) => {
      this.#job = { lines: [], resolve, reject };
      this.#child.stdin?.write(`${[tool, ...argv].join('\t')}\n`);
    });
  }

  async close(): Promise<void> {
    if (this.#child.exitCode !== null || this.#child.signalCode !== null) return;
    const ended = once(this.#child, 'exit');
    this.#child.kill('SIGKILL');
    await ended;
  }

  #onLine(line: string): void {
    const job = this.#job;
    if (job === undefined) return;
    if (line === '==done') {
      this.#job = undefined;
      job.resolve(job.lines.join('\n'));
    } else if (line.startsWith('==failed')) this.#fail(new Error(`Kafka tool failed: ${line}`));
    else job.lines.push(line);
  }

  #fail(reason: Error): void {
    this.#job?.reject(reason);
    this.#job = undefined;
  }
}

interface KafkaProduce {
  readonly bootstrap: string;
  readonly topic: string;
  readonly records: number;
  readonly recordBytes: number;
  /** Number of extra, unmeasured records to send first. */
  readonly warmUp: number;
  /** Producer settings in addition to `acks=all`. */
  readonly settings: Readonly<Record<string, string | number>>;
}

interface KafkaProduced {
  readonly recordsPerSecond: number;
  readonly megabytesPerSecond: number;
}

/** Runs `ProducerPerformance` unthrottled and returns its throughput. */
export async function kafkaProduce(
  tools: KafkaToolHost,
  job: KafkaProduce,
): Promise<KafkaProduced> {
  const settings = { acks: 'all', ...job.settings };
  const stdout = await tools.run('org.apache.kafka.tools.ProducerPerformance', [
    ...['--bootstrap-server', job.bootstrap, '--topic', job.topic],
    ...['--num-records', String(job.records + job.warmUp), '--warmup-records', String(job.warmUp)],
    ...['--record-size', String(job.recordBytes), '--throughput', '-1'],
    // Pass the option once: if it is repeated, the tool keeps only the last occurrence.
    '--command-property',
    ...Object.entries(settings).map(([name, value]) => `${name}=${value}`),
  ]);
  const line = stdout
    .trim()
    .split('\n')
    .findLast((text) => text.includes('99th'));
  const rate = /([\d.]+) records\/sec/.exec(line ?? '')?.[1];
  if (rate === undefined)
    throw new Error(`ProducerPerformance printed no summary: ${stdout.slice(-1_000)}`);
  const recordsPerSecond = Number(rate);
  return {
    recordsPerSecond,
    // The tool counts in MiB; every figure here is in MB.
    megabytesPerSecond: (recordsPerSecond * job.recordBytes) / 1e6,
  };
}

/** Runs `ConsumerPerformance` and returns its fetch throughput, which excludes the group join. */
export async function kafkaConsume(
  tools: KafkaToolHost,
  job: { readonly bootstrap: string; readonly topic: string; readonly records: number },
): Promise<{ readonly records: number; readonly megabytesPerSecond: number }> {
  const stdout = await tools.run('org.apache.kafka.tools.ConsumerPerformance', [
    ...['--bootstrap-server', job.bootstrap, '--topic', job.topic],
    ...['--num-records', String(job.records), '--hide-header'],
  ]);
  const fields = stdout
    .trim()
    .split('\n')
    .findLast((text) => text.split(',').length >= 10)
    ?.split(',')
    .map((field) => field.trim());
  const records = Number(fields?.[4]);
  // Fields: start, end, MiB, MiB/s, records, records/s, rebalance ms, fetch ms, fetch MiB/s, fetch records/s.
  const megabytesPerSecond = Number(fields?.[8]) * 1.048576;
  if (!(records > 0) || !(megabytesPerSecond > 0))
    throw new Error(`ConsumerPerformance printed no summary: ${stdout.slice(-1_000)}`);
  return { records, megabytesPerSecond };
}

interface KafkaOpenLoop {
  readonly bootstrap: string;
  readonly topic: string;
  readonly valueBytes: number;
  readonly recordsPerSecond: number;
  readonly count: number;
  /** Number of extra, unmeasured records to send first. */
  readonly warmUp: number;
  /** Producer settings in addition to `acks=all`. */
  readonly settings: Readonly<Record<string, string | number>>;
}

/** Latencies in ms, measured from each record's scheduled send time. */
interface KafkaLatency {
  readonly p50: number;
  readonly p99: number;
  readonly p999: number;
  readonly max: number;
  readonly buckets: readonly LatencyBucket[];
}

export async function kafkaOpenLoop(
  tools: KafkaToolHost,
  job: KafkaOpenLoop,
): Promise<KafkaLatency> {
  const settings = { 'bootstrap.servers': job.bootstrap, acks: 'all', ...job.settings };
  const printed = await tools.run('open-loop', [
    ...[job.topic, job.valueBytes, job.recordsPerSecond, job.count, job.warmUp].map(String),
    ...Object.entries(settings).map(([name, value]) => `${name}=${value}`),
  ]);
  const line = printed.split('\n').findLast((text) => text.startsWith('{'));
  if (line === undefined) throw new Error(`the open loop printed no result: ${printed}`);
  return JSON.parse(line) as KafkaLatency;
}

interface SteadyKafkaLoad {
  readonly topic: string;
  readonly everyMs: number;
  /** Producer setting overrides, as `name=value` lines. */
  readonly settings?: readonly string[];
}

const producerDefaults = ['enable.idempotence=true', 'retries=2147483647'];

/**
 * Runs `VerifiableProducer` at a fixed rate and tracks the acknowledgements that it prints. The
 * tool disables retries and idempotence, so both are restored to the client's defaults.
 */
export class SteadyKafkaProducer {
  readonly #child: ChildProcess;
  #acknowledged = 0;
  #lastAckAt = 0;
  #longestGapMs = 0;

  constructor(cluster: KafkaCluster, { topic, everyMs, settings = [] }: SteadyKafkaLoad) {
    const configuration = join(cluster.directory, `steady-${topic}.properties`);
    writeFileSync(configuration, [...producerDefaults, ...settings, ''].join('\n'));
    this.#child = spawn(
      'java',
      [
        ...['-cp', kafkaClassPath, 'org.apache.kafka.tools.VerifiableProducer'],
        ...['--bootstrap-server', cluster.bootstrap, '--topic', topic, '--acks', '-1'],
        ...['--command-config', configuration],
        ...['--throughput', String(1000 / everyMs), '--max-messages', '-1'],
      ],
      { stdio: ['ignore', 'pipe', 'ignore'] },
    );
    if (this.#child.stdout !== null)
      createInterface(this.#child.stdout).on('line', (line) => {
        if (line.includes('producer_send_success')) this.#onAck();
      });
  }

  /** The longest gap between acknowledgements, including the current one. */
  get longestGapMs(): number {
    return Math.max(this.#longestGapMs, performance.now() - this.#lastAckAt);
  }

  /** Waits for `count` more acknowledgements. */
  async waitForAcks(count: number, timeoutMs = 60_000): Promise<void> {
    const goal = this.#acknowledged + count;
    const deadline = performance.now() + timeoutMs;
    while (this.#acknowledged < goal) {
      if (performance.now() > deadline || this.#child.exitCode !== null)
        throw new Error(
          `Kafka's producer exited or timed out with ${goal - this.#acknowledged} acknowledgements outstanding`,
        );
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  }

  async close(): Promise<void> {
    if (this.#child.exitCode !== null) return;
    const ended = once(this.#child, 'exit');
    this.#child.kill('SIGKILL');
    await ended;
  }

  #onAck(): void {
    const now = performance.now();
    // Ignore gaps while the JVM is starting up.
    if (++this.#acknowledged > 100)
      this.#longestGapMs = Math.max(this.#longestGapMs, now - this.#lastAckAt);
    this.#lastAckAt = now;
  }
}
