import { defineConfig } from 'vitest/config';

/** Tests that mock a package, and so need module isolation. */
const alone = [
  'test/broker/storage/cleaner/missing-codec.test.ts',
  'test/client/consumer/unreadable-batch.test.ts',
  'test/proto/rpc/grpc/connector-dns.test.ts',
];

/** `npm run test:searches`: the longest CPU-bound tests, which `npm test` excludes. */
const searches = [
  'test/broker/coordinator/group/group-shard.test.ts',
  'test/broker/listeners/kafka/connection.test.ts',
  'test/broker/security/permissions/permissions.test.ts',
  'test/broker/storage/segment/segment-swap-crashes.test.ts',
  'test/broker/storage/core/producer-state-scale.test.ts',
  'test/broker/storage/flush/background-flusher.test.ts',
  'test/broker/storage/randomized/randomized-log.test.ts',
  'test/broker/storage/log/partition-log-longevity.test.ts',
  'test/broker/storage/log/checkpointer-scale.test.ts',
  'test/broker/console/group-pages.test.ts',
  'test/broker/replication/replication-streams-scale.test.ts',
  'test/broker/api/group/group-api-large.test.ts',
  'test/broker/api/metadata/metadata-update.test.ts',
  'test/broker/api/produce/pending-writes.test.ts',
  'test/broker/api/queue/delivery-api.test.ts',
  'test/broker/cli/backup-commands.test.ts',
  'test/client/admin/core/spread-plan.test.ts',
  'test/client/queue/queue-worker.test.ts',
  'test/controller/state/core/machines.test.ts',
  'test/controller/state/core/properties.test.ts',
  'test/exhaustive/*.test.ts',
  'test/fuzz/fuzz.test.ts',
  'test/proto/codegen/bad-input.test.ts',
  'test/proto/records/compression.test.ts',
  'test/proto/records/open-batch.test.ts',
  'test/scenario/raft/randomized.test.ts',
  'test/scenario/replication/randomized.test.ts',
  'test/sim/cluster/simulate.test.ts',
  'test/sim/quorum/simulate.test.ts',
  'test/sim/scenarios/*.test.ts',
];

/** The fast tests. Slower ones use vitest.wide.config.ts. */
export default defineConfig({
  test: {
    pool: 'forks',
    // Most files spend half their time waiting for processes and timers, so run two on any machine.
    maxWorkers: 2,
    testTimeout: 60_000,
    hookTimeout: 60_000,
    expect: { poll: { timeout: 20_000 } },
    reporters: ['default'],
    projects: [
      {
        extends: true,
        test: {
          name: 'tests',
          include: ['test/**/*.test.ts'],
          exclude: [
            'test/wide/**',
            'test/soak/**',
            'test/compat/**',
            'test/browser/**',
            'test/disks/**',
            ...alone,
            ...searches,
          ],
          // Modules hold no relevant state, and reloading them for each file doubles the run time.
          isolate: false,
        },
      },
      { extends: true, test: { name: 'alone', include: alone } },
      { extends: true, test: { name: 'searches', include: searches, isolate: false } },
    ],
  },
});
