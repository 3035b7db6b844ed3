import { setMaxListeners } from 'node:events';
import { HighwaterError } from '../model/errors.ts';

/**
 * Adds an abort listener and disables Node's listener-leak warning for the signal, since one signal
 * may cover hundreds of in-flight calls. The caller must remove the listener when it is done.
 */
export function listenForAbort(signal: AbortSignal, onAbort: () => void): void {
  try {
    setMaxListeners(0, signal);
  } catch {
    // Test environments with browser globals use their own AbortSignal, which never warns.
  }
  signal.addEventListener('abort', onAbort, { once: true });
}

/**
 * Aborts `controller` when `signal` aborts, and returns a function that stops forwarding. Unlike
 * `AbortSignal.any`, this works with signals from other implementations.
 */
export function forwardAbort(
  controller: AbortController,
  signal: AbortSignal | undefined,
): () => void {
  if (signal === undefined) return () => undefined;
  const onAbort = (): void => controller.abort(signal.reason);
  if (signal.aborted) onAbort();
  else listenForAbort(signal, onAbort);
  return () => signal.removeEventListener('abort', onAbort);
}

/** Resolves when `signal` aborts, or at once if it already has. */
export function whenAborted(signal: AbortSignal): Promise<undefined> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve(undefined);
    else listenForAbort(signal, () => resolve(undefined));
  });
}

/** The error for an operation that was aborted before anything was sent. */
export function abortError(signal: AbortSignal): HighwaterError {
  return new HighwaterError('CANCELLED', 'the operation was aborted', {
    cause: signal.reason,
    outcome: 'not-written',
  });
}

export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) throw abortError(signal);
}
