/** The waits of a test cluster's helpers. One that times out says what it saw instead. */

import { toMs, validateCount } from '../../../client/validation.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Duration } from '../../../proto/model/settings/units.ts';
import { rejectFakeTimers } from '../../../proto/runtime/node/fake-timers.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { checkOptions } from '../arguments.ts';

/** The time limit of a helper. */
export interface WaitOptions {
  /**
   * How long to wait before failing with `DEADLINE_EXCEEDED`.
   * @defaultValue 10 seconds, and a minute for `ready` and `reset`
   */
  readonly timeoutMs?: Duration | undefined;
}

/** Thrown by a check whose condition does not hold yet. The message says what holds instead. */
export class NotYet extends Error {
  override readonly name = 'NotYet';
}

/** The steps of one helper, which share a deadline. */
export interface Wait {
  readonly deadlineMs: number;
  /** Repeats `check` while it throws `NotYet` or a retriable error, and returns its result. */
  until<Result>(subject: string, check: () => Result | Promise<Result>): Promise<Result>;
}

interface PendingWait {
  readonly subject: string;
  seen: string;
  /** Set to end the wait early. */
  reason?: string;
}

const defaultTimeoutMs = 10_000;
const maxPollMs = 20;

export class Waits {
  readonly #onActivity: () => void;
  readonly #warn: (message: string) => void;
  readonly #pending = new Set<PendingWait>();
  #isClosed = false;

  constructor(onActivity: () => void, warn: (message: string) => void) {
    this.#onActivity = onActivity;
    this.#warn = warn;
  }

  /** Checks the options of the helper called `label`. `others` names those that it has besides the limit. */
  begin<Options extends WaitOptions>(
    options: Options,
    label: string,
    others: readonly (keyof Options & string)[] = [],
  ): Wait {
    rejectFakeTimers();
    checkOptions(options, [...others, 'timeoutMs'], label);
    const timeoutMs = validateCount(
      toMs(options.timeoutMs ?? defaultTimeoutMs, 'timeoutMs'),
      0,
      'timeoutMs',
    );
    const deadlineMs = nodeClock.now() + timeoutMs;
    return {
      deadlineMs,
      until: (subject, check) => this.#until({ subject, seen: '' }, check, deadlineMs, timeoutMs),
    };
  }

  /**
   * Fails the waits that are under way. They also warn, because they usually belong to a test that
   * its runner has given up on, and nothing else would show what they saw.
   */
  cancelAll(reason: string): void {
    for (const wait of this.#pending) {
      wait.reason = reason;
      this.#warn(describe(`${reason} while a test was`, wait));
    }
    this.#pending.clear();
  }

  /** Ends the waits of a cluster that could not start. They are not a test's, so they give no warning. */
  abandon(): void {
    for (const wait of this.#pending) wait.reason = 'the cluster did not start';
    this.#pending.clear();
  }

  close(): void {
    this.#isClosed = true;
    this.cancelAll('the cluster was closed');
  }

  async #until<Result>(
    wait: PendingWait,
    check: () => Result | Promise<Result>,
    deadlineMs: number,
    timeoutMs: number,
  ): Promise<Result> {
    if (this.#isClosed) throw new HighwaterError('CLOSED', 'the cluster is closed');
    this.#pending.add(wait);
    try {
      for (let round = 1; wait.reason === undefined; round++) {
        this.#onActivity();
        try {
          return await check();
        } catch (caught) {
          if (!isTemporary(caught)) throw caught;
          wait.seen = caught.message;
        }
        if (nodeClock.now() >= deadlineMs)
          throw new HighwaterError(
            'DEADLINE_EXCEEDED',
            describe(`timed out after ${timeoutMs} ms`, wait),
          );
        await sleep(nodeClock, Math.min(round, maxPollMs));
      }
      throw new HighwaterError('CANCELLED', describe(`${wait.reason} while a test was`, wait));
    } finally {
      this.#pending.delete(wait);
    }
  }
}

function isTemporary(caught: unknown): caught is Error {
  return caught instanceof NotYet || (caught instanceof HighwaterError && caught.retriable);
}

function describe(event: string, { subject, seen }: PendingWait): string {
  return `${event} waiting for ${subject}${seen === '' ? '' : `, but ${seen}`}`;
}

/** Joins the first few items, and counts the rest. */
export function listSome(items: readonly string[], max = 5): string {
  const more = items.length > max ? ` and ${items.length - max} more` : '';
  return items.slice(0, max).join(', ') + more;
}
