import { until } from '../../../../tools/testing/cluster-view.ts';
import type { WorkloadReport } from './optional-workload.ts';

const minActivePercent = 10;
const maxStallSeconds = 90;
const settleTimeoutMs = 120_000;

/**
 * Tracks when each activity of a workload succeeds. Clients that were stuck during the faults and
 * caught up afterwards would pass every audit, so they have to fail here.
 */
export class Progress {
  readonly #activeSeconds: ReadonlyMap<string, Set<number>>;
  readonly #now: () => number;
  readonly #startMs: number;

  constructor(activities: readonly string[], now = () => performance.now()) {
    this.#activeSeconds = new Map(activities.map((name) => [name, new Set()]));
    this.#now = now;
    this.#startMs = now();
  }

  mark(activity: string): void {
    this.#activeSeconds.get(activity)?.add(this.#second);
  }

  get hasStarted(): boolean {
    return this.#activeSeconds.values().every(({ size }) => size > 0);
  }

  /** Judges the time so far. Call it before the clients catch up. */
  report(): WorkloadReport {
    const end = this.#second + 1;
    const results = Array.from(this.#activeSeconds, ([name, seconds]) => {
      const percent = Math.floor((100 * seconds.size) / end);
      const marks = [...seconds, end];
      const stalls = marks.map((second, index) => second - (marks[index - 1] ?? -1) - 1);
      const stall = Math.max(...stalls);
      const endedAgo = end - (marks[stalls.indexOf(stall)] ?? end);
      return {
        text: `${name} active in ${percent} % of seconds, longest stall ${stall} s, until ${endedAgo} s before the end`,
        isStuck: percent < minActivePercent || stall > maxStallSeconds,
      };
    });
    return {
      summary: results.map(({ text }) => `\n    ${text}`).join(''),
      violations: results
        .filter(({ isStuck }) => isStuck)
        .map(({ text }) => `too little progress: ${text}`),
    };
  }

  get #second(): number {
    return Math.floor((this.#now() - this.#startMs) / 1_000);
  }
}

/** Waits for a state that a healthy cluster must reach, and returns a violation if it does not. */
export function settle(
  description: string,
  isReached: () => boolean | Promise<boolean>,
): Promise<string[]> {
  return until(async () => isReached(), Boolean, description, settleTimeoutMs).then(
    () => [],
    (caught: unknown) => [String(caught)],
  );
}
