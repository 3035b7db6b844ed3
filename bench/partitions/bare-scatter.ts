/**
 * The "scatter" baseline: the cost of many partitions without a broker. A producer fills one batch
 * per partition, and three processes verify the batches and append them to one file per partition.
 * It omits gRPC, a fixed cost, so compare the extra time per GB with Highwater's, not the ratio.
 */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { HeldMemory } from '../harness/page-cache.ts';
import { startWorker, type Worker } from '../harness/worker.ts';
import type { ScatterNodeRequest } from './scatter-node-worker.ts';
import type { ScatterResponse } from './scatter-producer-worker.ts';

/** Bytes written per round, by both the baseline and Highwater. */
export const roundBytes = 256e6;
/** Divided by the partition count, this approximates the real producer's batch size. */
const batchesBytes = 100e6;
const maxBatchBytes = 1024 * 1024;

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
    const producer = (await bare.#producer.call({ kind: 'listen' })) as number;
    const ports = await bare.#each(() => ({ kind: 'listen' }));
    await bare.#each((node) => ({ kind: 'dial', producer, leaders: ports.toSpliced(node, 1) }));
    return bare;
  }

  /** Runs one round, verifies and deletes its files, and returns MB/s. */
  async run(partitions: number): Promise<number> {
    const folderOf = (node: number): string => join(this.#directory, `node-${node}`);
    await using held = await HeldMemory.take(this.#directory, 3 * roundBytes);
    await this.#each((node) => ({ kind: 'begin', folder: folderOf(node), partitions }));
    await held.releaseGradually();
    const batchBytes = Math.min(maxBatchBytes, Math.floor(batchesBytes / partitions));
    const round = { partitions, batchBytes, bytes: roundBytes };
    const { megabytesPerSecond, bytesSent } = (await this.#producer.call(round)) as ScatterResponse;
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
    return Promise.all(this.#nodes.map((worker, node) => worker.call(request(node))));
  }
}
