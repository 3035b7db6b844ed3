/**
 * Runs `Steps` in a lane of the scheduler, so that pure code can be sliced too.
 *
 * Work starts synchronously if the lane has time, so a small job usually finishes before its caller
 * continues. Anything may change across a `yield`.
 */
import type { Steps } from '../model/primitives/steps.ts';
import { beginActivity, bindActivity } from './activity.ts';
import type { Lane } from './scheduler.ts';

/** Calls `step`, which returns its estimate, until it returns undefined. */
function drive(lane: Lane, step: () => number | undefined): void {
  const run = (): void => {
    for (let estimate = step(); estimate !== undefined; estimate = step())
      if (lane.mustYield(estimate)) return lane.soon(run);
  };
  if (lane.mustYield()) lane.soon(run);
  else run();
}

/** Resolves to the result of `steps`, or rejects with what they throw. */
export function runSteps<Result>(lane: Lane, steps: Steps<Result>): Promise<Result> {
  return new Promise((resolve, reject) => {
    drive(lane, () => {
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
  readonly lane: Lane;
  /** The job's name in the log line of a long tick. */
  readonly operation: string;
  /** Checked before each step. A pass is abandoned once this is false. */
  readonly isActive?: () => boolean;
}

/**
 * Returns a trigger that starts a pass of recurring work. Passes never overlap: if it is called
 * during one, a single further pass follows. An exception is uncaught, as in a timer.
 */
export function slicedJob(
  { lane, operation, isActive }: JobOptions,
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
    drive(lane, step);
    resumeCaller();
  };
}
