/**
 * Shrinks the coordinators' topics. At their real size, dozens of idle partitions take most of a
 * run's time, and no segment fills up, so a failover never loads a compacted log.
 */
import type { InternalTopic } from '../../../../broker/coordinator/runtime/coordinator-runtime.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { choose } from '../../world.ts';
import type { ClusterSwarm, CoordinatorsPlan } from '../swarm.ts';

export function withSmallCoordinators(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  return {
    ...swarm,
    settings: { 'cleaner-check-ms': '200', ...swarm.settings },
    coordinators: swarm.coordinators ?? {
      partitions: choose(random, [1, 1, 2, 3]),
      segmentBytes: choose(random, [4_096, 1_048_576]),
    },
  };
}

export function resizeInternalTopic(
  topic: InternalTopic,
  plan: CoordinatorsPlan | undefined,
): InternalTopic {
  if (plan === undefined) return topic;
  const config = new Map(topic.config).set('segment.bytes', String(plan.segmentBytes));
  return { ...topic, partitions: plan.partitions, config };
}
