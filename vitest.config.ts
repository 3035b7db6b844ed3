/** The test suites. A file's folder or suffix decides which one it belongs to: see docs/testing.md. */
import { defineConfig } from 'vitest/config';

const minute = 60_000;

/** The suites that have a folder of their own under `test/`, with the timeout of each test. */
const folderSuites = {
  integration: 5 * minute,
  browser: 2 * minute,
  disks: 2 * minute,
  compat: 15 * minute,
  soak: 75 * minute,
};
const slowFiles = 'test/**/*.slow.test.ts';
const isolatedFiles = 'test/**/*.isolated.test.ts';

export default defineConfig({
  test: {
    globalSetup: 'test/support/compile.ts',
    pool: 'forks',
    // Many files wait for processes and timers, so run two even on two cores.
    maxWorkers: 2,
    testTimeout: minute,
    hookTimeout: minute,
    expect: { poll: { timeout: 20_000 } },
    projects: [
      {
        extends: true,
        test: {
          name: 'fast',
          include: ['test/**/*.test.ts'],
          exclude: [`test/{${Object.keys(folderSuites).join()}}/**`, slowFiles, isolatedFiles],
          // Files share a process, because reloading the modules for each doubles the run time.
          isolate: false,
        },
      },
      { extends: true, test: { name: 'isolated', include: [isolatedFiles] } },
      {
        extends: true,
        test: { name: 'slow', include: [slowFiles], isolate: false, testTimeout: 5 * minute },
      },
      ...Object.entries(folderSuites).map(([name, testTimeout]) => ({
        extends: true as const,
        // Files run one at a time, because one cluster of processes keeps two cores busy.
        test: { name, include: [`test/${name}/**/*.test.ts`], testTimeout, fileParallelism: false },
      })),
    ],
  },
});
