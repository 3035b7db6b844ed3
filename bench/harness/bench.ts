/**
 * The contract between a benchmark and the harness. A benchmark declares goals and measures
 * figures. The harness handles arguments, machine details, output and the exit code.
 */

import type { Chart } from '../../client/cli/report/chart.ts';

/** A target value for one figure. */
export interface Goal {
  readonly key: string;
  readonly goal: { readonly atLeast: number } | { readonly atMost: number };
  readonly meaning: string;
}

export interface Bench {
  readonly name: string;
  /** One sentence for `--help`. */
  readonly purpose: string;
  readonly goals: readonly Goal[];
  /** The parts that `--rows` can select. */
  readonly rows?: readonly string[];
  run(context: BenchContext): Promise<BenchOutcome>;
  /** Presents an outcome for the documentation. */
  present?(outcome: BenchOutcome): Presentation;
}

export interface Presentation {
  /** From top to bottom. */
  readonly charts: readonly Chart[];
  /** A header, followed by the rows. */
  readonly table?: ReadonlyArray<readonly string[]>;
  /** A shorter table, for the README. */
  readonly highlights?: ReadonlyArray<readonly string[]>;
  /** A paragraph of Markdown. */
  readonly summary: string;
  /** The main result for the README. It continues a sentence that names the machine. */
  readonly headline?: string;
}

/** Services that the harness provides to a running benchmark. */
export interface BenchContext {
  /** Set by `--quick`: take fewer samples, but still measure every goal. */
  readonly isQuick: boolean;
  /** The factor for the size of the load: 1, or less in a smoke test. */
  readonly scale: number;
  /** The selected rows: all of them, unless `--rows` is given. */
  readonly rows: readonly string[];
  /** Prints a progress line to standard error. */
  readonly progress: (text: string) => void;
  /** Creates an empty directory on the disk under test. It is removed when the run ends. */
  readonly freshDirectory: (purpose: string) => Promise<string>;
  /** Marks the run as invalid without stopping it. May be called more than once. */
  readonly invalid: (reason: string) => void;
}

/** The test conditions needed to compare figures: versions, acks, flush mode, sizes, processes. */
export interface Parity {
  readonly [fact: string]: string | number | boolean | readonly string[];
}

export interface BenchOutcome {
  readonly figures: Readonly<Record<string, number>>;
  readonly samples: Readonly<Record<string, readonly number[]>>;
  readonly parity: Parity;
  /** Goals that could not be measured, each with a reason such as a missing peer. */
  readonly skipped?: Readonly<Record<string, string>>;
}

export function isGoalMet(goal: Pick<Goal, 'goal'>, figure: number): boolean {
  return 'atLeast' in goal.goal ? figure >= goal.goal.atLeast : figure <= goal.goal.atMost;
}
