/**
 * What many partitions cost without any broker: records are copied into as many batches, and those are checked and
 * written into as many files by three processes. There is no gRPC, which costs the same at any number of partitions:
 * so the time that many take more than few is to be compared with ours, and not the ratio.
 */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { HeldMemory } from '../harness/warm-memory.ts';
import { startWorker, type Worker } from '../harness/worker.ts';
import { roundBytes } from './saturated.ts';
import type { ScatterNodeRequest } from './scatter-node-worker.ts';
import type { ScatterAnswer } from './scatter-producer-worker.ts';

/** A partition's share of this is about what the real producer puts into its batch, with 64 MiB under way. */
const batchesBytes = 100e6;
const batchBytesMax = 1024 * 1024;

export class BareScatter implements AsyncDisposable {
  readonly #directory: string;
  readonly #invalid: (reason: string) => void;
  readonly #producer: Worker<object, unknown> = startWorker(
    new URL('./scatter-producer-worker.ts', import.meta.url),
  );
  readonly #nodes = [0, 1, 2].map(() =>
    startWorker<ScatterNodeRequest, number>(new URL('./scatter-node-worker.ts', import.meta.url)),
  );

  private constructor(directory: string, invalid: (reason: string) => void) {
    this.#directory = directory;
    this.#invalid = invalid;
  }

  static async start(directory: string, invalid: (reason: string) => void): Promise<BareScatter> {
    const bare = new BareScatter(directory, invalid);
    const producer = (await bare.#producer.ask({ kind: 'listen' })) as number;
    const ports = await bare.#each(() => ({ kind: 'listen' }));
    await bare.#each((node) => ({ kind: 'dial', producer, leaders: ports.toSpliced(node, 1) }));
    return bare;
  }

  /** MB/s of one round into fresh files, which are read again and removed. */
  async run(partitions: number): Promise<number> {
    const folderOf = (node: number): string => join(this.#directory, `node-${node}`);
    await using held = await HeldMemory.take(this.#directory, 3 * roundBytes);
    await this.#each((node) => ({ kind: 'begin', folder: folderOf(node), partitions }));
    await held.letGoAsUsed();
    const batchBytes = Math.min(batchBytesMax, Math.floor(batchesBytes / partitions));
    const round = { partitions, batchBytes, bytes: roundBytes };
    const { megabytesPerSecond, bytesSent } = (await this.#producer.ask(round)) as ScatterAnswer;
    for (const [node, bytes] of (await this.#each(() => ({ kind: 'verify' }))).entries()) {
      if (bytes !== bytesSent) this.#invalid(`bare: a node holds ${bytes} bytes of ${bytesSent}`);
      await rm(folderOf(node), { recursive: true });
    }
    return megabytesPerSecond;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.#producer, ...this.#nodes].map((worker) => worker.close()));
  }

  #each(request: (node: number) => ScatterNodeRequest): Promise<number[]> {
    return Promise.all(this.#nodes.map((worker, node) => worker.ask(request(node))));
  }
}
