/** Makes Vitest name each skipped test, so that a release cannot pass without it. */
import type { Reporter, TestCase, Vitest } from 'vitest/node';

/** Finds this reporter's lines in a log. `.ci/run` prints the same form. */
export const skippedLine = /^== .*: SKIPPED/m;

class SkipReporter implements Reporter {
  #tagFilter: string | undefined;

  onInit({ config }: Vitest): void {
    this.#tagFilter = config.tagsFilter?.[0];
  }

  onTestCaseResult(test: TestCase): void {
    // Vitest also counts a test as skipped if the filter, "slow" or "not slow", leaves it to another run.
    const selectedBy = test.tags.includes('slow') ? 'slow' : 'not slow';
    if (test.result().state === 'skipped' && (this.#tagFilter ?? selectedBy) === selectedBy)
      console.log(`\n== ${test.module.relativeModuleId} > ${test.fullName}: SKIPPED`);
  }
}

/** A plugin, because `--reporter` replaces the reporters of the configuration. */
export const reportSkippedTests = {
  name: 'report-skipped-tests',
  configureVitest({ vitest: { config } }: { vitest: Vitest }): void {
    const isListed = config.reporters.some((reporter) => reporter instanceof SkipReporter);
    if (process.env['REPORT_SKIPPED'] && !isListed) config.reporters.push(new SkipReporter());
  },
};
