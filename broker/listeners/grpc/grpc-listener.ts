/**
 * Serves the broker API over gRPC. This folder only translates: it turns protobuf defaults and
 * oneofs into API requests, and results into messages. Where the shapes agree, values pass through
 * uncopied.
 */

import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import type { RpcRegistry, UnaryMethod } from '../../../proto/runtime/rpc.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { MetadataUpdate } from '../../api/metadata/metadata-update.ts';
import type {
  AdminChange,
  AdminChangeResult,
  ClusterChangeKind,
  EventPage,
} from '../../cluster/controller-gateway.ts';
import { registerDeliveryService } from './delivery-service.ts';
import { registerFetchService } from './fetch-service.ts';
import { registerGroupService } from './group-service.ts';
import { registerLockService } from './lock-service.ts';
import { type BrokerIdentity, MethodRouter, type UnaryOptions } from './method-router.ts';
import { registerProduceService } from './produce-service.ts';
import { registerQueueService } from './queue-service.ts';
import { registerTransactionService } from './transaction-service.ts';

export function registerGrpcServices(
  registry: RpcRegistry,
  api: BrokerApi,
  identity: BrokerIdentity,
): void {
  const router = new MethodRouter(registry, api.admission, identity);
  registerProduceService(router, api);
  registerFetchService(router, api);
  registerDeliveryService(router, api);
  registerGroupService(router, api);
  registerQueueService(router, api);
  registerTransactionService(router, api);
  registerMetadataService(router, api);
  registerLockService(router, api);
  registerAdminService(router, api);
  registerBackupMethods(router, api);
}

function registerBackupMethods(router: MethodRouter, { backups }: BrokerApi): void {
  router.unary(adminService.describeBackup, (context, { topic }) =>
    backups.describe(context, topic),
  );
  router.unary(adminService.createRecoveryPoint, (context, { waitedMs }) =>
    backups.createPoint(context, waitedMs),
  );
  router.unary(adminService.holdRecoveryPoint, (context, request) =>
    backups.hold(context, request).then(() => ({})),
  );
}

function registerMetadataService(router: MethodRouter, { metadata }: BrokerApi): void {
  const decodeTopics = (topics: readonly string[]) => (topics.length === 0 ? undefined : topics);
  router.unary(metadataService.getMetadata, (context, request) =>
    metadata.get(context, { ...request, topics: decodeTopics(request.topics) }),
  );
  router.stream(metadataService.watchMetadata, {
    open: metadata.openSession.bind(metadata),
    decode: ({ revision, topics, acceptsChunks }) => ({
      revision,
      topics: decodeTopics(topics),
      acceptsChunks: acceptsChunks,
    }),
    encode: (update: MetadataUpdate) => update,
  });
}

function registerAdminService(router: MethodRouter, { admin, access, nodes }: BrokerApi): void {
  const registerChange = <Kind extends ClusterChangeKind>(
    kind: Kind,
    method: UnaryMethod<AdminChange<Kind>, AdminChangeResult<Kind>>,
    options?: UnaryOptions,
  ): void =>
    router.unary(method, (context, request) => admin.change(context, kind, request), options);
  registerChange('createTopic', adminService.createTopic);
  registerChange('deleteTopic', adminService.deleteTopic);
  registerChange('alterTopic', adminService.alterTopic);
  registerChange('addPartitions', adminService.addPartitions);
  registerChange('alterBroker', adminService.alterBroker);
  registerChange('alterGroup', adminService.alterGroup);
  registerChange('drainBroker', adminService.drainBroker);
  registerChange('removeBroker', adminService.removeBroker);
  registerChange('electLeader', adminService.electLeader);
  registerChange('reassignPartition', adminService.reassignPartition);
  registerChange('changeVoter', adminService.changeVoter);
  registerChange('transferController', adminService.transferController);
  registerChange('finalizeFeatures', adminService.finalizeFeatures);
  registerChange('alterAcls', adminService.alterAcls);
  registerChange('alterUser', adminService.alterUser, { outlivesCredentials: true });
  registerChange('alterQuota', adminService.alterQuota);
  router.unary(adminService.listAcls, (context, filter) => access.listAcls(context, filter));
  router.unary(adminService.listUsers, async (context) => ({
    users: await access.listUsers(context),
  }));
  router.unary(adminService.describeQuotaUsage, (context) => access.describeUsage(context));
  router.unary(adminService.listQuotas, async (context) => ({
    quotas: await access.listQuotas(context),
  }));
  router.unary(adminService.deleteRecords, (context, request) =>
    admin.deleteRecords(context, request),
  );
  router.unary(adminService.restoreRecords, (context, request) =>
    admin.restoreRecords(context, request).then(() => ({})),
  );
  router.unary(adminService.describeGroupConfig, (context, { group }) =>
    admin.groupConfig(context, group),
  );
  router.unary(adminService.describeTopic, (context, { name }) =>
    admin.describeTopic(context, name),
  );
  router.unary(adminService.describeTopicDefaults, (context) =>
    admin.describeTopicDefaults(context),
  );
  router.unary(adminService.describeCluster, (context) =>
    Promise.resolve(admin.describeCluster(context)),
  );
  router.unary(adminService.repairCoordinator, (context, request) =>
    admin.repairCoordinator(context, request),
  );
  router.unary(adminService.describeQuorum, (context) => admin.describeQuorum(context));
  router.unary(adminService.describeBroker, (context) =>
    Promise.resolve(admin.describeBroker(context)),
  );
  router.unary(adminService.describeLogs, (context, { topic }) =>
    Promise.resolve({ topics: admin.describeLogs(context, topic || undefined) }),
  );
  router.unary(adminService.describeNode, (context, request) => nodes.describe(context, request));
  router.unary(adminService.setLogLevel, (context, request) => nodes.setLogLevel(context, request));
  router.stream(adminService.watchEvents, {
    open: admin.openEventSession.bind(admin),
    decode: (request) => request,
    encode: ({ events, isCaughtUp }: EventPage) => ({ events, caughtUp: isCaughtUp }),
  });
}
