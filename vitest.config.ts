import { defineConfig } from 'vitest/config';

/** Tests that need their modules fresh, since they replace a package. */
const alone = [
  'test/broker/log/compaction/missing-codec.test.ts',
  'test/client/consumer/unreadable-batch.test.ts',
  'test/proto/rpc/grpc/moved-name.test.ts',
];

/** What `npm test` runs: everything that takes seconds. The rest is in vitest.wide.config.ts. */
export default defineConfig({
  test: {
    pool: 'forks',
    // Most files wait for processes and timers as much as they compute: two at once, whatever the machine.
    maxWorkers: 2,
    testTimeout: 60_000,
    hookTimeout: 60_000,
    reporters: ['default'],
    projects: [
      {
        extends: true,
        test: {
          name: 'tests',
          include: ['test/**/*.test.ts'],
          exclude: ['test/wide/**', 'test/browser/**', 'test/disks/**', ...alone],
          // Modules keep no state that matters here, and to load them anew for each file took half of the time.
          isolate: false,
        },
      },
      { extends: true, test: { name: 'alone', include: alone } },
    ],
  },
});
