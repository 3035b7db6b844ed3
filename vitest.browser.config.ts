import { defineConfig } from 'vitest/config';

/**
 * `npm run test:browser`: tests in Chromium. Files run serially, as each needs the whole machine.
 */
export default defineConfig({
  test: {
    include: ['test/browser/**/*.test.ts'],
    pool: 'forks',
    fileParallelism: false,
    testTimeout: 120_000,
    hookTimeout: 60_000,
    expect: { poll: { timeout: 20_000 } },
    reporters: ['default'],
  },
});
