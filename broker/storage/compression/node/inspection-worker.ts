/** The entry point of each of the `InspectionThreads`. */
import { parentPort } from 'node:worker_threads';
import {
  type CompressionJob,
  compressRecords,
  type InspectionJob,
  inspectBatch,
  loadCodecOf,
  restoreBuffer,
} from '../inspection.ts';

async function inspect(job: InspectionJob): Promise<void> {
  const result =
    (await loadCodecOf(job.header)) ?? inspectBatch({ ...job, bytes: restoreBuffer(job.bytes) });
  if (result.kind === 'error') return parentPort?.postMessage(result);
  // Native codecs return memory that cannot be transferred. Copying it here spares the event loop.
  const records = new Uint8Array(result.records);
  parentPort?.postMessage({ ...result, records }, [records.buffer]);
}

async function compress(job: CompressionJob): Promise<void> {
  await loadCodecOf(job);
  const compressed = compressRecords({ ...job, bytes: restoreBuffer(job.bytes) });
  const bytes = compressed && new Uint8Array(compressed);
  parentPort?.postMessage(bytes, bytes ? [bytes.buffer] : []);
}

parentPort?.on(
  'message',
  (job: InspectionJob | CompressionJob) => void ('header' in job ? inspect(job) : compress(job)),
);
