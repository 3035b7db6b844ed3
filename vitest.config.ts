/** Vitest's projects. `test/suites.ts` lists the suites that use them. */
import { defineConfig } from 'vitest/config';
import type { ProjectConfig } from 'vitest/node';
import { folderSuites } from './test/suites.ts';
import { reportSkippedTests } from './test/support/release/skip-reporter.ts';

const minute = 60_000;

const isolatedFiles = 'test/**/*.isolated.test.ts';

// Tests provoke process warnings on purpose. Listeners still receive them.
const execArgv = ['--no-warnings'];

function project(name: string, files: string, options: ProjectConfig = {}) {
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
      project('shared', 'test/**/*.test.ts', {
        exclude: [isolatedFiles, ...folderSuites.values().map(({ folder }) => `${folder}/**`)],
        // Files share a process, because reloading the modules for each doubles the run time.
        isolate: false,
      }),
      project('isolated', isolatedFiles),
      ...Array.from(folderSuites, ([name, { folder, timeoutMinutes }]) =>
        project(name, `${folder}/**/*.test.ts`, {
          testTimeout: timeoutMinutes * minute,
          fileParallelism: false,
        }),
      ),
    ],
  },
});
