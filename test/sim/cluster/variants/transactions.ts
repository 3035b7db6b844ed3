/** Adds transactional producers, a transform and committed readers to a run. */

import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { choose } from '../../world.ts';
import type { ClusterSwarm } from '../swarm.ts';
import { withSmallCoordinators } from './small-coordinators.ts';

/** Transactions write to `events` and the compacted `table`. A transform copies `events` to `copies`. */
export const transactionTopics = {
  events: 'tx-events',
  table: 'tx-table',
  copies: 'tx-copies',
} as const;

export function withTransactions(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  const replicationFactor = Math.min(
    3,
    swarm.roles.filter((role) => role.includes('broker')).length,
  );
  const config = {
    'segment.bytes': '4096',
    'replica.lag.time.max.ms': choose(random, ['300', '1000']),
  };
  const compacted = { ...config, 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0.01' };
  const { events, table, copies } = transactionTopics;
  return {
    ...withSmallCoordinators(swarm, random.fork('coordinators')),
    settings: { 'cleaner-check-ms': '200', ...swarm.settings },
    transactions: {
      topics: [
        { name: events, partitions: 2, replicationFactor, config },
        { name: table, partitions: 1, replicationFactor, config: compacted },
        { name: copies, partitions: 1, replicationFactor, config },
      ],
      everyMs: choose(random, [10, 80, 200]),
      timeoutMs: choose(random, [300, 1_000, 3_000]),
      lifeMs: choose(random, [1_500, 5_000]),
      maxProducerEpoch: choose(random, [1, 2, 3, 8]),
      hangingCheckMs: choose(random, [300, 2_000]),
    },
  };
}
