/**
 * Labels the work on the event loop, so that a long tick can be logged with its cause.
 *
 * A label lasts until the next one, or until the current callback and its microtasks end. The system
 * clock's `soon` carries it into the next slice. It is lost across I/O, unless `keepActivity` restores it.
 *
 * The state is global because a process has one event loop. Labels never affect behaviour, and do
 * nothing without a tracker, as in clients and simulations.
 *
 * The charge for a request's time is carried along in the same way, with or without a tracker.
 */
export interface Activity {
  /** A metric label, so it must not come from client input. */
  readonly operation: string;
  principal: string | undefined;
}

export interface ActivityTracker {
  readonly current: Activity | undefined;
  enter(activity: Activity): void;
}

interface Charge {
  readonly resume: () => void;
  stop(): void;
}

let tracker: ActivityTracker | undefined;
let charge: Charge | undefined;

const resolved = Promise.resolve();
let endListeners: (() => void)[] = [];

/** Calls `listener` once the current callback and its microtasks have ended. */
export function whenCallbackEnds(listener: () => void): void {
  if (endListeners.push(listener) === 1) void resolved.then(awaitMicrotasks);
}

/** A `nextTick` callback that a microtask queues runs when no microtask is left. */
function awaitMicrotasks(): void {
  process.nextTick(notifyEndListeners);
}

function notifyEndListeners(): void {
  const listeners = endListeners;
  endListeners = [];
  for (const listener of listeners) listener();
}

/** Sets how later slices of the current work go on charging their time to the same principal. */
export function carryCharge(next: Charge | undefined): void {
  charge = next;
}

/** Stops charging the current callback, which is about to work for someone else. */
export function endCharge(): void {
  charge?.stop();
}

export function trackActivities(next: ActivityTracker | undefined): void {
  tracker = next;
}

export function beginActivity(operation: string, principal?: string): void {
  tracker?.enter({ operation, principal });
}

/** Names the client of the current activity, which is unknown while its request is decoded. */
export function attributeActivity(principal: string): void {
  if (tracker?.current !== undefined) tracker.current.principal = principal;
}

/** Returns a callback that continues the current activity. */
export function bindActivity(callback: () => void): () => void {
  const activity = tracker?.current;
  const resume = charge?.resume;
  if (activity === undefined && resume === undefined) return callback;
  return () => {
    if (activity !== undefined) tracker?.enter(activity);
    resume?.();
    callback();
  };
}

/** Continues the current activity once `waiting` settles. */
export function keepActivity<Result>(waiting: Promise<Result>): Promise<Result> {
  return (tracker?.current ?? charge) === undefined
    ? waiting
    : waiting.finally(bindActivity(() => undefined));
}
