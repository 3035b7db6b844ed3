/**
 * Every V8 flag that Highwater sets. The flags affect only speed and memory use, and are not a stable
 * interface, so `HIGHWATER_V8_TUNING=off` leaves them all alone.
 *
 * Flags apply to a whole process. Only the `highwater` command calls this module, never the client or
 * `highwater/testing`. It loads before everything else, so it must import only Node's own modules.
 */

import { constants, PerformanceObserver } from 'node:perf_hooks';
import v8 from 'node:v8';
import { runInNewContext } from 'node:vm';

const MiB = 1024 * 1024;
const adjustMs = 5_000;
/** Marking time grows with the heap, so this floor makes a large heap be marked less often. */
const minGrowingPercent = 50;
const maxRetainedFreeBytes = 48 * MiB;
const semiSpaceMiB = 16;
/** New buffer bytes that trigger a minor collection. Leaves headroom for growth between polls. */
const maxNewBufferBytes = 20 * MiB;
/** Buffer memory is polled at `min` while it is changing, backing off to `max`. */
const pollMs = { min: 10, max: 640 } as const;

/** This is an environment variable, because some flags are set before the settings are read. */
export const tuningVariable = 'HIGHWATER_V8_TUNING';
const isOff = process.env[tuningVariable] === 'off';

/**
 * Postpones V8's memory reducer, which marks the whole heap three times. With the default delay of
 * 8 seconds, every lull on a busy node would trigger it. Call this before the first collection.
 */
export function delayMemoryReducer(): void {
  if (!isOff) v8.setFlagsFromString('--gc-memory-reducer-start-delay-ms=600000');
}

/**
 * Compiles every function in the modules that `load` imports, and keeps all bytecode from then on.
 * By default V8 compiles on first call and discards unused code. Failover code runs rarely, so
 * compiling it took almost a third of the nodes' time while producers waited.
 */
export async function compileEagerly<Module>(load: () => Promise<Module>): Promise<Module> {
  if (isOff) return load();
  v8.setFlagsFromString('--no-flush-bytecode');
  v8.setFlagsFromString('--no-lazy');
  try {
    return await load();
  } finally {
    v8.setFlagsFromString('--lazy');
  }
}

/**
 * Tunes V8's garbage collector for a small heap with a high turnover of buffers, allowing about
 * `garbageBytes` of garbage between full collections. Call it once per process.
 *
 * V8 counts buffer memory against a limit designed for ordinary heaps. A broker with a 20 MB heap
 * would run a full mark for every 8 MB of batches, and spend longer on that than on the batches. So
 * the limit is kept a fixed amount above the live heap. Garbage then stays below twice that amount
 * or half the live heap, whichever is larger.
 *
 * Ideally a batch dies in the young generation, which is collected after about 32 MiB of new
 * buffers. V8 promotes whatever survives two collections. So batches must be short-lived (see
 * `resource-limits.ts`), extra collections must be avoided, and no old object may refer to a batch.
 */
export function tuneGarbageCollector(garbageBytes: number): void {
  if (isOff) return;
  // Pretenuring allocates objects directly in the old generation, where even a dead one retains its
  // batch until the next full mark. With 1,000 partitions, that happened to every batch.
  v8.setFlagsFromString('--no-allocation-site-pretenuring');
  // Copying a young generation of a few MB is faster than coordinating helper threads.
  v8.setFlagsFromString('--no-parallel-scavenge');
  // With concurrent sweeping, dead buffers still count at the next allocation. That triggers a
  // second collection straight away, which promotes everything that is alive.
  v8.setFlagsFromString('--no-concurrent-array-buffer-sweeping');
  limitYoungGeneration();
  retainFreedMemory(garbageBytes);
  maintainHeapLimit(garbageBytes);
}

/**
 * After each full mark, V8 sets its limit as a percentage of the live heap. The next live size will
 * lie between the last one and the current old-generation size, so use their mean. Counting all
 * garbage as live would push the limit below the size of young batches and cause constant marking.
 */
