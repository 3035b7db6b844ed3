/**
 * The `--going-back` variant rolls storage back: machines lose power with records in the page
 * cache, and disks are restored from snapshots. Both count as a storage loss, so they hit one
 * broker at a time. Topics switch between `flush=ack` and `flush=os`.
 */
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import type { ClusterFaultKind, ClusterSwarm, TopicPlan } from '../swarm.ts';

const losses: readonly ClusterFaultKind[] = [
  ...Array<'lose-cache'>(4).fill('lose-cache'),
  ...Array<'old-disk'>(6).fill('old-disk'),
];
/** Faults that would lose a page cache without being counted against the fault budget. */
const uncounted: ReadonlySet<ClusterFaultKind> = new Set(['power', 'power-all']);

export function storageGoingBack(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  const brokers = 3;
  const controllers = Array<'controller'>(random.below(2) === 0 ? 3 : 1).fill('controller');
  return {
    ...swarm,
    rollsBackStorage: true,
    roles: [...controllers, 'broker', 'broker', 'broker'],
    faults: [...swarm.faults.filter((kind) => !uncounted.has(kind)), ...losses],
    survivesLostDisk: true,
    topics: swarm.topics.map((topic) => ({
      ...topic,
      replicationFactor: brokers,
      config: {
        ...topic.config,
        flush: random.below(3) === 0 ? 'ack' : 'os',
        'min.insync.replicas': '2',
      },
    })),
    churn: replicated(swarm.churn),
    compacted: replicated(swarm.compacted),
    operatorEveryMs: 400,
    voters: undefined,
    readers: swarm.readers.map((from) => (typeof from === 'number' ? 'nearest' : from)),
  };
}

/** The drawn cluster may have had a single broker. */
function replicated<Plan extends { readonly topic: TopicPlan }>(
  plan: Plan | undefined,
): Plan | undefined {
  if (plan === undefined) return undefined;
  const replicationFactor = Math.max(2, plan.topic.replicationFactor);
  return { ...plan, topic: { ...plan.topic, replicationFactor } };
}
