/**
 * Loses a majority of controller disks and recovers from the remaining one, as `highwater cluster
 * recover` does, then adds the others back. Metadata beyond the survivor's log is lost. The brokers
 * keep their disks, so no record may be missing once all have reported.
 */
import { openMetaStore } from '../../../../broker/main/meta-store.ts';
import { openClient } from '../../../../client/client.ts';
import {
  inspectControllerStore,
  recoverAsSoleVoter,
} from '../../../../controller/state/quorum-recovery.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { KeyValueStore } from '../../../../proto/runtime/key-value.ts';
import { Violation } from '../../world.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { SimNode } from '../sim-node.ts';

/** Time for earlier faults to end. */
const settleMs = 5_000;
/** How long the cluster has no controller. */
const outageMs = 1_500;
const recoverMs = 30_000;

/** Loses the quorum and recovers it; the lost voters run again, with empty disks. */
export async function loseAndRecoverQuorum(cluster: SimCluster): Promise<void> {
  const { world, nodes } = cluster;
  await world.time.advance(settleMs);
  const controllers = nodes.filter(({ isVoter }) => isVoter);
  const [survivor, ...lost] = rotate(controllers, world.random.fork('lost quorum').below(3));
  if (survivor === undefined) return;
  const known = survivor.running?.controller?.image.topics.size ?? 0;
  // An operator would pick the longest log. Skip a survivor that lacks topics the audit needs.
  if (known < cluster.image.topics.size) return;
  world.note(`quorum lost; node ${survivor.id} survives`);
  for (const node of lost) node.loseDisk();
  survivor.kill();
  await world.time.advance(outageMs);
  await world.time.complete(recoverQuorumFrom(cluster, survivor), recoverMs);
  world.reach('quorum recovered');
  for (const node of [survivor, ...lost]) node.start();
}

/** Brings a recovered quorum back to its size. */
export function addLostVoters(cluster: SimCluster): Promise<void> {
  return cluster.world.time.complete(addAgain(cluster), recoverMs);
}

function rotate(nodes: readonly SimNode[], first: number): readonly SimNode[] {
  return [...nodes.slice(first), ...nodes.slice(0, first)];
}

/** Makes a stopped controller the sole voter, as `highwater cluster recover` does. */
export function recoverQuorumFrom(
  cluster: Pick<SimCluster, 'world'>,
  node: Pick<SimNode, 'storage' | 'id'>,
): Promise<void> {
  return withMetaStore(cluster, node, (store) => {
    const self = inspectControllerStore(store).voters.find(({ nodeId }) => nodeId === node.id);
    if (self === undefined) throw new Violation('recovery', `node ${node.id} is not a voter`);
    return recoverAsSoleVoter(store, self);
  });
}

/** Opens the meta store of a stopped node. */
export async function withMetaStore(
  { world }: Pick<SimCluster, 'world'>,
  { storage }: Pick<SimNode, 'storage'>,
  work: (store: KeyValueStore) => Promise<void>,
): Promise<void> {
  const store = await openMetaStore(storage.mount(world.time.clock), '/data');
  await work(store);
  await store.close();
}

async function addAgain(cluster: SimCluster): Promise<void> {
  const { world } = cluster;
  const client = await openClient(cluster.clientRuntime('recovery'), {
    brokers: cluster.addresses,
    connectTimeoutMs: recoverMs,
  });
  // Brokers list the old voters until they reach the survivor.
  while (cluster.image.voters.length > 1) await world.sleep(50);
  for (const { id, host } of cluster.nodes.filter(({ isVoter }) => isVoter)) {
    while (!cluster.image.voters.some(({ nodeId, isLearner }) => nodeId === id && !isLearner)) {
      try {
        await client.admin.addVoter(id, { address: `${host}:9093`, timeoutMs: 5_000 });
        world.reach('voter added after recovery');
      } catch (caught) {
        const { code, message } = HighwaterError.from(caught);
        world.note(`voter ${id} rejected, ${code} ${message}`);
        await world.sleep(200);
      }
    }
  }
  await client.close();
}
