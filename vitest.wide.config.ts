import { defineConfig } from 'vitest/config';

/**
 * These simulations run at the lowest priority, in parallel with other tests in `.ci/run`, so they
 * need a long timeout.
 */
const seeds = ['test/wide/sim-clusters.test.ts', 'test/wide/sim-seeds.test.ts'];

/**
 * Slow tests with real processes or many iterations. Files run serially, because one cluster keeps
 * two cores busy.
 */
export default defineConfig({
  test: {
    pool: 'forks',
    fileParallelism: false,
    testTimeout: 300_000,
    hookTimeout: 60_000,
    expect: { poll: { timeout: 20_000 } },
    reporters: ['default'],
    projects: [
      {
        extends: true,
        test: { name: 'wide', include: ['test/wide/**/*.test.ts'], exclude: seeds },
      },
      { extends: true, test: { name: 'seeds', include: seeds, testTimeout: 4_500_000 } },
    ],
  },
});
