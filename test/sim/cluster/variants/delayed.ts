/**
 * The `--delayed` variant delays messages between nodes during constant leadership transfers and
 * reassignments. Sessions outlast every delay, so all leader changes are planned and `acks=leader`
 * writes must survive them (rules elections-compare-logs and isolated-leader-yields). Half of the runs add
 * controlled shutdowns, one node at a time. Followers then stay in the ISR despite the delays, so only a
 * shutdown that times out may lose such writes.
 */
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { SimNode } from '../sim-node.ts';
import type { ClusterSwarm } from '../swarm.ts';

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
 * Slows controller commits during a leadership transfer, so that requests queue up and are decided
 * together. To expose a wrong decision, the follower least likely to be the successor lacks the
 * latest records and reports first.
 */
export function slowCommits(cluster: SimCluster, leader: SimNode, random: SeededRandom): void {
  const { world, swarm, nodes } = cluster;
  const led = cluster.partitions().find(({ state }) => state.leader === leader.id);
  const [successor, lacking] = led?.state.replicas.filter((node) => node !== leader.id) ?? [];
  if (successor === undefined || lacking === undefined) return;
  const voters = nodes.filter(({ isVoter }) => isVoter);
  const commitMs = 150 + random.below(150);
  const links = [
    // Without this delay, the leader's request and its heartbeats alternate and never share a
    // commit.
    [leader.id, successor, random.below(3 * commitMs)],
    [leader.id, lacking, 1_800],
    ...voters.map(({ id }) => [id, successor, 900] as const),
  ] as const;
  for (const voter of voters) voter.slowDown(commitMs);
  for (const [from, to, latencyMs] of links)
    world.network.setDelay(from, to, { ...swarm, latencyMs });
  world.time.clock.after(3_000, () => {
    for (const voter of voters) voter.slowDown(0);
    for (const [from, to] of links) world.network.setDelay(from, to, swarm);
  });
}
