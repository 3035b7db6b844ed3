/**
 * Runs in which nothing breaks, but messages between nodes are late while leaders and replicas are moved all the time.
 * Sessions outlast every delay, so changes of leaders are planned, and what was acknowledged at `leader` has to
 * survive them too (rules 6.5, B3.20). In half of the runs nodes also stop in order, one at a time. There followers stay in
 * sync however late they are, so that only a stop that runs out of time may lose such writes.
 */
import type { SeededRandom } from '../../support/runtime/seeded-random.ts';
import type { ClusterSwarm } from './cluster-swarm.ts';
import type { SimCluster } from './sim-cluster.ts';
import type { SimNode } from './sim-node.ts';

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

/**
 * For the time of a hand-over, requests wait behind commits and are decided together. So that a wrong decision shows,
 * the follower that is least likely to be asked lacks the last records of this leader, and is the first to answer.
 */
export function slowCommits(cluster: SimCluster, leader: SimNode, random: SeededRandom): void {
  const { world, swarm, nodes } = cluster;
  const led = cluster.partitions().find(({ state }) => state.leader === leader.id);
  const [successor, lacking] = led?.state.replicas.filter((node) => node !== leader.id) ?? [];
  if (successor === undefined || lacking === undefined) return;
  const voters = nodes.filter(({ isVoter }) => isVoter);
  const commitMs = 150 + random.below(150);
  const ways = [
    // Else its word and its heartbeats take turns, and are never in one change.
    [leader.id, successor, random.below(3 * commitMs)],
    [leader.id, lacking, 1_800],
    ...voters.map(({ id }) => [id, successor, 900] as const),
  ] as const;
  for (const voter of voters) voter.slowDown(commitMs);
  for (const [from, to, latencyMs] of ways)
    world.network.setDelay(from, to, { ...swarm, latencyMs });
  world.time.clock.after(3_000, () => {
    for (const voter of voters) voter.slowDown(0);
    for (const [from, to] of ways) world.network.setDelay(from, to, swarm);
  });
}
