/** Churns buffers like a busy node while its heap grows, and prints GC statistics. */
import { setTimeout as sleep } from 'node:timers/promises';
import v8 from 'node:v8';
import { tuneGarbageCollector } from '../../../broker/main/v8-tuning.ts';

const MiB = 1024 * 1024;
const tail: Buffer[] = [];
const heap: object[][] = [];
let youngMiB = 0;

/** Paced by timers, like the GC tuner's polling, so a slow machine allocates no more per poll. */
async function churn(batches: number, objectsEach: number): Promise<void> {
  for (let at = 0; at < batches; at++) {
    tail[at % 8] = Buffer.allocUnsafeSlow(MiB);
    heap.push(Array.from({ length: objectsEach }, () => ({ at })));
    const young = v8.getHeapSpaceStatistics().find((space) => space.space_name === 'new_space');
    youngMiB = Math.max(youngMiB, (young?.space_size ?? 0) / MiB);
    await sleep(1);
  }
}

tuneGarbageCollector(64 * MiB);
await churn(200, 5_000);
const profiler = new v8.GCProfiler();
profiler.start();
await churn(1_000, 0);
const { statistics } = profiler.stop();
const marks = statistics.filter(({ gcType }) => gcType === 'MarkSweepCompact').length;
process.stdout.write(JSON.stringify({ collections: statistics.length, marks, youngMiB }));
