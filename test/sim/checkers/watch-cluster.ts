/** Wires all invariant checkers to a simulated cluster. */
import { topicId } from '../../../proto/model/ids.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { ClusterSwarm } from '../cluster/swarm.ts';
import { BoundsChecker } from './bounds.ts';
import { checkCoreState } from './core-state.ts';
import { DegradationChecker } from './degradation.ts';
import { LogDeletionChecker } from './deletions.ts';
import {
  AckLevelChecker,
  AcknowledgedRecordsChecker,
  CommittedRecordsChecker,
  DeletedRecordsChecker,
} from './durability.ts';
import { LeaseChecker } from './leases.ts';
import { LossTracker } from './losses.ts';
import { MetadataChecker } from './metadata.ts';
import { PlacementChecker } from './placement.ts';
import { RepairChecker } from './repairs.ts';
import { ReplicaWatch, type SeenReplica } from './replica-watch.ts';
import {
  CandidateChecker,
  MaximalIsrChecker,
  SingleLeaderChecker,
  TruncationChecker,
  WatermarkChecker,
} from './replication.ts';
import { SkippedEpochCounter } from './skipped-epochs.ts';

/** The checkers that clients report their results to. */
export interface ClientCheckers {
  readonly losses: LossTracker;
  readonly committed: CommittedRecordsChecker;
  readonly guaranteed: AcknowledgedRecordsChecker;
  readonly deleted: DeletedRecordsChecker;
  readonly acknowledgements: AckLevelChecker;
}

/** Installs the checkers and returns those that need input from clients. */
export function watchCluster(cluster: SimCluster, swarm: ClusterSwarm): ClientCheckers {
  const { world } = cluster;
  const metadata = new MetadataChecker(world, cluster);
  const losses = new LossTracker();
  const isRewritten = (partitionKey: string): boolean => {
    if (swarm.deletesRecords === true) return true;
    const [id = ''] = partitionKey.split('/');
    return cluster.image.topics.get(topicId(id))?.settings.compacts ?? false;
  };
  const checkers = {
    losses,
    committed: new CommittedRecordsChecker(world, isRewritten, losses),
    guaranteed: new AcknowledgedRecordsChecker(losses),
    deleted: new DeletedRecordsChecker(),
    acknowledgements: new AckLevelChecker(swarm.survivesLostDisk ? 2 : 1, losses),
  };
  const partitions = (partitionKey: string) => metadata.partition(partitionKey);
  // If flush policies change during the run, the current one does not prove that the data was
  // flushed.
  const isFlushed = (replica: SeenReplica): boolean =>
    swarm.rollsBackStorage !== true &&
    cluster.image.topics.get(replica.driver.topicId)?.settings.flush !== 'os';
  const compacts = ({ driver }: SeenReplica): boolean =>
    cluster.image.topics.get(driver.topicId)?.settings.compacts === true;
  const survives = (replica: SeenReplica, reopened: SeenReplica): boolean => {
    const { partitionKey, node: id, boot, disk } = replica;
    const node = cluster.node(id);
    const wasMoved = metadata.takeMoved(partitionKey, id);
    // A suspect replica of a compacted log is copied from its beginning (rule replica-eligibility).
    const isRecopied =
      compacts(replica) && partitions(partitionKey)?.suspects.includes(id) === true;
    // Data refetched after corruption is truncated again if the process ends before it has caught
    // up.
    if (wasMoved || isRecopied || replica.driver.log.integrity.isDamaged) return false;
    // Recovery skips idle logs, so injected damage may be found only at a later restart.
    if (node?.hasDamagedDisk === true && reopened.driver.log.integrity.isDamaged) return false;
    return node?.disks === disk && (node.boots === boot || isFlushed(replica));
  };
  const isRegistered = ({ node, start, driver }: SeenReplica): boolean =>
    cluster.node(node)?.starts === start &&
    // A replica with a corrupt log reports as suspect, even while in the ISR (rule replica-eligibility).
    !(driver.state.isSuspect || driver.log.integrity.isDamaged) &&
    cluster.image.brokers.get(node)?.brokerEpoch === driver.state.brokerEpoch;
  const leases = new LeaseChecker(world);
  const watch = new ReplicaWatch(
    cluster,
    (self) => [
      ...(swarm.unclean === undefined ? [] : [losses]),
      { changed: ({ replica }) => checkCoreState(replica.driver.state) },
      new SingleLeaderChecker(world),
      new WatermarkChecker(self, (...replica) => metadata.wasMovedAfter(...replica), losses),
      new MaximalIsrChecker(partitions),
      new CandidateChecker(
        partitions,
        {
          latest: (partitionKey, node) => self.latest(partitionKey, node),
          isRegistered,
        },
        losses,
      ),
      new TruncationChecker(world, survives),
      checkers.acknowledgements,
      checkers.committed,
      checkers.guaranteed,
      checkers.deleted,
    ],
    (node, driver) => leases.watch(node.lease, driver),
  );
  const deletions = new LogDeletionChecker(world, cluster.nodes, (...replica) =>
    metadata.wasUnassigned(...replica),
  );
  world.watch(metadata, watch, deletions, new BoundsChecker(world.time, cluster.nodes));
  world.watch(new DegradationChecker(cluster));
  if (swarm.snapshots !== undefined) world.watch(new SkippedEpochCounter(world, cluster.nodes));
  if (swarm.machines !== undefined) world.watch(new PlacementChecker(cluster));
  if (swarm.repairAfterMs !== undefined) world.watch(new RepairChecker(cluster));
  return checkers;
}
