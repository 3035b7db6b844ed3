/** Waiting with deadlines and abort signals. An aborted wait rejects with CANCELLED. */
import { HighwaterError } from '../proto/model/errors.ts';
import { abortError, listenForAbort } from '../proto/runtime/abort.ts';
import type { Clock } from '../proto/runtime/clock.ts';

export interface WaitOptions {
  readonly clock: Clock;
  readonly deadlineMs: number;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Waits for a callback. `subscribe` receives a function that ends the wait, and returns a cleanup
 * function. Resolves to true if the wait was ended, or false at the deadline.
 */
export function waitForCallback(
  options: WaitOptions,
  subscribe: (end: () => void) => () => void,
): Promise<boolean> {
  const { clock, deadlineMs, signal } = options;
  return new Promise((resolve, reject) => {
    let isSettled = false;
    let unsubscribe: (() => void) | undefined;
    const finish = (settle: () => void): void => {
      if (isSettled) return;
      isSettled = true;
      timer.cancel();
      signal?.removeEventListener('abort', onAbort);
      unsubscribe?.();
      settle();
    };
    const onAbort = (): void => {
      finish(() => reject(signal === undefined ? new Error('unreachable') : abortError(signal)));
    };
    const timer = clock.after(Math.max(0, deadlineMs - clock.now()), () =>
      finish(() => resolve(false)),
    );
    if (signal?.aborted === true) {
      onAbort();
      return;
    }
    if (signal !== undefined) listenForAbort(signal, onAbort);
    unsubscribe = subscribe(() => finish(() => resolve(true)));
    if (isSettled) unsubscribe();
  });
}

/** Resolves when the promise does or the signal aborts. Check the signal to see which happened. */
export async function untilAborted(
  promise: Promise<void>,
  signal: AbortSignal | undefined,
): Promise<void> {
  if (signal === undefined) return promise;
  await raceAbort(promise, signal).catch((error: unknown) => {
    if (!signal.aborted) throw error;
  });
}

/** Work that may still take effect after an abort, with the error of its last attempt. */
export interface StartedWork {
  readonly lastError: HighwaterError | undefined;
}

const startedWithoutError: StartedWork = { lastError: undefined };

/**
 * Races the promise against the signal. The CANCELLED error is `maybe-written` unless `startedWork`
 * returns undefined.
 */
export function raceAbort<Value>(
  promise: Promise<Value>,
  signal: AbortSignal,
  startedWork: () => StartedWork | undefined = () => startedWithoutError,
): Promise<Value> {
  return new Promise((resolve, reject) => {
    const onAbort = (): void => {
      const work = startedWork();
      const lastError = work?.lastError;
      const detail = lastError === undefined ? '' : `; last error: ${lastError.message}`;
      reject(
        new HighwaterError('CANCELLED', `the operation was aborted${detail}`, {
          cause: signal.reason,
          outcome: work === undefined ? 'not-written' : 'maybe-written',
          details: lastError === undefined ? {} : { lastCode: lastError.code },
        }),
      );
    };
    promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', onAbort));
    // Defer, so that an already settled promise wins.
    if (signal.aborted) queueMicrotask(onAbort);
    else listenForAbort(signal, onAbort);
  });
}

/**
 * Makes `return` and `throw` call `stop` first. An async generator otherwise queues them behind a
 * pending `next`, which may never settle. `Readable.from` calls `throw` when its stream fails.
 */
export function interruptible<Item>(
  items: AsyncGenerator<Item>,
  stop: () => void | Promise<void>,
): AsyncGenerator<Item> {
  const originalReturn = items.return.bind(items);
  const originalThrow = items.throw.bind(items);
  items.return = async (value) => {
    await stop();
    return originalReturn(value);
  };
  items.throw = async (error) => {
    await stop();
    return originalThrow(error);
  };
  return items;
}