function maintainHeapLimit(bytes: number): void {
  let liveAfterMark = oldBytes();
  const adjust = (): void => {
    const percent = Math.max(minGrowingPercent, (100 * bytes) / ((liveAfterMark + oldBytes()) / 2));
    v8.setFlagsFromString(`--heap-growing-percent=${Math.round(percent)}`);
  };
  watchCollections((heap) => {
    if (heap === 'young') return;
    liveAfterMark = oldBytes();
    adjust();
  });
  adjust();
  setInterval(adjust, adjustMs).unref();
}

/**
 * A collection frees 32 MiB of batches at once. glibc would return that to the kernel, which must
 * then map and zero the pages again. glibc retains twice the largest block it has seen freed, so
 * allocate a large block that is never touched. This has no effect on other allocators.
 */
function retainFreedMemory(bytes: number): void {
  Buffer.allocUnsafeSlow(Math.floor(Math.min(bytes, maxRetainedFreeBytes) / 2));
}

/**
 * Keeps the young generation at two 16 MiB semi-spaces, collected after about 32 MiB of buffers. By
 * default, V8 lets it grow four times as large and collects it so late that a full mark comes first,
 * once per 50 MB of batches. No flag that can be set at run time limits its size directly.
 */
function limitYoungGeneration(): void {
  // Grow in a single step: in a small semi-space, ordinary messages cause extra collections.
  const fit = (): void => {
    const factor = Math.max(1, Math.round((semiSpaceMiB * MiB) / youngBytes()));
    v8.setFlagsFromString(`--semi-space-growth-factor=${factor}`);
  };
  fit();
  collectOnBufferGrowth(watchCollections(fit));
}

function collectOnBufferGrowth(watch: CollectionWatch): void {
  v8.setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as NodeJS.GCFunction;
  let lastBytes = bufferBytes();
  let baseline = lastBytes;
  const collectYoung = (): void => {
    // Forcing a collection would finish an incremental mark in one long pause. V8 may also have
    // collected since the last poll.
    if (watch.isMarking() || bufferBytes() < lastBytes) return;
    collect({ type: 'minor' });
    baseline = lastBytes = bufferBytes();
  };
  const poll = (afterMs: number): void => {
    const bytes = bufferBytes();
    // V8 has collected. Reset the baseline so that survivors do not meet a second collection soon.
    if (bytes < lastBytes) baseline = bytes;
    if (bytes - baseline >= maxNewBufferBytes) setImmediate(collectYoung);
    const nextMs =
      Math.abs(bytes - lastBytes) >= MiB ? pollMs.min : Math.min(2 * afterMs, pollMs.max);
    lastBytes = bytes;
    setTimeout(poll, nextMs, nextMs).unref();
  };
  poll(pollMs.min);
}

interface CollectionWatch {
  /** Whether an incremental mark of the whole heap is in progress. */
  isMarking(): boolean;
}

/** Node reports collections before it runs the next `setImmediate` callbacks. */
function watchCollections(onCollected: (heap: 'young' | 'whole') => void): CollectionWatch {
  let isMarking = false;
  const onEntry = ({ detail }: { readonly entryType: string; readonly detail?: unknown }): void => {
    const { kind } = detail as { readonly kind: number };
    if (kind === constants.NODE_PERFORMANCE_GC_INCREMENTAL) isMarking = true;
    else if (kind === constants.NODE_PERFORMANCE_GC_MINOR) onCollected('young');
    else if (kind === constants.NODE_PERFORMANCE_GC_MAJOR) {
      isMarking = false;
      onCollected('whole');
    }
  };
  const observer = new PerformanceObserver((list) => list.getEntries().forEach(onEntry));
  observer.observe({ type: 'gc' });
  return {
    isMarking() {
      observer.takeRecords().forEach(onEntry);
      return isMarking;
    },
  };
}

function bufferBytes(): number {
  return v8.getHeapStatistics().external_memory;
}

/** The capacity of one semi-space. */
function youngBytes(): number {
  const young = v8.getHeapSpaceStatistics().find((space) => space.space_name === 'new_space');
  return Math.max(MiB, (young?.space_used_size ?? 0) + (young?.space_available_size ?? 0));
}

function oldBytes(): number {
  const spaces = v8
    .getHeapSpaceStatistics()
    .filter((space) => !space.space_name.startsWith('new_'));
  return spaces.reduce((bytes, space) => bytes + space.space_used_size, 0);
}
