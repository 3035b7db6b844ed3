/** The bare pipeline as a bench uses it: four processes, and rounds that are checked afterwards. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { cpuSecondsOf } from '../harness/process-usage.ts';
import { warmMemory } from '../harness/warm-memory.ts';
import { startWorker, type Worker } from '../harness/worker.ts';
import type {
  ConnectAnswer,
  HopRequest,
  SendAnswer,
  SendRequest,
  VerifyAnswer,
} from './requests.ts';

export interface PipelineRound {
  readonly flush: 'os' | 'ack';
  readonly batchBytes: number;
  readonly count: number;
}

export interface PipelineResult {
  readonly megabytesPerSecond: number;
  /** CPU seconds per GB acknowledged: the producer; the leader and both followers together; the leader. */
  readonly producerCpuPerGB: number;
  readonly nodesCpuPerGB: number;
  readonly leaderCpuPerGB: number;
  /** What was not as it should be; empty for a valid round. */
  readonly faults: readonly string[];
}

/** CPU seconds from now on, of a producer and of nodes, the first of which leads; the result gives them for so many bytes. */
export function cpuFromNow(
  producer: { readonly pid: number },
  nodes: readonly { readonly pid: number }[],
): (bytes: number) => Pick<PipelineResult, `${'producer' | 'nodes' | 'leader'}CpuPerGB`> {
  const before = [producer, ...nodes].map(({ pid }) => ({ pid, seconds: cpuSecondsOf(pid) }));
  return (bytes) => {
    const [producerCpuPerGB = 0, ...each] = before.map(
      ({ pid, seconds }) => (cpuSecondsOf(pid) - seconds) / (bytes / 1e9),
    );
    const nodesCpuPerGB = each.reduce((sum, one) => sum + one, 0);
    return { producerCpuPerGB, nodesCpuPerGB, leaderCpuPerGB: each[0] ?? 0 };
  };
}

export class BarePipeline {
  readonly #directory: string;
  readonly #producer: Worker<SendRequest, SendAnswer>;
  readonly #hops: readonly Worker<HopRequest, unknown>[];
  readonly #grpcPort: number;
  #rounds = 0;

  private constructor(
    directory: string,
    hops: readonly Worker<HopRequest, unknown>[],
    grpcPort: number,
  ) {
    this.#directory = directory;
    this.#hops = hops;
    this.#grpcPort = grpcPort;
    this.#producer = startWorker(new URL('./bare-producer.ts', import.meta.url));
  }

  /** Starts the processes; files go below the directory. */
  static async start(directory: string): Promise<BarePipeline> {
    const leader = startWorker<HopRequest, unknown>(new URL('./bare-leader.ts', import.meta.url));
    const followers = [0, 1].map(() =>
      startWorker<HopRequest, unknown>(new URL('./bare-follower.ts', import.meta.url)),
    );
    const ports = (await leader.ask({ kind: 'connect' })) as ConnectAnswer;
    await Promise.all(
      followers.map((hop) => hop.ask({ kind: 'connect', leaderPort: ports.framePort })),
    );
    return new BarePipeline(directory, [leader, ...followers], ports.grpcPort);
  }

  /** One round into fresh files, which are read again and removed. */
  async run({ flush, batchBytes, count }: PipelineRound): Promise<PipelineResult> {
    const round = this.#rounds++;
    const paths = this.#hops.map((_, index) => join(this.#directory, `bare-${round}-${index}`));
    const each = <Answer>(ask: (path: string) => HopRequest): Promise<Answer[]> =>
      Promise.all(
        this.#hops.map((hop, index) => hop.ask(ask(paths[index] ?? '')) as Promise<Answer>),
      );
    await each((path) => ({ kind: 'begin', path, flush }));
    await warmMemory(this.#directory, 3 * count * batchBytes);
    const cpuFor = cpuFromNow(this.#producer, this.#hops);
    const sent = await this.#producer.ask({ grpcPort: this.#grpcPort, batchBytes, count });
    const bytes = count * batchBytes;
    const cpu = cpuFor(bytes);
    const found = await each<VerifyAnswer>((path) => ({ kind: 'verify', path }));
    await Promise.all(paths.map((path) => rm(path)));
    const isWhole = (file: VerifyAnswer): boolean =>
      file.batches === count && file.bytes === bytes && file.damaged === 0;
    return {
      megabytesPerSecond: bytes / 1e6 / sent.seconds,
      ...cpu,
      faults: found
        .filter((file) => !isWhole(file))
        .map((file) => `bare: ${file.batches} of ${count} batches, ${file.damaged} damaged`),
    };
  }

  async close(): Promise<void> {
    await Promise.all([this.#producer, ...this.#hops].map((worker) => worker.close()));
  }
}
