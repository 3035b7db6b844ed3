/** Says why a test may seem to hang: its cluster was never closed, or a disk is full. */

import type { Timer } from '../../proto/runtime/clock.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';

const checkMs = 1_000;
const idleChecks = 10;

interface WatchdogOptions {
  /** The stack of the call that started the cluster. Undefined if it may be idle. */
  readonly origin: string | undefined;
  readonly warn: (message: string) => void;
}

/** Gives each warning once. */
export class Watchdog {
  readonly #options: WatchdogOptions;
  readonly #given = new Set<string>();
  #timer: Timer | undefined;
  /** Counting checks instead of time keeps a stop in a debugger from counting as idle. */
  #idleChecks = 0;

  constructor(options: WatchdogOptions) {
    this.#options = options;
  }

  /** `fullDisks` returns the IDs of the nodes that have one. */
  start(fullDisks: () => readonly number[]): void {
    this.#timer = nodeClock.after(checkMs, () => {
      this.#check(fullDisks());
      this.start(fullDisks);
    });
  }

  /** Call it whenever a test or a client uses the cluster. */
  readonly touch = (): void => {
    this.#idleChecks = 0;
  };

  stop(): void {
    this.#timer?.cancel();
  }

  #check(fullDisks: readonly number[]): void {
    const { origin, warn } = this.#options;
    const warnings = fullDisks.map(
      (node) =>
        `the disk of node ${node} is full, so it refuses records; delete topics, or raise diskBytes`,
    );
    if (++this.#idleChecks === idleChecks && origin !== undefined)
      warnings.push(
        `a test cluster has been idle for ${idleChecks} s, and keeps this process alive. Call its close(), or start it with longLived: true. It was started\n${origin}`,
      );
    for (const warning of warnings) {
      if (!this.#given.has(warning)) warn(warning);
      this.#given.add(warning);
    }
  }
}
