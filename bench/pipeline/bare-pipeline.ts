/**
 * The bare pipeline, a baseline for replicated writes: a producer, a leader and two followers that
 * make the same network hops and disk writes as Highwater, with no broker logic.
 */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Worker } from '../../client/cli/load/worker.ts';
import type { BenchContext } from '../harness/bench.ts';
import { cpuSecondsOf } from '../harness/machine.ts';
import { warmMemory } from '../harness/page-cache.ts';
import { startContender } from '../harness/worker.ts';
import type {
  ConnectResponse,
  HopRequest,
  SendRequest,
  SendResponse,
  VerifyResponse,
} from './requests.ts';

export interface PipelineRound {
  readonly flush: 'os' | 'ack';
  readonly batchBytes: number;
  readonly count: number;
}

export interface PipelineResult {
  readonly megabytesPerSecond: number;
  /** CPU seconds per acknowledged GB. `nodesCpuPerGB` sums the leader and both followers. */
  readonly producerCpuPerGB: number;
  readonly nodesCpuPerGB: number;
  readonly leaderCpuPerGB: number;
  /** Verification failures. Empty for a valid round. */
  readonly errors: readonly string[];
}

/** Starts measuring CPU and returns a function that reads it per GB. `nodes[0]` is the leader. */
export function startCpuMeter(
  producer: { readonly pid: number },
  nodes: readonly { readonly pid: number }[],
): (bytes: number) => Pick<PipelineResult, `${'producer' | 'nodes' | 'leader'}CpuPerGB`> {
  const before = [producer, ...nodes].map(({ pid }) => ({ pid, seconds: cpuSecondsOf(pid) }));
  return (bytes) => {
    const [producerCpuPerGB = 0, ...each] = before.map(
      ({ pid, seconds }) => (cpuSecondsOf(pid) - seconds) / (bytes / 1e9),
    );
    const nodesCpuPerGB = each.reduce((sum, cpu) => sum + cpu, 0);
    return { producerCpuPerGB, nodesCpuPerGB, leaderCpuPerGB: each[0] ?? 0 };
  };
}

export class BarePipeline {
  readonly #directory: string;
  readonly #producer: Worker<SendRequest, SendResponse>;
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
    this.#producer = startContender(new URL('./bare-producer.ts', import.meta.url));
  }

  /** Starts the four processes, which keep their files in `directory`. */
  static async start(directory: string): Promise<BarePipeline> {
    const leader = startContender<HopRequest, unknown>(
      new URL('./bare-leader.ts', import.meta.url),
    );
    const followers = [0, 1].map(() =>
      startContender<HopRequest, unknown>(new URL('./bare-follower.ts', import.meta.url)),
    );
    const ports = (await leader.call({ kind: 'connect' })) as ConnectResponse;
    await Promise.all(
      followers.map((hop) => hop.call({ kind: 'connect', leaderPort: ports.framePort })),
    );
    return new BarePipeline(directory, [leader, ...followers], ports.grpcPort);
  }

  /** Runs one round, then verifies and deletes its files. */
  async run({ flush, batchBytes, count }: PipelineRound): Promise<PipelineResult> {
    const round = this.#rounds++;
    const paths = this.#hops.map((_, index) => join(this.#directory, `bare-${round}-${index}`));
    const each = <Response>(call: (path: string) => HopRequest): Promise<Response[]> =>
      Promise.all(
        this.#hops.map((hop, index) => hop.call(call(paths[index] ?? '')) as Promise<Response>),
      );
    await each((path) => ({ kind: 'begin', path, flush }));
    await warmMemory(this.#directory, 3 * count * batchBytes);
    const cpuFor = startCpuMeter(this.#producer, this.#hops);
    const sent = await this.#producer.call({ grpcPort: this.#grpcPort, batchBytes, count });
    const bytes = count * batchBytes;
    const cpu = cpuFor(bytes);
    const found = await each<VerifyResponse>((path) => ({ kind: 'verify', path }));
    await Promise.all(paths.map((path) => rm(path)));
    const isWhole = (file: VerifyResponse): boolean =>
      file.batches === count && file.bytes === bytes && file.damaged === 0;
    return {
      megabytesPerSecond: bytes / 1e6 / sent.seconds,
      ...cpu,
      errors: found
        .filter((file) => !isWhole(file))
        .map((file) => `bare: ${file.batches} of ${count} batches, ${file.damaged} damaged`),
    };
  }

  async close(): Promise<void> {
    await Promise.all([this.#producer, ...this.#hops].map((worker) => worker.close()));
  }
}

/** Starts a bare pipeline and the system under test, calls `measure`, and always closes both. */
export async function withBarePipeline<Ours extends { close(): Promise<void> }, Result>(
  context: BenchContext,
  startOurs: (directory: string) => Promise<Ours>,
  measure: (sides: { readonly bare: BarePipeline; readonly ours: Ours }) => Promise<Result>,
): Promise<Result> {
  const bare = await BarePipeline.start(await context.freshDirectory('bare'));
  try {
    const ours = await startOurs(await context.freshDirectory('cluster'));
    try {
      return await measure({ bare, ours });
    } finally {
      await ours.close();
    }
  } finally {
    await bare.close();
  }
}
