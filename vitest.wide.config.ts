import { defineConfig } from 'vitest/config';

/** They compute in processes of the lowest priority, so `.ci/run` has them beside the others: there they take long. */
const seeds = ['test/wide/sim-clusters.test.ts', 'test/wide/sim-seeds.test.ts'];

/** Tests with real processes and many rounds: minutes, not seconds. One file at a time: a cluster keeps two cores busy. */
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
