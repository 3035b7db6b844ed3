/**
 * Runs in which storage goes back to what it was: topics keep records in the page cache and machines lose
 * their power, and earlier copies of disks are put back, as a snapshot of a virtual machine is. Either counts
 * as a lost storage, so it happens to one broker at a time. Topics change between flush=ack and flush=os.
 */
import type { SeededRandom } from '../../support/runtime/seeded-random.ts';
import type { ClusterFaultKind, ClusterSwarm, TopicPlan } from './cluster-swarm.ts';

const losses: readonly ClusterFaultKind[] = [
  ...Array<'lose-cache'>(4).fill('lose-cache'),
  ...Array<'old-disk'>(6).fill('old-disk'),
];
/** Of the page cache of a broker without counting it. */
const uncounted: ReadonlySet<ClusterFaultKind> = new Set(['power', 'power-all']);

export function storageGoingBack(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  const brokers = 3;
  const controllers = Array<'controller'>(random.below(2) === 0 ? 3 : 1).fill('controller');
  return {
    ...swarm,
    goesBack: true,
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
