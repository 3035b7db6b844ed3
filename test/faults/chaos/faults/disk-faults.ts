/** Faults that make a disk temporarily slow, full or failing. Flushed data stays intact. */
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../../../tools/testing/cluster-view.ts';
import { oneOf } from '../../fuzz/random.ts';
import {
  type DiskFaults,
  type DiskOperation,
  setDiskFaults,
  takeHits,
} from '../disk/faulty-disk.ts';
import { type FaultContext, leastReached, reach, recoveryTimeoutMs } from './fault.ts';
import { killHard } from './process-faults.ts';

const operations: readonly DiskOperation[] = ['read', 'write', 'sync', 'commit'];
/** Time allowed for a node to exit after EIO. A later exit is missed, and the node stays down. */
const exitTimeoutMs = 5_000;
/** A node with no hits so far can still get one before it sees that the fault was cleared. */
const lateHitMs = 1_000;

export async function slowDisk(context: FaultContext): Promise<void> {
  const slowMs = oneOf(context.random, [20, 200, 2_000]);
  await injectDiskFaults(context, { slowMs });
}

/**
 * A running node must survive a full disk. A starting node may exit, because replaying the flush
 * journal needs space; it is restarted afterwards.
 */
export async function fullDisk(context: FaultContext): Promise<void> {
  const { cluster, stats } = context;
  const node = cluster.node(context.node);
  const wasReady = await node.ready(0).then(
    () => true,
    () => false,
  );
  await injectDiskFaults(context, { isFull: true });
  if (node.isRunning) return;
  if (wasReady) throw new Error(`node ${node.id} exited because its disk was full`);
  stats.diskExits++;
  node.start();
}

/** Injects EIO. If the node exits as a result, it is restarted once the disk works again. */
export async function failingDisk(context: FaultContext): Promise<void> {
  const { cluster, stats } = context;
  const node = cluster.node(context.node);
  const hits = await injectDiskFaults(context, { failing: [oneOf(context.random, operations)] });
  const hasExited = await Promise.race([
    node.ended.then(() => true),
    sleep(hits > 0 ? exitTimeoutMs : lateHitMs).then(() => !node.isRunning),
  ]);
  if (!hasExited) return;
  stats.diskExits++;
  cluster.network.reset(node.id, 'nodes');
  node.start();
}

export const flushVariants = ['failed sync', 'failed commit'];

/**
 * Fails the flushes of logs, or the commits of the stores, until the node exits, as it must
 * (rule failed-flush-is-fatal).
 */
export async function failingFlush(context: FaultContext): Promise<void> {
  const { cluster, stats } = context;
  const node = cluster.node(context.node);
  const variant = leastReached(context, flushVariants);
  const operation = variant === 'failed sync' ? 'sync' : 'commit';
  await node.ready(recoveryTimeoutMs);
  setDiskFaults(node.data, { failing: [operation] });
  // A node that hosts no busy replica may flush nothing.
  await Promise.race([node.ended, sleep(2 * exitTimeoutMs, undefined, { ref: false })]);
  setDiskFaults(node.data, {});
  await sleep(lateHitMs);
  const hits = takeHits(node.data);
  if (hits === 0) return;
  const isRunning = () => Promise.resolve(node.isRunning);
  await until(isRunning, (runs) => !runs, `node ${node.id} to exit after a failed ${operation}`);
  stats.diskOperationsHit += hits;
  stats.diskExits++;
  reach(stats, variant);
  await killHard(context, node.id);
  node.start();
}

/** Applies `faults` for the fault's duration and returns the number of operations affected. */
async function injectDiskFaults(
  { cluster, node, durationMs, stats }: FaultContext,
  faults: Partial<DiskFaults>,
): Promise<number> {
  const { data } = cluster.node(node);
  setDiskFaults(data, faults);
  await sleep(durationMs);
  setDiskFaults(data, {});
  const hits = takeHits(data);
  stats.diskOperationsHit += hits;
  return hits;
}
