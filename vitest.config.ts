/** The test suites. A file's folder or suffix decides which one it belongs to: see docs/testing.md. */
import { defineConfig } from 'vitest/config';
import type { ProjectConfig } from 'vitest/node';
import { reportSkippedTests } from './test/support/release/skip-reporter.ts';

const minute = 60_000;

/** The suites that have a folder of their own under `test/`, with the timeout of each test. */
const folderSuites = {
  integration: 5 * minute,
  browser: 2 * minute,
  runtimes: 2 * minute,
  disks: 2 * minute,
  compat: 15 * minute,
  image: 15 * minute,
  kubernetes: 25 * minute,
  upgrade: 25 * minute,
  soak: 75 * minute,
};
const folderOf = (name: string): string =>
  ({ compat: 'test/compat', disks: 'test/faults/disks' })[name] ?? `test/system/${name}`;
const slowFiles = 'test/**/*.slow.test.ts';
const isolatedFiles = 'test/**/*.isolated.test.ts';

// Tests provoke process warnings on purpose. Listeners still receive them.
const execArgv = ['--no-warnings'];

function suite(name: string, files: string, options: ProjectConfig = {}) {
  // Timeouts only end a test that hangs, so they leave room for a slow and busy machine.
  const timeouts = {
    testTimeout: minute,
    hookTimeout: minute,
    expect: { poll: { timeout: minute / 2, interval: 20 } },
  };
  const tags = [{ name: 'slow', description: 'Left out of `npm test`.', timeout: 5 * minute }];
  const test = { name, tags, execArgv, include: [files], ...timeouts, ...options };
  return { test, plugins: [reportSkippedTests] };
}

export default defineConfig({
  test: {
    globalSetup: 'test/support/compile.ts',
    // Many files wait for processes and timers, so run two even on two cores.
    maxWorkers: 2,
    projects: [
      suite('fast', 'test/**/*.test.ts', {
        exclude: [
          ...Object.keys(folderSuites).map((name) => `${folderOf(name)}/**`),
          slowFiles,
          isolatedFiles,
        ],
        // Files share a process, because reloading the modules for each doubles the run time.
        isolate: false,
      }),
      suite('isolated', isolatedFiles),
      suite('slow', slowFiles, { isolate: false, testTimeout: 5 * minute }),
      // These run one file at a time, because one cluster of processes keeps two cores busy.
      ...Object.entries(folderSuites).map(([name, testTimeout]) =>
        suite(name, `${folderOf(name)}/**/*.test.ts`, { testTimeout, fileParallelism: false }),
      ),
    ],
  },
});
