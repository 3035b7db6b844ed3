import { defineConfig } from 'vitest/config';

/**
 * `npm run test:disks`: real processes on real file systems. Files run serially, as each needs the
 * whole machine.
 */
export default defineConfig({
  test: {
    include: ['test/disks/**/*.test.ts'],
    pool: 'forks',
    fileParallelism: false,
    testTimeout: 120_000,
    hookTimeout: 60_000,
    // The verbose reporter shows why a test was skipped.
    reporters: ['verbose'],
  },
});
