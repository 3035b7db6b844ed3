/**
 * Runs in which all controllers are lost amid the faults, and the operator recovers what one of them had long
 * before. The elections, in-sync sets, registrations and producer ids of the time between are forgotten, while
 * brokers and clients go on with them. No promised record may be missing.
 *
 * Nothing is forgotten of which the documents say that it may cost records or needs an operator: topics, brokers,
 * moves, lower settings. But where a disk is lost, the survivor may know of nobody else who was in sync: then a
 * partition waits.
 */
import type { SeededRandom } from '../../support/runtime/seeded-random.ts';
import type { ClusterFaultKind, ClusterSwarm } from './cluster-swarm.ts';
import { goOnWith } from './lost-quorum.ts';
import { copyStorage } from './machine-storage.ts';
import type { SimCluster } from './sim-cluster.ts';

/** They leave the most to be forgotten. */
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
    readers: swarm.readers.map((from) => (typeof from === 'number' ? 'nearest' : from)),
  };
}

/** Returns when the survivor has been started; the others come back by themselves, with empty disks. */
export async function forgetAndRecover(cluster: SimCluster, forgetsMs: number): Promise<void> {
  const { world } = cluster;
  const [survivor, ...others] = cluster.nodes.filter(({ isVoter }) => isVoter);
  if (survivor === undefined) throw new Error('every cluster has a controller');
  const { topics, compacted, groups } = cluster.swarm;
  // The first member of a group has the topic of all groups made.
  const count = topics.length + (compacted === undefined ? 0 : 1) + Math.min(1, groups.length);
  const knowsAll = (): boolean => {
    const image = survivor.running?.controller?.image;
    return image?.topics.size === count && image.brokers.size === cluster.brokers.length;
  };
  await world.time.runUntil(knowsAll, stepMs);
  survivor.kill();
  const earlier = copyStorage(survivor);
  survivor.start();
  await world.time.advance(forgetsMs);
  await world.time.complete(goOnWith(cluster, { id: survivor.id, ...earlier }), stepMs);
  world.note(`quorum recovered, without its last ${forgetsMs} ms`);
  world.reach('quorum recovered');
  for (const node of others) node.loseDisk();
  survivor.loseDisk(earlier);
  survivor.start();
}
