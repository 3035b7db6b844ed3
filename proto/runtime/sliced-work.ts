/**
 * Runs loops over a node's state within one budget per tick, however many of them are due at once.
 *
 * Work starts synchronously, so a small job finishes before its caller continues. What exceeds the
 * budget continues in later ticks, where jobs take turns. Anything may change across a `yield`.
 */
import type { Steps } from '../model/steps.ts';
import { beginActivity, bindActivity, endCharge } from './activity.ts';
import type { Clock } from './clock.ts';
import { oncePerTick } from './time-slicing.ts';

type Scheduler = Pick<Clock, 'now' | 'soon'>;

/** In microseconds. A step costs its estimate or its duration, so work is sliced on virtual time too. */
const tickBudget = 10_000;
const turnBudget = 1_000;

class TickBudget {
  readonly #clock: Scheduler;
  readonly #scheduleRenewal: () => void;
  /** The next turn of each unfinished job. */
  readonly #turns: (() => void)[] = [];
  #remaining = tickBudget;

  constructor(clock: Scheduler) {
    this.#clock = clock;
    this.#scheduleRenewal = oncePerTick(clock, () => {
      this.#remaining = tickBudget;
      while (this.#remaining > 0 && this.#turns.length > 0) {
        endCharge();
        this.#turns.shift()?.();
      }
    });
  }

  /** Calls `step`, which returns its estimate, until it returns undefined. */
  run(step: () => number | undefined, allowance = tickBudget): void {
    const floor = Math.max(0, this.#remaining - allowance);
    for (let startMs = this.#clock.now(); this.#remaining > floor; ) {
      const estimate = step();
      const endMs = this.#clock.now();
      this.#remaining -= Math.max(estimate ?? 0, 1_000 * (endMs - startMs));
      startMs = endMs;
      if (this.#remaining < tickBudget) this.#scheduleRenewal();
      if (estimate === undefined) return;
    }
    this.#turns.push(bindActivity(() => this.run(step, turnBudget)));
  }
}

/** A clock stands for one event loop. */
const budgets = new WeakMap<Scheduler, TickBudget>();

function budgetOf(clock: Scheduler): TickBudget {
  const budget = budgets.get(clock) ?? new TickBudget(clock);
  budgets.set(clock, budget);
  return budget;
}

/** Resolves to the result of `steps`, or rejects with what they throw. */
export function runSliced<Result>(clock: Scheduler, steps: Steps<Result>): Promise<Result> {
  return new Promise((resolve, reject) => {
    budgetOf(clock).run(() => {
      try {
        const next = steps.next();
        if (next.done !== true) return next.value;
        resolve(next.value);
      } catch (caught) {
        reject(caught);
      }
      return undefined;
    });
  });
}

interface JobOptions {
  readonly clock: Scheduler;
  /** The job's name in the log line of a long tick. */
  readonly operation: string;
  /** Checked before each step. A pass is abandoned once this is false. */
  readonly isActive?: () => boolean;
}

/**
 * Returns a trigger that starts a pass of background work. Passes never overlap: if it is called
 * during one, a single further pass follows. An exception is uncaught, as in a timer.
 */
export function slicedJob(
  { clock, operation, isActive }: JobOptions,
  pass: () => Steps,
): () => void {
  let running: Steps | undefined;
  let isDue = false;
  const step = (): number | undefined => {
    const next = isActive?.() === false ? undefined : running?.next();
    if (next?.done === false) return next.value;
    running = isDue ? pass() : undefined;
    isDue = false;
    return running && 1;
  };
  return () => {
    isDue = running !== undefined;
    if (isDue) return;
    running = pass();
    const resumeCaller = bindActivity(() => undefined);
    beginActivity(operation);
    budgetOf(clock).run(step);
    resumeCaller();
  };
}
