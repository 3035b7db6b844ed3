/**
 * The bare pipeline, a baseline for replicated writes: a producer, a leader and two followers that
 * make the same network hops and disk writes as Highwater, with no broker logic.
 */
import { once } from 'node:events';
import { rm } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import type { Worker } from '../../tools/bench/load/worker.ts';
import type { Figures } from '../../tools/bench/result.ts';
import { cpuSecondsOfAll } from '../harness/machine.ts';
import { warmMemory } from '../harness/page-cache.ts';
import { startContender } from '../harness/worker.ts';
import type {
  ConnectResponse,
  HopRequest,
  SendRequest,
  SendResponse,
  VerifyResponse,
} from './requests.ts';

export interface PipelineRound extends Omit<SendRequest, 'address' | 'topicId'> {
  readonly flush: 'os' | 'ack';
}

export class BarePipeline implements AsyncDisposable {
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

  /** Runs one round, and deletes its files. Rejects unless each has every batch. */
  async run({ flush, ...load }: PipelineRound): Promise<Figures> {
    const { batchBytes, count } = load;
    const round = this.#rounds++;
    const paths = this.#hops.map((_, index) => join(this.#directory, `bare-${round}-${index}`));
    const each = <Response>(call: (path: string) => HopRequest): Promise<Response[]> =>
      Promise.all(
        this.#hops.map((hop, index) => hop.call(call(paths[index] ?? '')) as Promise<Response>),
      );
    await each((path) => ({ kind: 'begin', path, flush }));
    const address = `127.0.0.1:${this.#grpcPort}`;
    const figures = await this.send({ address, ...load }, this.#hops);
    await using reader = createServer((socket) => socket.resume()).listen(0, '127.0.0.1');
    await once(reader, 'listening');
    const { port } = reader.address() as AddressInfo;
    const cpuBefore = cpuSecondsOfAll(this.#hops);
    const found = await each<VerifyResponse>((path) => ({ kind: 'verify', path, port }));
    const readSeconds = cpuSecondsOfAll(this.#hops) - cpuBefore;
    await Promise.all(paths.map((path) => rm(path)));
    for (const file of found)
      if (file.batches !== count || file.bytes !== count * batchBytes || file.damaged > 0)
        throw new Error(`a file has ${file.batches} of ${count} batches, ${file.damaged} damaged`);
    return { ...figures, read_cpu_s_per_GB: readSeconds / ((3 * count * batchBytes) / 1e9) };
  }

  /** Times the pipeline's producer against any three servers, and measures their CPU. */
  async send(request: SendRequest, servers: ReadonlyArray<{ pid: number }>): Promise<Figures> {
    const bytes = request.count * request.batchBytes;
    await warmMemory(this.#directory, 3 * bytes);
    const cpuBefore = cpuSecondsOfAll(servers);
    const { seconds } = await this.#producer.call(request);
    const cpuSeconds = cpuSecondsOfAll(servers) - cpuBefore;
    return { MB_per_s: bytes / 1e6 / seconds, cpu_s_per_GB: cpuSeconds / (bytes / 1e9) };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.#producer, ...this.#hops].map((worker) => worker.close()));
  }
}
