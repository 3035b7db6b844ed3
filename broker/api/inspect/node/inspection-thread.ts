import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { packagePath } from '../../../../proto/runtime/node/package-files.ts';
import type { InspectionWorker } from '../batch-inspector.ts';
import { type Inspection, type InspectionJob, restoreBuffer } from '../inspection.ts';

/** An idle thread is stopped, because the WebAssembly codec never shrinks its heap. */
const idleMs = 30_000;

/** A worker thread that starts on first use, and again after a failure. */
export class InspectionThread implements InspectionWorker {
  #worker: Worker | undefined;
  #idleTimer: NodeJS.Timeout | undefined;

  async run(job: InspectionJob): Promise<Inspection> {
    clearTimeout(this.#idleTimer);
    this.#worker ??= this.#start();
    const { at, byteLength } = job.header;
    // Posting a view would copy the whole request that it belongs to.
    const bytes = new Uint8Array(job.bytes.subarray(at, at + byteLength));
    this.#worker.postMessage({ ...job, bytes, header: { ...job.header, at: 0 } }, [bytes.buffer]);
    const [result] = (await once(this.#worker, 'message')) as [Inspection];
    this.#idleTimer = setTimeout(() => this.#stop(), idleMs).unref();
    return result.kind === 'valid' ? { ...result, records: restoreBuffer(result.records) } : result;
  }

  #start(): Worker {
    const path = packagePath('dist/broker/api/inspect/node/inspection-worker.js');
    const worker = new Worker(path, { execArgv: [] });
    worker.on('error', () => this.#stop());
    worker.unref();
    return worker;
  }

  #stop(): void {
    void this.#worker?.terminate();
    this.#worker = undefined;
  }
}
