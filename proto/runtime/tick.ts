/**
 * Collects work until the end of a tick, which is one iteration of the event loop. These functions
 * have no budget, so long work goes through a lane of the scheduler instead.
 */
import type { Clock } from './clock.ts';

/** A clock, or a lane of the scheduler. */
type Deferrer = Pick<Clock, 'soon'>;

/** Resolves after the callbacks that are already scheduled for the end of this tick. */
export function endOfTick(clock: Clock): Promise<void> {
  return new Promise((resolve) => clock.soon(resolve));
}

/** Defers with `Clock.stage`, which does not poll for I/O first. */
export function outputStages(clock: Clock): Deferrer {
  return clock.stage === undefined ? clock : { soon: clock.stage };
}

/** Returns a trigger that runs `task` once at the end of the tick, however often it is called. */
export function oncePerTick(deferrer: Deferrer, task: () => void): () => void {
  let isScheduled = false;
  const run = (): void => {
    isScheduled = false;
    task();
  };
  return () => {
    if (isScheduled) return;
    isScheduled = true;
    deferrer.soon(run);
  };
}

/** Returns a function that collects items, and runs `task` for each at the end of the tick. */
export function batchPerTick<Item>(
  deferrer: Deferrer,
  task: (item: Item) => void,
): (item: Item) => void {
  let pending: Item[] = [];
  const schedule = oncePerTick(deferrer, () => {
    const items = pending;
    pending = [];
    for (const item of items) task(item);
  });
  return (item) => {
    pending.push(item);
    schedule();
  };
}
