import { defineConfig } from 'vitest/config';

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
      { extends: true, test: { name: 'wide', include: ['test/wide/**/*.test.ts'] } },
      {
        extends: true,
        test: { name: 'soak', include: ['test/soak/**/*.test.ts'], testTimeout: 4_500_000 },
      },
      // The first run of a test downloads its clients.
      {
        extends: true,
        test: { name: 'compat', include: ['test/compat/**/*.test.ts'], testTimeout: 900_000 },
      },
    ],
  },
});
