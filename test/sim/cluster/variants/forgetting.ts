/**
 * The `--forgetting` variant loses all controllers during the faults and recovers the quorum from
 * an old copy of one disk. Elections, ISR changes, registrations and producer IDs since that copy
 * are forgotten while brokers and clients still use them. No guaranteed record may be lost.
 *
 * It avoids changes that are documented as unsafe to forget: new topics and brokers, reassignments
 * and lowered settings. If a broker's disk is also lost, the recovered metadata may list no other
 * in-sync replica, and the partition may halt.
 */
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { copyStorage } from '../machine-storage.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { ClusterFaultKind, ClusterSwarm } from '../swarm.ts';
import { recoverQuorumFrom } from './lost-quorum.ts';

/** The faults that cause the most metadata changes to forget. */
const elections: readonly ClusterFaultKind[] = ['kill-leader', 'kill-leader', 'cut-off-leader'];
const stepMs = 30_000;

export function forgettingQuorum(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  const controllers = Array<'controller'>(random.below(2) === 0 ? 3 : 1).fill('controller');
  const brokers = Math.max(3, swarm.roles.filter((roles) => roles.includes('broker')).length);
  return {
    ...swarm,
    forgetsMs: 500 + random.below(8_000),
    roles: [...controllers, ...Array<'broker'>(brokers).fill('broker')],
    faults: [...swarm.faults, ...elections],
    churn: undefined,
    voters: undefined,
    reshaping: undefined,
    moving: undefined,
    repairAfterMs: undefined,
    readers: swarm.readers.map((from) => (typeof from === 'number' ? 'nearest' : from)),
  };
}

/** Returns once the survivor has started. The other controllers restart later with empty disks. */
export async function forgetAndRecover(cluster: SimCluster, forgetsMs: number): Promise<void> {
  const { world } = cluster;
  const [survivor, ...others] = cluster.nodes.filter(({ isVoter }) => isVoter);
  if (survivor === undefined) throw new Error('every cluster has a controller');
  const { topics, compacted, groups, transactions } = cluster.swarm;
  // The first group member and the first transaction each cause an internal topic to be created.
  const count =
    topics.length +
    (compacted === undefined ? 0 : 1) +
    (transactions === undefined ? 0 : transactions.topics.length + 1) +
    (groups.length > 0 || cluster.swarm.hasKafkaGroups || transactions !== undefined ? 1 : 0);
  const knowsAll = (): boolean => {
    const image = survivor.running?.controller?.image;
    return image?.topics.size === count && image.brokers.size === cluster.brokers.length;
  };
  await world.time.runUntil(knowsAll, stepMs);
  survivor.kill();
  const earlier = copyStorage(survivor);
  survivor.start();
  await world.time.advance(forgetsMs);
  await world.time.complete(recoverQuorumFrom(cluster, { id: survivor.id, ...earlier }), stepMs);
  world.note(`quorum recovered, without its last ${forgetsMs} ms`);
  world.reach('quorum recovered');
  for (const node of others) node.loseDisk();
  survivor.loseDisk(earlier);
  survivor.start();
}
