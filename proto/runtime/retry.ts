/**
 * The retry loop for requests. Callers supply the policy. This module decides whether a request that
 * failed may have been applied: once any attempt may have been, the final error is `maybe-written`,
 * whatever the last attempt reported and however the loop ended.
 */
import { asMaybeWritten, HighwaterError } from '../model/errors.ts';
import { type BackoffPolicy, backoffCeilingMs, backoffDelayMs } from './backoff.ts';
import type { Clock } from './clock.ts';
import type { Random } from './random.ts';
import { sleep } from './sleep.ts';

export interface RetryPolicy {
  readonly clock: Clock;
  /** The source of jitter. Without it, each delay equals its ceiling. */
  readonly random?: Random;
  /** No retry starts at or after this instant. May be infinite. */
  readonly deadlineMs: number;
  /** Ends the delay between attempts with CANCELLED. An attempt must observe the signal itself. */
  readonly signal?: AbortSignal | undefined;
  readonly backoff: BackoffPolicy | ((error: HighwaterError) => BackoffPolicy);
  /** Defaults to `error.retriable`. The error's outcome covers all attempts so far. */
  readonly isRetriable?: (error: HighwaterError) => boolean;
  /**
   * Whether an error that is not retried also states the outcome of the earlier attempts. That
   * requires a server that deduplicates them. By default, no error does.
   */
  readonly isConclusive?: (error: HighwaterError) => boolean;
  /** Chooses the error to report when time runs out. Defaults to the later one. */
  readonly preferError?: (earlier: HighwaterError, later: HighwaterError) => HighwaterError;
  /** Runs before each delay, for example to look for another server. */
  readonly onRetry?: (error: HighwaterError) => void;
  /** Replaces the delay with a wait that may end early. Resolving to false gives up, as the deadline does. */
  readonly wait?: (delayMs: number) => Promise<boolean>;
}

/** The failed attempts of one request. Senders that retry in batches use this without the loop. */
export class FailedAttempts {
  #count = 0;
  #mayHaveBeenApplied = false;

  get count(): number {
    return this.#count;
  }

  get mayHaveBeenApplied(): boolean {
    return this.#mayHaveBeenApplied;
  }

  add(error: HighwaterError): void {
    this.#count++;
    this.#mayHaveBeenApplied ||= error.mayHaveBeenApplied;
  }

  /** Returns `error`, marked `maybe-written` if any of these attempts may have been applied. */
  withOutcome(error: HighwaterError): HighwaterError {
    return this.#mayHaveBeenApplied ? asMaybeWritten(error) : error;
  }
}

/**
 * Runs `attempt` at least once, until it succeeds, fails permanently or runs out of time. Anything
 * thrown that is not a HighwaterError is a bug, and passes through unchanged.
 */
export async function retry<Result>(
  attempt: (failed: FailedAttempts) => Promise<Result>,
  policy: RetryPolicy,
): Promise<Result> {
  const failed = new FailedAttempts();
  let reported: HighwaterError | undefined;
  for (;;) {
    try {
      return await attempt(failed);
    } catch (caught) {
      if (!(caught instanceof HighwaterError)) throw caught;
      failed.add(caught);
      const error = failed.withOutcome(caught);
      if (!(policy.isRetriable?.(error) ?? error.retriable))
        throw policy.isConclusive?.(caught) ? caught : error;
      reported = (reported && policy.preferError?.(reported, error)) ?? error;
      if (!(await backOff(error, failed, policy))) throw failed.withOutcome(reported);
    }
  }
}

/** The timeout for an attempt that starts now: the time until the deadline, from 1 ms up to `maxMs`. */
export function timeoutUntil(clock: Clock, deadlineMs: number, maxMs = Infinity): number {
  return Math.max(1, Math.min(maxMs, deadlineMs - clock.now()));
}

/** Waits before the next attempt. Resolves to false if there must be none. */
async function backOff(
  error: HighwaterError,
  failed: FailedAttempts,
  { clock, random, deadlineMs, signal, backoff, onRetry, wait }: RetryPolicy,
): Promise<boolean> {
  if (clock.now() >= deadlineMs) return false;
  onRetry?.(error);
  const range = typeof backoff === 'function' ? backoff(error) : backoff;
  const backoffMs = random
    ? backoffDelayMs(random, failed.count, range)
    : backoffCeilingMs(failed.count, range);
  const delayMs = timeoutUntil(clock, deadlineMs, backoffMs);
  try {
    if (wait === undefined) await sleep(clock, delayMs, signal);
    else if (!(await wait(delayMs))) return false;
  } catch (caught) {
    throw caught instanceof HighwaterError ? failed.withOutcome(caught) : caught;
  }
  // An attempt with no time left would only turn a definite rejection into `maybe-written`.
  return clock.now() < deadlineMs;
}
