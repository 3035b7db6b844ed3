/** Makes the wall clock of a node jump, and later jump back, as a bad time source does. */
import { setTimeout as sleep } from 'node:timers/promises';
import { oneOf } from '../../fuzz/random.ts';
import { type FaultContext, leastReached, reach, recoveryTimeoutMs } from './fault.ts';

export const clockVariants = ['clock ahead', 'clock behind'];
const sizesMs = [5_000, 3_600_000, 30 * 86_400_000];
/** A few heartbeats, after which every node knows what the others' clocks show. */
const settleMs = 2_000;

/** Without this, a broker whose clock is over an hour behind refuses records, as Kafka does. */
export const anyTimestamp = { 'message.timestamp.after.max.ms': 2 * Math.max(...sizesMs) };

/** The monotonic clock that all processes on the machine share. */
const now = (): number => Number(process.hrtime.bigint() / 1_000_000n);

/** When some node's clock was ahead. */
const fastPeriods: { readonly fromMs: number; readonly toMs: number }[] = [];

export async function jumpClock(context: FaultContext): Promise<void> {
  const { cluster, random, stats, durationMs } = context;
  // A process that is still loading would miss the message.
  await Promise.all(cluster.nodes.map((node) => node.ready(recoveryTimeoutMs)));
  // Otherwise the previous jump could still count as a second wrong clock, which may expire data.
  await sleep(settleMs);
  const node = cluster.node(context.node);
  const variant = leastReached(context, clockVariants);
  const wallSkewMs = oneOf(random, sizesMs) * (variant === 'clock ahead' ? 1 : -1);
  const fromMs = now();
  node.send({ wallSkewMs });
  await sleep(durationMs);
  node.send({ wallSkewMs: 0 });
  if (wallSkewMs > 0) fastPeriods.push({ fromMs, toMs: now() });
  reach(stats, variant);
}

/** Whether a clock was ahead at any time in the `withinMs` before `atMs`. */
export function wasClockAhead(atMs: number, withinMs: number): boolean {
  return fastPeriods.some(({ fromMs, toMs }) => atMs >= fromMs && atMs - withinMs <= toMs);
}
