/**
 * When V8 collects. It counts the bytes of received batches against a limit made for ordinary heaps: a
 * broker with a heap of 20 MB would mark all of it after every 8 MB of batches that passed through, and
 * spend more time on that than on the batches. So the limit is kept a fixed amount above what lives.
 *
 * Best of all is a batch that is dead before it is old. The young heap is collected at about 32 MiB of
 * buffers (`young-heap.ts`), and V8 takes for old what outlives two collections: so a batch is not to live
 * for as long as that (`memory-shares.ts`), there are to be no collections in between, and nothing old is
 * to refer to it.
 *
 * Invariant: the garbage that may pile up is at most twice the bytes that are allowed, or half of what lives.
 */
import v8 from 'node:v8';
import { watchCollections } from './collection-watch.ts';
import { keepYoungHeap } from './young-heap.ts';

const adjustMs = 5_000;
/** A mark takes as long as the heap is large: so a large one is marked less often. */
const growingPercentMin = 50;
const freedBytesKept = 48 * 1024 * 1024;

/** Keeps the limit about so many bytes above the live heap, for as long as the process runs. Called once. */
export function allowGarbage(bytes: number): void {
  // V8 makes objects old from the start where many of their kind lived long. One of them, dead or not, keeps
  // its batch until all of the heap is marked: with 1,000 partitions every batch was kept like this.
  v8.setFlagsFromString('--no-allocation-site-pretenuring');
  // A young heap of a few MB is copied sooner than helper threads agree on who copies what.
  v8.setFlagsFromString('--no-parallel-scavenge');
  // Swept later, dead buffers still count when the next is made, which collects again at once: all that
  // lives is then taken for old.
  v8.setFlagsFromString('--no-concurrent-array-buffer-sweeping');
  keepYoungHeap();
  keepFreedMemory(bytes);
  keepLimit(bytes);
}

/**
 * V8 sets its limit after each mark, in percent of what it has found alive. That will lie between what the last
 * mark left and what is old by now. Were garbage taken for alive, the limit would fall below what young batches
 * hold, and one mark would follow the other.
 */
function keepLimit(bytes: number): void {
  let left = oldBytes();
  const adjust = (): void => {
    const percent = Math.max(growingPercentMin, (100 * bytes) / ((left + oldBytes()) / 2));
    v8.setFlagsFromString(`--heap-growing-percent=${Math.round(percent)}`);
  };
  watchCollections((heap) => {
    if (heap === 'young') return;
    left = oldBytes();
    adjust();
  });
  adjust();
  setInterval(adjust, adjustMs).unref();
}

/**
 * A collection frees 32 MiB of batches at once. glibc would give that to the kernel, and have each page mapped and
 * cleared again for the next batches. It keeps twice the largest block that it has seen freed, so it is shown one,
 * of which no page is ever touched. To other allocators this means nothing.
 */
function keepFreedMemory(bytes: number): void {
  Buffer.allocUnsafeSlow(Math.floor(Math.min(bytes, freedBytesKept) / 2));
}

function oldBytes(): number {
  const spaces = v8
    .getHeapSpaceStatistics()
    .filter((space) => !space.space_name.startsWith('new_'));
  return spaces.reduce((bytes, space) => bytes + space.space_used_size, 0);
}
