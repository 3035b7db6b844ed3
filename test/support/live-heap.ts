import { queryObjects, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

setFlagsFromString('--expose-gc');
const gc = runInNewContext('gc') as (options?: { type: 'minor' }) => void;

/** A full collection. */
export function collect(): void {
  gc();
}

/** A collection of the young alone. */
export function collectYoung(): void {
  gc({ type: 'minor' });
}

/** What the heap of this process holds after a full collection. */
export function liveHeapBytes(): number {
  collect();
  return process.memoryUsage().heapUsed;
}

/** The same of buffers. Those that one collection finds are freed for sure when the next begins. */
export function liveBufferBytes(): number {
  collect();
  collect();
  return process.memoryUsage().arrayBuffers;
}

/** How many objects of a class are left after a full collection. */
export function liveCount(kind: new (...parts: never[]) => unknown): number {
  return queryObjects(kind, { format: 'count' });
}
