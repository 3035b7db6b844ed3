/**
 * The `--over-budget` variant loses more disks than the durability guarantees cover. Acknowledged
 * records may be lost, but an affected partition must stay offline and log why, and never silently
 * continue with a shorter log. Controllers keep their disks while brokers lose theirs, because the
 * metadata is needed to detect the loss.
 */
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import type { ClusterFaultKind, ClusterSwarm } from '../swarm.ts';

const losses: readonly ClusterFaultKind[] = ['lose-disk', 'lose-disk', 'lose-disks', 'power-all'];

/** In one run of three, the controllers lose their disks instead of the brokers. */
export function beyondBudget(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  const brokers = 3;
  const losesQuorum = random.below(3) === 0;
  const controllers = Array<'controller'>(losesQuorum ? 3 : 1).fill('controller');
  return {
    ...swarm,
    roles: [...controllers, 'broker', 'broker', 'broker'],
    faults: losesQuorum
      ? swarm.faults.filter((kind) => kind !== 'lose-disk')
      : [...swarm.faults, ...losses],
    ...(losesQuorum ? { losesQuorum } : {}),
    isOverBudget: true,
    survivesLostDisk: swarm.topics.every(({ replicationFactor }) => replicationFactor > 1),
    topics: swarm.topics.map((topic) => ({
      ...topic,
      replicationFactor: Math.min(topic.replicationFactor, brokers),
    })),
    // These workloads would block forever on an offline partition.
    groups: [],
    churn: undefined,
    voters: undefined,
    compacted: undefined,
    readers: swarm.readers.map((from) => (typeof from === 'number' ? 'nearest' : from)),
  };
}
