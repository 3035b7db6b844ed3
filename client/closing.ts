/** Time limits for closing the client and its producers, consumers and workers. */
import type { Duration } from '../proto/model/settings/units.ts';
import { type Clock, DeadlineTimer } from '../proto/runtime/clock.ts';
import { invalidRequest, rejectUnknownOptions, toMs, validateOptions } from './validation.ts';

/** Options for the `close` methods. */
export interface CloseOptions {
  /**
   * How long to wait for unfinished work. It replaces `closeTimeoutMs`, and can shorten a close that
   * is in progress.
   * @defaultValue 25 seconds for a client, and `closeTimeoutMs` for anything else
   */
  readonly timeoutMs?: Duration | undefined;
}

export interface Closeable {
  close(options?: CloseOptions): Promise<void>;
}

/** Validates the options, and returns their timeout. */
export function closeTimeoutOf(options: CloseOptions): number | undefined {
  rejectUnknownOptions(validateOptions(options, 'close'), { timeoutMs: true }, 'close');
  const timeoutMs = toMs(options.timeoutMs, 'timeoutMs');
  if (timeoutMs === undefined || (typeof timeoutMs === 'number' && timeoutMs >= 0))
    return timeoutMs;
  throw invalidRequest(`close: timeoutMs ${timeoutMs}: expected a duration from 0`);
}

/** The instant at which a close stops waiting. It only ever moves closer. */
export class CloseDeadline {
  readonly #clock: Clock;
  readonly #defaultMs: number;
  #atMs: number | undefined;
  /** Exists only during a wait, so that it cannot keep the process alive. */
  #timer: DeadlineTimer | undefined;

  constructor(clock: Clock, defaultMs: number) {
    this.#clock = clock;
    this.#defaultMs = defaultMs;
  }

  get atMs(): number {
    return this.#atMs ?? Infinity;
  }

  /** Applies the options of a call to `close`. The default applies only to the first call. */
  limit(options: CloseOptions): void {
    const timeoutMs =
      closeTimeoutOf(options) ?? (this.#atMs === undefined ? this.#defaultMs : Infinity);
    this.#atMs = Math.min(this.atMs, this.#clock.now() + timeoutMs);
    this.#timer?.arm(this.#atMs);
  }

  /** Resolves to whether `work` finished before the deadline. Supports one wait at a time. */
  async wait(work: Promise<unknown>): Promise<boolean> {
    const expiry = new Promise<boolean>((resolve) => {
      this.#timer = new DeadlineTimer(this.#clock, () => resolve(false));
      this.#timer.arm(this.atMs);
    });
    try {
      return await Promise.race([work.then(() => true), expiry]);
    } finally {
      this.#timer?.cancel();
      this.#timer = undefined;
    }
  }
}

/** Kubernetes kills a container 30 s after asking it to stop. */
const defaultClientTimeoutMs = 25_000;
/** When each stage ends at the latest, as a share of the timeout. Time that one saves goes to the next. */
const stageEnds = { handlers: 0.8, leaving: 0.85, sends: 0.95, locks: 1 };
type Stage = keyof typeof stageEnds;

/** Divides the timeout of `Client.close` among its stages, so that a hung handler leaves time for sends. */
export class CloseStages {
  readonly #deadlines: Readonly<Record<Stage, CloseDeadline>>;
  #defaultMs = defaultClientTimeoutMs;
  /** Passed to each resource. Set by the first call to `close`. */
  #options: CloseOptions | undefined;
  #isLate = false;

  constructor(clock: Clock) {
    const create = () => new CloseDeadline(clock, Infinity);
    this.#deadlines = { handlers: create(), leaving: create(), sends: create(), locks: create() };
  }

  /** Whether a stage ran out of time. */
  get isLate(): boolean {
    return this.#isLate;
  }

  /** Raises the default, so that it never cuts short a `closeTimeoutMs` that the application chose. */
  allow(closeTimeoutMs: Duration = 0): void {
    const neededMs = toMs(closeTimeoutMs, 'closeTimeoutMs') / stageEnds.handlers;
    this.#defaultMs = Math.max(this.#defaultMs, neededMs);
  }

  limit(options: CloseOptions): void {
    const totalMs = closeTimeoutOf(options) ?? (this.#options ? Infinity : this.#defaultMs);
    this.#options ??= options;
    for (const [stage, share] of Object.entries(stageEnds))
      this.#deadlines[stage as Stage].limit({ timeoutMs: totalMs * share });
  }

  /** Closes the resources. When the stage ends, tells them to stop waiting, and does not wait for that. */
  async run(stage: Stage, resources: readonly Closeable[]): Promise<void> {
    const closed = Promise.all(resources.map((resource) => resource.close(this.#options)));
    if (await this.#deadlines[stage].wait(closed)) return;
    this.#isLate = true;
    for (const resource of resources) void resource.close({ timeoutMs: 0 });
  }
}
