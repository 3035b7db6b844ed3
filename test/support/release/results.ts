/** The outcomes of a release run, and the table that sums them up. */

export interface StepResult {
  /** A step in which any test was skipped counts as skipped. */
  readonly status: 'passed' | 'failed' | 'skipped';
  readonly commit: string;
  readonly seconds: number;
  /** An earlier attempt on the same commit failed, so the failure is still unexplained. */
  readonly hasFailedBefore?: boolean;
  /** How many seeds it searched. */
  readonly seeds?: number;
}

/** The latest result of each step, by name. */
export type Results = Readonly<Record<string, StepResult>>;

interface SuiteSteps {
  readonly name: string;
  readonly steps: readonly { readonly name: string }[];
}

export interface Summary {
  readonly table: string;
  readonly seeds: number;
  /** Every step has passed on this very commit. */
  readonly isComplete: boolean;
}

/** Counts the seeds in the output of a search, which prints `seed N:` or `seeds FROM..TO:` for them. */
export function countSeeds(output: string): number {
  const ranges = output.matchAll(/^seeds? (\d+)(?:\.\.(\d+))?:/gm);
  return total(Array.from(ranges, ([, from, to = from]) => Number(to) - Number(from) + 1));
}

export function summarize(suites: readonly SuiteSteps[], results: Results, head: string): Summary {
  const rows = suites.map(({ name, steps }) => {
    const found = steps.flatMap((step) => results[step.name] ?? []);
    const having = (status: StepResult['status'] | undefined): string[] =>
      steps.map((step) => step.name).filter((step) => results[step]?.status === status);
    const problems = [
      ...having('failed').map((step) => `FAILED ${step}`),
      ...having('passed')
        .filter((step) => results[step]?.hasFailedBefore)
        .map((step) => `FAILED ONCE ${step}`),
      ...having('skipped').map((step) => `SKIPPED ${step}`),
      ...(having(undefined).length > 0
        ? [`${having(undefined).length} of ${steps.length} not run`]
        : []),
    ];
    const commits = [
      ...new Set(found.map(({ commit }) => (commit === head ? commit : `${commit} (earlier)`))),
    ];
    const times = found.map(({ seconds }) => seconds / 60);
    const minutes = [total(times), Math.max(0, ...times)].map(Math.ceil).join(' | ');
    return {
      line: `| ${name} | ${problems.join('; ') || 'passed'} | ${commits.join(', ')} | ${minutes} |`,
      seeds: total(found.map(({ seeds = 0 }) => seeds)),
      isComplete: problems.length === 0 && found.every(({ commit }) => commit === head),
    };
  });
  const header = [
    '| Suite | Result | Commit | Minutes | Longest step |',
    '| --- | --- | --- | --- | --- |',
  ];
  return {
    table: [...header, ...rows.map(({ line }) => line)].join('\n'),
    seeds: total(rows.map(({ seeds }) => seeds)),
    isComplete: rows.every(({ isComplete }) => isComplete),
  };
}

function total(numbers: readonly number[]): number {
  return numbers.reduce((sum, number) => sum + number, 0);
}
