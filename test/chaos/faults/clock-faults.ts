/** Makes the wall clock of a node jump, and later jump back, as a bad time source does. */
import { setTimeout as sleep } from 'node:timers/promises';
import { oneOf } from '../../fuzz/random.ts';
import { type FaultContext, reach, recoveryTimeoutMs } from './fault.ts';

/** A broker whose clock is over an hour behind refuses records, since their timestamps are too far ahead. */
const jumpsMs = [-600_000, -5_000, 5_000, 3_600_000, 30 * 86_400_000];

/** The monotonic clock that all processes on the machine share. */
const now = (): number => Number(process.hrtime.bigint() / 1_000_000n);

/** When some node's clock was ahead. */
const fastPeriods: { readonly fromMs: number; readonly toMs: number }[] = [];

export async function jumpClock({
  cluster,
  random,
  stats,
  durationMs,
  ...context
}: FaultContext): Promise<void> {
  const node = cluster.node(context.node);
  // A process that is still loading would miss the message.
  await node.ready(recoveryTimeoutMs);
  const wallSkewMs = oneOf(random, jumpsMs);
  const fromMs = now();
  node.send({ wallSkewMs });
  await sleep(durationMs);
  node.send({ wallSkewMs: 0 });
  if (wallSkewMs > 0) fastPeriods.push({ fromMs, toMs: now() });
  reach(stats, wallSkewMs > 0 ? 'clock ahead' : 'clock behind');
}

/** Whether a clock was ahead at any time in the `withinMs` before `atMs`. */
export function wasClockAhead(atMs: number, withinMs: number): boolean {
  return fastPeriods.some(({ fromMs, toMs }) => atMs >= fromMs && atMs - withinMs <= toMs);
}
