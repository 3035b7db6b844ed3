/**
 * Tracks which handler the running code belongs to. A close waits for handlers, so a handler that awaits
 * one would otherwise wait for itself.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Clock } from '../proto/runtime/clock.ts';
import { sleep } from '../proto/runtime/sleep.ts';

interface HandlerCall {
  /** The consumer or worker. */
  readonly owner: object;
  /** A timer that the handler started keeps its scope after the handler has ended. */
  isRunning: boolean;
  /** The running handler that has started this one's run, and may be awaiting it. */
  parent: HandlerCall | undefined;
}

const scope = new AsyncLocalStorage<HandlerCall | undefined>();

/** Calls a handler on behalf of a consumer or worker. */
export function callHandler(owner: object, handler: () => unknown): unknown {
  const call: HandlerCall = { owner, isRunning: true, parent: scope.getStore() };
  const end = (): void => {
    call.isRunning = false;
    call.parent = undefined;
  };
  let pending: Promise<unknown> | undefined;
  try {
    const result = scope.run(call, handler);
    if (typeof (result as Partial<PromiseLike<unknown>> | null)?.then !== 'function') return result;
    pending = Promise.resolve(result);
    pending.then(end, end);
    return pending;
  } finally {
    if (pending === undefined) end();
  }
}

/**
 * Calls `close`, and returns its promise. If the caller is a handler that the close waits for, and that
 * handler does not end at once, it may be awaiting the result. That then resolves early.
 */
export function closeWithoutDeadlock(
  clock: Clock,
  waitsFor: (owner: object) => boolean,
  close: () => Promise<void>,
): Promise<void> {
  const call = scope.getStore();
  let awaited = call;
  while (awaited?.isRunning === true && !waitsFor(awaited.owner)) awaited = awaited.parent;
  if (call === undefined || awaited?.isRunning !== true) return close();
  // The closes that this one makes in turn must wait in full.
  const closed = scope.run(undefined, close);
  return Promise.race([closed, sleep(clock, 0).then(() => (call.isRunning ? undefined : closed))]);
}
