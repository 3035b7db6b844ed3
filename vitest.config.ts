import { defineConfig } from 'vitest/config';

/** Tests that need their modules fresh, since they replace a package. */
const alone = [
  'test/broker/log/compaction/missing-codec.test.ts',
  'test/client/consumer/unreadable-batch.test.ts',
  'test/proto/rpc/grpc/moved-name.test.ts',
];

/** `npm run test:searches`: the longest of those that only compute. They are left out of a newcomer's `npm test`. */
const searches = [
  'test/broker/log/compaction/exchange-crash.test.ts',
  'test/broker/log/log-walk.test.ts',
  'test/controller/cluster/properties.test.ts',
  'test/exhaustive/partition.test.ts',
  'test/fuzz/fuzz.test.ts',
  'test/scenario/replication/walk.test.ts',
  'test/sim/cluster/*.test.ts',
];

/** Everything that takes seconds. The rest is in vitest.wide.config.ts. */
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
          exclude: ['test/wide/**', 'test/browser/**', 'test/disks/**', ...alone, ...searches],
          // Modules keep no state that matters here, and to load them anew for each file took half of the time.
          isolate: false,
        },
      },
      { extends: true, test: { name: 'alone', include: alone } },
      { extends: true, test: { name: 'searches', include: searches, isolate: false } },
    ],
  },
});
