import { queryObjects, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

setFlagsFromString('--expose-gc');
const gc = runInNewContext('gc') as (options?: { type: 'minor' }) => void;

/** Runs a full garbage collection. */
export function collect(): void {
  gc();
}

/** Collects the young generation only. */
export function collectYoung(): void {
  gc({ type: 'minor' });
}

/** Heap usage after a full collection. */
export function liveHeapBytes(): number {
  collect();
  return process.memoryUsage().heapUsed;
}

/** Live ArrayBuffer bytes. Collects twice: buffers may not be freed until the next collection. */
export function liveBufferBytes(): number {
  collect();
  collect();
  return process.memoryUsage().arrayBuffers;
}

/** Number of instances of a class that survive a full collection. */
export function liveCount(kind: new (...args: never[]) => unknown): number {
  return queryObjects(kind, { format: 'count' });
}
