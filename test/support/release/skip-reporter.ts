/** Makes Vitest name each skipped test, so that a release cannot pass without it. */
import type { Reporter, TestCase, Vitest } from 'vitest/node';
import { isInOtherSuite } from '../tag-reporter.ts';

/** Finds this reporter's lines in a log. `.ci/run` prints the same form. */
export const skippedLine = /^== .*: SKIPPED/m;

class SkipReporter implements Reporter {
  readonly #vitest: Vitest;

  constructor(vitest: Vitest) {
    this.#vitest = vitest;
  }

  onTestCaseResult(test: TestCase): void {
    if (test.result().state === 'skipped' && !isInOtherSuite(this.#vitest, test.tags))
      console.log(`\n== ${test.module.relativeModuleId} > ${test.fullName}: SKIPPED`);
  }
}

/** A plugin, because `--reporter` replaces the reporters of the configuration. */
export const reportSkippedTests = {
  name: 'report-skipped-tests',
  configureVitest({ vitest }: { vitest: Vitest }): void {
    const { config } = vitest;
    const isListed = config.reporters.some((reporter) => reporter instanceof SkipReporter);
    if (process.env['REPORT_SKIPPED'] && !isListed) config.reporters.push(new SkipReporter(vitest));
  },
};
