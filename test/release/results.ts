/** The outcomes of a release run, and the table that sums them up. */

export interface StepResult {
  /** A step in which any test was skipped counts as skipped. */
  readonly status: 'passed' | 'failed' | 'skipped';
  readonly commit: string;
  readonly seconds: number;
  /** An earlier attempt on the same commit failed, so the failure is still unexplained. */
  readonly hasFailedBefore?: boolean;
}

/** The latest result of each step, by name. */
export type Results = Readonly<Record<string, StepResult>>;

interface SuiteSteps {
  readonly name: string;
  readonly steps: readonly { readonly name: string }[];
}

export interface Summary {
  readonly table: string;
  /** Every step has passed on this very commit. */
  readonly isComplete: boolean;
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
    const minutes = Math.ceil(found.reduce((sum, { seconds }) => sum + seconds, 0) / 60);
    return {
      line: `| ${name} | ${problems.join('; ') || 'passed'} | ${commits.join(', ')} | ${minutes} |`,
      isComplete: problems.length === 0 && found.every(({ commit }) => commit === head),
    };
  });
  const header = ['| Suite | Result | Commit | Minutes |', '| --- | --- | --- | --- |'];
  return {
    table: [...header, ...rows.map(({ line }) => line)].join('\n'),
    isComplete: rows.every(({ isComplete }) => isComplete),
  };
}
