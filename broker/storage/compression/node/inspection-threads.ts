import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { keepActivity } from '../../../../proto/runtime/activity.ts';
import { packagePath } from '../../../../proto/runtime/node/package-files.ts';
import type { InspectionWorker } from '../batch-inspector.ts';
import {
  type CompressionJob,
  type Inspection,
  type InspectionJob,
  restoreBuffer,
} from '../inspection.ts';

/** An idle thread is stopped, because each has a heap of its own. */
const idleMs = 30_000;

/** Runs each job on an idle thread, or on a new one. Callers limit how many run at once. */
export class InspectionThreads implements InspectionWorker {
  /** Each idle thread, with the timer that stops it. */
  readonly #idle = new Map<Worker, NodeJS.Timeout>();
  readonly #busy = new Map<Worker, AbortController>();

  async inspect(job: InspectionJob): Promise<Inspection> {
    const { at, byteLength } = job.header;
    const bytes = job.bytes.subarray(at, at + byteLength);
    const result = (await this.#run({
      ...job,
      bytes,
      header: { ...job.header, at: 0 },
    })) as Inspection;
    return result.kind === 'valid' ? { ...result, records: restoreBuffer(result.records) } : result;
  }

  async compress(job: CompressionJob): Promise<Buffer | undefined> {
    const result = (await this.#run(job)) as Uint8Array | undefined;
    return result && restoreBuffer(result);
  }

  cancelAll(): void {
    for (const job of this.#busy.values()) job.abort();
  }

  async #run(job: InspectionJob | CompressionJob): Promise<unknown> {
    const [worker = this.#start()] = this.#idle.keys();
    const abort = new AbortController();
    this.#removeIdle(worker);
    this.#busy.set(worker, abort);
    try {
      // Posting a view would copy the whole request that it belongs to.
      const bytes = new Uint8Array(job.bytes);
      worker.postMessage({ ...job, bytes }, [bytes.buffer]);
      const [result] = (await keepActivity(once(worker, 'message', { signal: abort.signal }))) as [
        unknown,
      ];
      this.#idle.set(worker, setTimeout(() => this.#stop(worker), idleMs).unref());
      return result;
    } catch (caught) {
      this.#stop(worker);
      throw caught;
    } finally {
      this.#busy.delete(worker);
    }
  }

  #start(): Worker {
    const path = packagePath('dist/broker/storage/compression/node/inspection-worker.js');
    const worker = new Worker(path, { execArgv: [] });
    worker.on('error', () => this.#stop(worker));
    worker.unref();
    return worker;
  }

  #stop(worker: Worker): void {
    this.#removeIdle(worker);
    void worker.terminate();
  }

  #removeIdle(worker: Worker): void {
    clearTimeout(this.#idle.get(worker));
    this.#idle.delete(worker);
  }
}
