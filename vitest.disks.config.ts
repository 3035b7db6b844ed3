import { defineConfig } from 'vitest/config';

/** `npm run test:disks`: real processes on file systems of the kernel. One file at a time: each owns the machine. */
export default defineConfig({
  test: {
    include: ['test/disks/**/*.test.ts'],
    pool: 'forks',
    fileParallelism: false,
    testTimeout: 120_000,
    hookTimeout: 60_000,
    // This one says why a test was skipped.
    reporters: ['verbose'],
  },
});
