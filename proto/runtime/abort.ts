import { setMaxListeners } from 'node:events';

/**
 * Listens for the end of a caller's patience. One signal may well stand for a hundred calls under way, so
 * Node's warning of a leak past ten listeners is turned off for it: each listener is taken away again when
 * its call is over.
 */
export function listenForAbort(signal: AbortSignal, onAbort: () => void): void {
  try {
    setMaxListeners(0, signal);
  } catch {
    // Tests that run with a browser's globals have a signal that is none of Node's, and warns of nothing.
  }
  signal.addEventListener('abort', onAbort, { once: true });
}

/**
 * Aborts the controller with the caller's signal, if there is one, until the result is called. `AbortSignal.any`
 * would not hear a signal of another kind than its own.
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
