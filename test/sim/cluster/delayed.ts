/**
 * Runs in which nothing breaks, but messages between nodes are late while leaders and replicas are moved all the time.
 * Sessions outlast every delay, so changes of leaders are planned, and what was acknowledged at `leader` has to
 * survive them too (rules 6.5, B3.20). In half of the runs nodes also stop in order, one at a time. There followers stay in
 * sync however late they are, so that only a stop that runs out of time may lose such writes.
 */
import type { SeededRandom } from '../../../proto/ports/memory/seeded-random.ts';
import type { ClusterSwarm } from './cluster-swarm.ts';

export function delayedMessages(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  const controllers = Array<'controller'>(random.below(4) === 0 ? 3 : 1).fill('controller');
  const hasStops = random.fork('stops').below(2) === 0;
  return {
    ...swarm,
    isOnlyDelayed: true,
    roles: [...controllers, 'broker', 'broker', 'broker'],
    faults: hasStops
      ? ['delay', 'restart-amid-delays', 'restart-amid-delays']
      : ['delay', 'delay-controller'],
    faultEveryMs: 1_000,
    sessionMs: 10_000,
    heartbeatMs: 1_000,
    electionMs: 4_000,
    topics: swarm.topics.slice(0, 1).map((topic) => ({
      ...topic,
      partitions: Math.min(2, topic.partitions),
      replicationFactor: 2 + random.below(2),
      config: hasStops ? { ...topic.config, 'replica.lag.time.max.ms': '20000' } : topic.config,
    })),
    writers: [
      { levels: ['leader'], everyMs: 40, valueBytes: 10 },
      { levels: ['all', 'semi-sync', 'leader'], everyMs: 400, valueBytes: 10 },
    ],
    operatorEveryMs: 100,
    readers: swarm.readers.slice(0, 1).map((from) => (typeof from === 'number' ? 'nearest' : from)),
    groups: [],
    churn: undefined,
    compacted: undefined,
    voters: undefined,
    reshaping: undefined,
  };
}
