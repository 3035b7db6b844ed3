/** The `--queues` variant. Its workload is in `../queues/`. */

import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import type { ClusterSwarm } from '../swarm.ts';
import { withSmallCoordinators } from './small-coordinators.ts';

export const queueTopics = { jobs: 'queue-jobs', dead: 'queue-dead' };

export const queueGoals: readonly string[] = [
  'job accept',
  'job release',
  'job reject',
  'job renew',
  'job prefetched',
  'job given back',
  'job RECORD_NOT_ACQUIRED',
  'job RECORD_FINISHED',
  'job accepted in a transaction',
  'job redelivered by a new leader',
  'job reclaimed from a new leader',
  'job dead-lettered',
  'queue-records-dropped',
  'job expired',
  'queue audited',
];

export const queueSettingsGoals: readonly string[] = [
  'operator: alter a queue with a backlog',
  'job ordered by a later setting',
  'job delayed by a later setting',
];

export const tieredQueueGoals: readonly string[] = [
  'job delivered from the bucket',
  'transactional job delivered from the bucket',
];

/** Only the queue keeps jobs from expiring. With `--tiered`, they leave the disks as soon as they are uploaded. */
export function jobsConfig({ tiering }: ClusterSwarm): Record<string, string> {
  return {
    'segment.bytes': '4096',
    'retention.ms': '100',
    // No jump of a clock may end it.
    'queue.retention.extension.ms': String(Number.MAX_SAFE_INTEGER),
    ...(tiering && {
      'remote.storage.enable': 'true',
      'remote.upload.interval.ms': '200',
      'local.retention.ms': '0',
    }),
  };
}

export function withQueues(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  // Rules finished-jobs-never-return, no-job-is-skipped and jobs-on-time-and-in-order assume that committed
  // records survive.
  if (swarm.isOverBudget || swarm.unclean !== undefined || swarm.forgetsMs !== undefined)
    return swarm;
  return {
    ...withSmallCoordinators(swarm, random.fork('coordinators')),
    settings: { 'retention-check-ms': '1000', ...swarm.settings },
    usesQueues: true,
  };
}
