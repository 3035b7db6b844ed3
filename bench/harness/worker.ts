/** Starts the processes of a benchmark's contenders, all with the same V8 flags. */
import { startWorker, type Worker } from '../../tools/bench/load/worker.ts';

/**
 * By default V8 counts received buffers against a limit sized for small heaps and marks the whole heap
 * ten times a second. It also pretenures objects that retain those buffers.
 */
export const workerFlags = [
  '--expose-gc',
  '--heap-growing-percent=1000',
  '--no-allocation-site-pretenuring',
] as const;

/** Runs a TypeScript file. It is killed if it hangs, so that the rest of the run can go on. */
export function startContender<Request extends object, Response>(
  file: URL,
): Worker<Request, Response> {
  return startWorker(file, { flags: workerFlags, timeoutMs: 300_000 });
}
