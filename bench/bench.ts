/** The interface and shared helpers of the benchmarks in this folder. `Run` collects their samples. */

import { type Tally, tallyMismatch } from '../tools/bench/load/records.ts';
import { LocalCluster } from '../tools/bench/local-cluster.ts';
import type { BenchResult } from '../tools/bench/result.ts';
import type { Run } from '../tools/bench/run.ts';
import type { ProcessClusterOptions } from '../tools/testing/process-cluster.ts';

export interface Bench {
  /** One sentence for `--help`. */
  readonly purpose: string;
  /** The parts that `--rows` can select. */
  readonly rows?: readonly string[];
  /** Resolves to the conditions of the measurement. */
  measure(context: BenchContext): Promise<BenchResult['conditions']>;
}

export interface BenchContext {
  readonly run: Run;
  readonly isQuick: boolean;
  /** The factor for the size of the load: 1, or less in a smoke test. */
  readonly scale: number;
  /** The selected rows: all of them, unless `--rows` is given. */
  readonly rows: readonly string[];
  /** On the disk under test. It is removed when the run ends. */
  readonly directory: string;
  readonly note: (text: string) => void;
}

export function startHighwater(
  { directory }: BenchContext,
  options: Partial<ProcessClusterOptions> = {},
): Promise<LocalCluster> {
  return LocalCluster.start(directory, { nodes: 3, ...options });
}

/** Throws unless the records read are exactly those written. */
export function checkTally(written: Tally, read: Tally): void {
  const mismatch = tallyMismatch(written, read);
  if (mismatch !== undefined) throw new Error(mismatch);
}
