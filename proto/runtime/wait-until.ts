import { listenForAbort } from './abort.ts';
import type { Clock } from './clock.ts';

export interface WaitOptions {
  readonly clock: Clock;
  /** When to give up, on the scale of `clock.now()`. May be infinite. */
  readonly deadlineMs: number;
  /** Aborting rejects the wait with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Registers `wake` for the next change that may affect the condition, and returns a function that
   * unregisters it. Called again before each sleep, so one-shot listeners work.
   */
  readonly subscribe?: (wake: () => void) => (() => void) | undefined;
  /** The longest sleep between checks, for state that changes without a notification. */
  readonly pollMs?: number | ((elapsedMs: number) => number);
}

/**
 * Resolves to true once `condition` holds, or to false if it still does not at the deadline.
 * Rejects if `condition` throws. Leaves no timer or listener behind.
 *
 * The first check is synchronous. Later checks never run inside `wake`, so a notifier may call it
 * in the middle of a state change.
 */
export async function waitUntil(condition: () => boolean, options: WaitOptions): Promise<boolean> {
  const { clock, deadlineMs, signal, pollMs = Number.POSITIVE_INFINITY } = options;
  const startMs = clock.now();
  while (!condition()) {
    signal?.throwIfAborted();
    const nowMs = clock.now();
    if (nowMs >= deadlineMs) return false;
    const intervalMs = typeof pollMs === 'number' ? pollMs : pollMs(nowMs - startMs);
    await sleepUntilWoken(Math.min(deadlineMs - nowMs, intervalMs), options);
    signal?.throwIfAborted();
  }
  return true;
}

async function sleepUntilWoken(
  maxMs: number,
  { clock, signal, subscribe }: WaitOptions,
): Promise<void> {
  const woken = Promise.withResolvers<void>();
  const wake = (): void => woken.resolve();
  const unsubscribe = subscribe?.(wake);
  const timer = Number.isFinite(maxMs) ? clock.after(maxMs, wake) : undefined;
  if (signal !== undefined) listenForAbort(signal, wake);
  await woken.promise;
  unsubscribe?.();
  timer?.cancel();
  signal?.removeEventListener('abort', wake);
}
