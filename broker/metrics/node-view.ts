/** Read-only access to a running node, for its metrics and its web console. */

import type { BackupStatus } from '../../proto/generated/highwater/v1/admin.ts';
import { emptyImage, type MetadataImage } from '../../proto/metadata/image.ts';
import type { RepairStatus } from '../../proto/model/cluster/repair.ts';
import type { NodeId, PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import type { LimitUsage } from '../../proto/model/limits/limit-usage.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { PeerRoundTrip, RoundTrips } from '../../proto/runtime/link.ts';
import { TrafficStats } from '../api/traffic.ts';
import type { NodeReadiness } from '../cluster/readiness.ts';
import type { StatePools } from '../cluster/state-pools.ts';
import type { GroupState } from '../coordinator/group/core/group-state.ts';
import type { LockState } from '../coordinator/lock/core/lock-table.ts';
import { type AnyCoordinators } from '../coordinator/runtime/coordinator-runtime.ts';
import type { TransactionStats } from '../coordinator/transaction/transaction-coordinators.ts';
import type { ShareLeader } from '../queue/share-leader.ts';
import type { Partition } from '../replication/partition.ts';
import type { ReplicaManager } from '../replication/replica-manager.ts';
import type { AuditLog } from '../security/audit-log.ts';
import type { NodeCertificates } from '../security/certificates.ts';
import type { TieringCounts } from '../tiering/tiering-context.ts';

export interface ObservedNode {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  /** Undefined on a controller-only node. */
  readonly broker?: ObservedBroker | undefined;
  /** Undefined on a broker-only node. */
  readonly controller?: ObservedController | undefined;
  readonly readiness?: NodeReadiness;
  readonly roundTrips?: RoundTrips;
  readonly limitUsage?: () => readonly LimitUsage[];
  readonly audit?: AuditLog;
  readonly certificates?: NodeCertificates | undefined;
}

interface ObservedBroker {
  readonly image: MetadataImage;
  readonly isInTouch: boolean;
  readonly traffic: TrafficStats;
  readonly tiering: { readonly counts: TieringCounts };
  /** Undefined until the broker has registered and caught up with the metadata. */
  readonly replicaManager: ReplicaManager | undefined;
  readonly backupStatus: BackupStatus | undefined;
  groups(): Iterable<GroupState>;
  transactions(): TransactionStats | undefined;
  shareLeaders(): readonly ShareLeader[];
  coordinators(): readonly AnyCoordinators[];
  readonly statePools: StatePools;
  locks(): Iterable<LockState>;
  readonly metadata: {
    readonly activeController: NodeId | undefined;
    readonly term: number;
    readonly isStale: boolean;
    watch(listener: () => void): unknown;
  };
}

interface ObservedController {
  readonly image: MetadataImage;
  readonly isInTouch: boolean;
  readonly quorum: {
    readonly status: {
      readonly leader: NodeId | undefined;
      readonly term: number;
      readonly isActive: boolean;
    };
  };
  readonly forks: { readonly problem: string | undefined };
  readonly repairs: { describe(): readonly RepairStatus[] };
  unresponsiveVoters(forMs: number): number;
}

/** The cluster as one node sees it. */
export interface ClusterStatus {
  readonly image: MetadataImage;
  /** The node has lost contact with the controllers, so `image` may be out of date. */
  readonly isStale: boolean;
  readonly controller: NodeId | undefined;
  readonly term: number;
  /** Describes the fork of the metadata that has halted this node's controller, if any. */
  readonly fork?: string | undefined;
}

/** Presents a node in the same way whichever roles it has. */
export interface NodeView {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  /** All zeros on a controller-only node. */
  readonly traffic: TrafficStats;
  readonly auditCounts: AuditLog['counts'];
  /** Undefined on a controller-only node. */
  readonly tieringCounts: TieringCounts | undefined;
  cluster(): ClusterStatus;
  /** Undefined until the node has caught up. Before that its metadata can be arbitrarily old. */
  image(): MetadataImage | undefined;
  /** Calls `listener` with each image once the broker has caught up, skipping replayed history. */
  watchImages(listener: (image: MetadataImage) => void): void;
  replicas(): Iterable<Partition>;
  replica(topicId: TopicId, partition: PartitionNumber): Partition | undefined;
  /** The locks that this node coordinates. */
  locks(): Iterable<LockState>;
  /** The consumer groups that this node coordinates. */
  groups(): Iterable<GroupState>;
  transactions(): TransactionStats | undefined;
  shareLeaders(): readonly ShareLeader[];
  coordinators(): readonly AnyCoordinators[];
  statePools(): StatePools | undefined;
  limitUsage(): readonly LimitUsage[];
  /** Undefined until the node hosts replicas. */
  storage(): Pick<ReplicaManager, 'logs' | 'maintenance' | 'batchRepairs'> | undefined;
  /** Undefined without remote storage. */
  backupStatus(): BackupStatus | undefined;
  isReady(): boolean;
  isActiveController(): boolean;
  /** Empty except on the active controller. */
  repairs(): readonly RepairStatus[];
  /** Counts voters that have been silent for `forMs`. Always 0 except on the quorum leader. */
  unresponsiveVoters(forMs: number): number;
  /** Whether the node is in contact with the controllers and receives metadata updates. */
  isInTouch(): boolean;
  roundTrips(): readonly PeerRoundTrip[];
  /** Undefined if TLS is off. */
  certificateExpiresMs(): number | undefined;
}

export function createNodeView(node: ObservedNode): NodeView {
  const { nodeId, clock, broker, controller, readiness, certificates } = node;
  const isReady = (): boolean => readiness?.isReady ?? false;
  return {
    nodeId,
    clock,
    traffic: broker?.traffic ?? new TrafficStats(),
    auditCounts: node.audit?.counts ?? new Map(),
    tieringCounts: broker?.tiering.counts,
    cluster() {
      const active = broker?.metadata.activeController ?? controller?.quorum.status.leader;
      return {
        image: broker?.image ?? controller?.image ?? emptyImage,
        isStale: broker?.metadata.isStale ?? active === undefined,
        controller: active,
        fork: controller?.forks.problem,
        term: broker?.metadata.term ?? controller?.quorum.status.term ?? 0,
      };
    },
    image() {
      if (broker !== undefined) return broker.replicaManager && broker.image;
      return isReady() ? controller?.image : undefined;
    },
    watchImages(listener) {
      const notify = (): void => {
        if (broker?.replicaManager !== undefined) listener(broker.image);
      };
      broker?.metadata.watch(notify);
      notify();
    },
    replicas: () => broker?.replicaManager?.replicas() ?? [],
    replica: (topicId, partition) => broker?.replicaManager?.find(topicId, partition),
    coordinators: () => broker?.coordinators() ?? [],
    locks: () => broker?.locks() ?? [],
    groups: () => broker?.groups() ?? [],
    transactions: () => broker?.transactions(),
    shareLeaders: () => broker?.shareLeaders() ?? [],
    statePools: () => broker?.statePools,
    limitUsage: () => node.limitUsage?.() ?? [],
    storage: () => broker?.replicaManager,
    backupStatus: () => broker?.backupStatus,
    isReady,
    isActiveController: () => controller?.quorum.status.isActive ?? false,
    repairs: () => controller?.repairs.describe() ?? [],
    unresponsiveVoters: (forMs) => controller?.unresponsiveVoters(forMs) ?? 0,
    isInTouch: () => (broker ?? controller)?.isInTouch ?? false,
    roundTrips: () => node.roundTrips?.connected() ?? [],
    certificateExpiresMs: () => certificates?.current.expiresMs,
  };
}
