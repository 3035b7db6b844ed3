import type { NodeId } from '../../proto/model/ids.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { Random } from '../../proto/runtime/random.ts';
import type { BrokerCalls } from '../cluster/broker-calls.ts';
import type { ControllerGateway } from '../cluster/controller-gateway.ts';
import type { MetadataSource } from '../cluster/metadata-source.ts';
import type { NodeAgent } from '../cluster/node-agent.ts';
import type { GroupCoordinators } from '../coordinator/group/group-coordinators.ts';
import type { LockCoordinators } from '../coordinator/lock/lock-coordinators.ts';
import type { TransactionCoordinators } from '../coordinator/transaction/transaction-coordinators.ts';
import type { QueueCoordinators } from '../queue/queue-coordinators.ts';
import { QueueProgress } from '../queue/queue-progress.ts';
import { ShareLeaders } from '../queue/share-leaders.ts';
import { BatchInspector, type InspectionWorker } from '../storage/compression/batch-inspector.ts';
import { AccessApi } from './admin/access-api.ts';
import { AdminApi, type AdminApiOptions } from './admin/admin-api.ts';
import { BackupApi } from './admin/backup-api.ts';
import { NodeApi } from './admin/node-api.ts';
import { Admission, type AdmissionOptions } from './admission.ts';
import { FetchApi } from './fetch/fetch-api.ts';
import { LeadershipProver } from './fetch/leadership-prover.ts';
import { OffsetsApi } from './fetch/offsets-api.ts';
import { GroupApi } from './group/group-api.ts';
import { MembershipApi } from './group/membership-api.ts';
import type { HostedPartitions } from './hosted-partitions.ts';
import { GuardVerifier } from './lock/guard-verifier.ts';
import { LockApi } from './lock/lock-api.ts';
import { MetadataApi } from './metadata/metadata-api.ts';
import { RoutingApi } from './metadata/routing-api.ts';
import { type LeaderGateway, PlainRecordsApi } from './plain/plain-records-api.ts';
import { refuseIfClosed } from './produce/closed-topics.ts';
import { ProduceApi } from './produce/produce-api.ts';
import { brokerQueueLogs } from './queue/broker-queue-logs.ts';
import { DeliveryApi } from './queue/delivery-api.ts';
import { QueueAdminApi } from './queue/queue-admin-api.ts';
import { QueueMembershipApi } from './queue/queue-membership-api.ts';
import { TransactionApi } from './transaction/transaction-api.ts';

/** Everything that a client can ask a broker to do, independent of the wire protocol. */
export interface BrokerApi {
  readonly admission: Admission;
  readonly produce: ProduceApi;
  readonly fetch: FetchApi;
  readonly plain: PlainRecordsApi;
  readonly offsets: OffsetsApi;
  readonly metadata: MetadataApi;
  readonly routing: RoutingApi;
  readonly groups: GroupApi;
  readonly transactions: TransactionApi;
  readonly locks: LockApi;
  readonly delivery: DeliveryApi;
  /** For the broker's own wiring. Listeners use `delivery`. */
  readonly shareLeaders: ShareLeaders;
  readonly membership: MembershipApi;
  readonly admin: AdminApi;
  readonly access: AccessApi;
  readonly backups: BackupApi;
  readonly nodes: NodeApi;
  readonly queues: QueueAdminApi;
  readonly queueMembership: QueueMembershipApi;
}

export interface BrokerApiOptions
  extends AdmissionOptions,
    Pick<
      AdminApiOptions,
      'coordinators' | 'storage' | 'settings' | 'backups' | 'queueHolds' | 'groupDefaults'
    > {
  readonly nodeId: NodeId;
  readonly agreedTime: () => number;
  readonly metadata: MetadataSource;
  readonly partitions: HostedPartitions;
  readonly controller: ControllerGateway;
  readonly leaders: LeaderGateway;
  readonly agent: NodeAgent;
  readonly calls: BrokerCalls;
  readonly lockCoordinators: LockCoordinators;
  readonly queueCoordinators: QueueCoordinators;
  readonly logger: Logger;
  readonly inspectionWorker?: InspectionWorker | undefined;
  readonly autoCreateTopics?: boolean;
  readonly lostLeaders?: ReadonlyMap<NodeId, number>;
  readonly closedLinks?: ReadonlyMap<NodeId, number>;
  readonly groupCoordinators: GroupCoordinators;
  readonly transactions: TransactionCoordinators;
  readonly random: Random;
}

/**
 * Creates the broker's API. All listeners must share one instance, so that they share its limits.
 */
export function createBrokerApi(options: BrokerApiOptions): BrokerApi {
  const admission = new Admission(options);
  const inspector = new BatchInspector(options.clock, options.inspectionWorker);
  const dependencies = { ...options, admission, inspector, prover: new LeadershipProver(options) };
  const fetch = new FetchApi(dependencies);
  const transactions = new TransactionApi(dependencies);
  const offsets = new OffsetsApi(dependencies);
  const guards = new GuardVerifier(dependencies);
  const produce = new ProduceApi({
    ...dependencies,
    appendChecks: [
      ({ hosted: { topic } }) => refuseIfClosed(topic.name, topic.settings.guardLock),
      (candidate) => transactions.checkAppend(candidate),
      (candidate) => guards.check(candidate),
    ],
    ackCheck: (candidate) => transactions.checkAck(candidate),
  });
  const plain = new PlainRecordsApi({ ...dependencies, produce, fetch });
  const logs = brokerQueueLogs({ ...dependencies, fetch, offsets, plain });
  const shareLeaders = new ShareLeaders({ ...options, logs });
  const progress = new QueueProgress({ ...dependencies, shareLeaders });
  const admin = new AdminApi({ ...dependencies, progress });
  return {
    admission,
    produce,
    fetch,
    plain,
    shareLeaders,
    delivery: new DeliveryApi({ ...dependencies, shareLeaders }),
    offsets,
    locks: new LockApi({ ...dependencies, offsets, guards }),
    metadata: new MetadataApi(dependencies),
    groups: new GroupApi(dependencies),
    transactions,
    membership: new MembershipApi(dependencies),
    routing: new RoutingApi({ ...dependencies, admin }),
    admin,
    access: new AccessApi({ ...dependencies, admin }),
    backups: new BackupApi(dependencies),
    nodes: new NodeApi(dependencies),
    queues: new QueueAdminApi({ ...dependencies, admin, progress }),
    queueMembership: new QueueMembershipApi(dependencies),
  };
}
