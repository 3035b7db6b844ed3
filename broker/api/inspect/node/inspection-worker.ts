/** The entry point of an `InspectionThread`. */
import { parentPort } from 'node:worker_threads';
import { type InspectionJob, inspectBatch, loadCodecOf, restoreBuffer } from '../inspection.ts';

async function respond(job: InspectionJob): Promise<void> {
  const result =
    (await loadCodecOf(job.header)) ?? inspectBatch({ ...job, bytes: restoreBuffer(job.bytes) });
  if (result.kind === 'error') return parentPort?.postMessage(result);
  // Native codecs return memory that cannot be transferred. Copying it here spares the event loop.
  const records = new Uint8Array(result.records);
  parentPort?.postMessage({ ...result, records }, [records.buffer]);
}

parentPort?.on('message', (job: InspectionJob) => void respond(job));
