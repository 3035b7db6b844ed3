/** The checkers of whole clusters, each with what it looks at. */
import { topicId } from '../../../proto/model/ids.ts';
import { Acknowledgements } from '../checkers/acknowledgements.ts';
import { Bounds } from '../checkers/bounds.ts';
import { Candidates } from '../checkers/candidates.ts';
import { CommittedRecords } from '../checkers/committed-records.ts';
import { DeletedRecords } from '../checkers/deleted-records.ts';
import { Deletions } from '../checkers/deletions.ts';
import { Leases } from '../checkers/leases.ts';
import { Losses } from '../checkers/losses.ts';
import { MaximalIsr } from '../checkers/maximal-isr.ts';
import { Metadata } from '../checkers/metadata.ts';
import { OneLeader } from '../checkers/one-leader.ts';
import { OwnCuts } from '../checkers/own-cuts.ts';
import { PassedEpochs } from '../checkers/passed-epochs.ts';
import { PromisedRecords } from '../checkers/promised-records.ts';
import { Watermark } from '../checkers/watermark.ts';
import type { ToldCheckers } from './cluster-clients.ts';
import type { ClusterSwarm } from './cluster-swarm.ts';
import { ReplicaWatch, type SeenReplica } from './replica-watch.ts';
import type { SimCluster } from './sim-cluster.ts';

/** Begins to look at everything after each event; returns those who have to be told what clients are. */
export function watchCluster(cluster: SimCluster, swarm: ClusterSwarm): ToldCheckers {
  const { world } = cluster;
  const metadata = new Metadata(world, cluster);
  const losses = new Losses();
  const isRewritten = (place: string): boolean => {
    if (swarm.deletesRecords === true) return true;
    const [id = ''] = place.split('/');
    return cluster.image.topics.get(topicId(id))?.settings.compacts ?? false;
  };
  const told = {
    losses,
    committed: new CommittedRecords(world, isRewritten, losses),
    promised: new PromisedRecords(losses),
    deleted: new DeletedRecords(),
    acknowledgements: new Acknowledgements(swarm.survivesLostDisk ? 2 : 1, losses),
  };
  const partitions = (place: string) => metadata.partition(place);
  // Where topics change between the two, it may have been in the page cache and say so no more.
  const isFlushed = (replica: SeenReplica): boolean =>
    swarm.goesBack !== true &&
    cluster.image.topics.get(replica.driver.topicId)?.settings.flush !== 'os';
  const compacts = ({ driver }: SeenReplica): boolean =>
    cluster.image.topics.get(driver.topicId)?.settings.compacts === true;
  const survives = (replica: SeenReplica): boolean => {
    const { place, node: id, boot, disk } = replica;
    const node = cluster.node(id);
    const wasMoved = metadata.takeMoved(place, id);
    // A suspect replica of a compacted log is copied from its beginning (rule 6.6).
    const isCopiedAnew = compacts(replica) && partitions(place)?.suspects.includes(id) === true;
    // What was filled in behind a mark of damage is cut once more, where the process ended before it was in sync.
    if (wasMoved || isCopiedAnew || replica.driver.log.isDamaged) return false;
    return node?.disks === disk && (node.boots === boot || isFlushed(replica));
  };
  const isRegistered = ({ node, start, driver }: SeenReplica): boolean =>
    cluster.node(node)?.starts === start &&
    // With a mark of damage it answers as a suspect, in the in-sync set too (rule 6.6).
    !(driver.state.isSuspect || driver.log.isDamaged) &&
    cluster.image.brokers.get(node)?.brokerEpoch === driver.state.brokerEpoch;
  const leases = new Leases(world);
  const watch = new ReplicaWatch(
    cluster,
    (self) => [
      ...(swarm.unclean === undefined ? [] : [losses]),
      new OneLeader(world),
      new Watermark(self, (...replica) => metadata.wasMovedAfter(...replica), losses),
      new MaximalIsr(partitions),
      new Candidates(
        partitions,
        {
          latest: (place, node) => self.latest(place, node),
          isRegistered,
        },
        losses,
      ),
      new OwnCuts(world, survives),
      told.acknowledgements,
      told.committed,
      told.promised,
      told.deleted,
    ],
    (node, driver) => leases.watch(node.lease, driver),
  );
  const deletions = new Deletions(world, cluster.nodes, (...replica) =>
    metadata.wasTaken(...replica),
  );
  world.watch(metadata, watch, deletions, new Bounds(world.time, cluster.nodes));
  if (swarm.snapshots !== undefined) world.watch(new PassedEpochs(world, cluster.nodes));
  return told;
}
