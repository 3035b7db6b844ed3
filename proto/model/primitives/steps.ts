/**
 * Synchronous work that may be suspended at each `yield`, which gives a rough cost of the last step
 * in microseconds. `proto/runtime/sliced-work.ts` runs the steps through the scheduler.
 */
export type Steps<Result = void> = Generator<number, Result, undefined>;

/** Runs all steps without a pause. */
export function runToEnd<Result>(steps: Steps<Result>): Result {
  for (;;) {
    const next = steps.next();
    if (next.done === true) return next.value;
  }
}
