/** The `--queues` variant. Its workload is in `../queues/`. */

import type { SeededRandom } from '../../../support/runtime/seeded-random.ts';
import type { ClusterSwarm } from '../swarm.ts';
import { withSmallCoordinators } from './small-coordinators.ts';

export const queueTopics = { jobs: 'queue-jobs', dead: 'queue-dead' };

export const queueGoals: readonly string[] = [
  'job accept',
  'job release',
  'job reject',
  'job renew',
  'job RECORD_NOT_ACQUIRED',
  'job RECORD_FINISHED',
  'job accepted in a transaction',
  'job redelivered by a new leader',
  'job dead-lettered',
  'queue-records-dropped',
  'queue audited',
];

export function withQueues(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  // S31 to S33 assume that committed records survive.
  if (swarm.isOverBudget || swarm.unclean !== undefined || swarm.forgetsMs !== undefined)
    return swarm;
  return { ...withSmallCoordinators(swarm, random.fork('coordinators')), usesQueues: true };
}
