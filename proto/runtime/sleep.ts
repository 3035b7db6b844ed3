import { abortError, listenForAbort } from './abort.ts';
import type { Clock } from './clock.ts';

/** Resolves after `ms`; rejects with CANCELLED once the signal aborts. */
export function sleep(clock: Clock, ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const onAbort = (): void => {
      timer.cancel();
      if (signal !== undefined) reject(abortError(signal));
    };
    const timer = clock.after(ms, () => {
      signal?.removeEventListener('abort', onAbort);
      resolve();
    });
    if (signal?.aborted === true) onAbort();
    else if (signal !== undefined) listenForAbort(signal, onAbort);
  });
}
