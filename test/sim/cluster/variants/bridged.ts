/**
 * The `--bridged` variant creates partial network partitions: only one other broker can reach a
 * leader or the active controller. No node looks dead to all others, yet leadership must move.
 */
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { SimNode } from '../sim-node.ts';
import type { ClusterSwarm } from '../swarm.ts';

/** Long enough for the controller to yield, which takes a session timeout and two checks. */
const controllerCutMs = 8_000;
const maxLeaderCutMs = 4_000;

export function bridgedCuts(swarm: ClusterSwarm): ClusterSwarm {
  const config = { 'min.insync.replicas': '3', 'replica.lag.time.max.ms': '300' };
  return {
    ...swarm,
    roles: [...Array<'controller'>(3).fill('controller'), ...Array<'broker'>(5).fill('broker')],
    faults: ['bridged-cut', ...swarm.faults.flatMap((kind) => [kind, 'bridged-cut'] as const)],
    faultEveryMs: Math.max(1_000, swarm.faultEveryMs),
    topics: swarm.topics.map((topic) => ({
      ...topic,
      partitions: Math.min(3, topic.partitions),
      replicationFactor: 5,
      config: { ...topic.config, ...config },
    })),
    readers: swarm.readers.map((from) => (typeof from === 'number' ? 'nearest' : from)),
  };
}

/** Partially isolates `leader` or, one time in six, the active controller. */
export function cutBridged(cluster: SimCluster, leader: SimNode, random: SeededRandom): void {
  const { network, time } = cluster.world;
  const node = (random.below(6) === 0 ? cluster.activeController : undefined) ?? leader;
  const others = cluster.brokers.filter((other) => other !== node);
  others.splice(random.below(Math.max(1, others.length)), 1);
  const cutMs = node === leader ? random.below(maxLeaderCutMs) : controllerCutMs;
  for (const { id } of others) {
    network.lose(id, node.id);
    network.cut(id, node.id);
    time.clock.after(cutMs, () => network.heal(id, node.id));
  }
}
