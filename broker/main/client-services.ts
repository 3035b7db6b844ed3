/** What a broker offers to clients: every public service, joined to the parts of the role behind it. */

import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import { controlMethods } from '../../proto/link/control-methods.ts';
import { type NodeId, partitionNumber } from '../../proto/model/ids.ts';
import { invariant } from '../../proto/model/invariant.ts';
import type { BrokerEpoch } from '../../proto/model/offset.ts';
import type { RpcRegistry } from '../../proto/runtime/rpc.ts';
import { ActiveController } from '../api/active-controller.ts';
import { addressedCalls } from '../api/addressed-calls.ts';
import { registerAdmin } from '../api/admin-service.ts';
import { awaitCommitted } from '../api/await-revision.ts';
import { ControllerForward } from '../api/controller-forward.ts';
import { registerEvents } from '../api/event-stream.ts';
import { registerFetch } from '../api/fetch-service.ts';
import { registerGroups } from '../api/group-service.ts';
import { LeadershipProof } from '../api/leadership-proof.ts';
import { registerMetadata } from '../api/metadata-service.ts';
import { registerProduce } from '../api/produce-service.ts';
import { ProducerIds } from '../api/producer-ids.ts';
import type { ClusterTime } from '../cluster/cluster-time.ts';
import type { ControllerLinks } from '../cluster/controller-links.ts';
import {
  createGroupCoordinator,
  type GroupCoordinator,
} from '../coordinator/group/group-coordinator.ts';
import { timedCalls } from '../observability/metrics/timed-calls.ts';
import type { TrafficStats } from '../observability/metrics/traffic.ts';
import type { ReplicaManager } from '../replication/replica-manager.ts';
import type { Authorizer } from '../security/authorizer.ts';
import { revocableStreams } from '../security/revocable-streams.ts';
import type { DataDirectory } from '../storage/data-directory.ts';
import { hostedPartitions } from './hosted-partitions.ts';
import type { ImageSource } from './image-source.ts';
import type { Machine } from './machine.ts';

export interface ClientServicesOptions {
  readonly nodeId: NodeId;
  readonly directory: DataDirectory;
  readonly machine: Machine;
  readonly time: ClusterTime;
  readonly authorizer: Authorizer;
  readonly source: ImageSource;
  readonly links: ControllerLinks;
  readonly table: () => ReplicaManager | undefined;
  readonly brokerEpoch: () => BrokerEpoch | undefined;
  readonly traffic: TrafficStats;
  readonly offsetsRetentionMs: number;
}

/** Registers every public service; the coordinator that is returned is closed with the role. */
export function serveClients(
  server: RpcRegistry,
  options: ClientServicesOptions,
): GroupCoordinator {
  const { nodeId, machine, authorizer, source, links, table, brokerEpoch, traffic } = options;
  const { clock, random, logger } = machine;
  const { identity } = options.directory;
  invariant(identity !== undefined, 'a broker that serves belongs to a cluster');
  const addressed = addressedCalls(server, identity.clusterId, nodeId);
  const registry = timedCalls(revocableStreams(addressed, authorizer), clock, traffic);
  const image = () => source.image;
  const partitions = hostedPartitions(nodeId, image, table);
  const controller = new ActiveController({ links, source, clock });
  const forward = new ControllerForward(controller, random);
  const producerIds = new ProducerIds({ nodeId, links, source, brokerEpoch });
  const coordinator = createGroupCoordinator({
    nodeId,
    clock,
    logger,
    image,
    replicas: table,
    watchImage: (callback) => source.watch(callback),
    createTopic: (topic) =>
      forward.change(
        adminService.createTopic,
        { ...topic, requestId: '', replicationFactor: 0, assignment: [], validateOnly: false },
        10_000,
      ),
    expiryTime: () => options.time.confirmed(),
    offsetsRetentionMs: options.offsetsRetentionMs,
    busyBytes: machine.groupBusyBytes,
  });
  registerProduce(registry, { partitions, authorizer, clock, producerIds, traffic });
  const committed = async (deadlineMs: number) =>
    (await controller.call(controlMethods.readCommitted, {}, deadlineMs)).revision;
  const proof = new LeadershipProof({ nodeId, source, clock, committed });
  registerFetch(registry, { partitions, authorizer, clock, traffic, proof });
  registerMetadata(registry, { source, authorizer, clock, controller });
  registerEvents(registry, { authorizer, links, source, clock });
  const isDiskFull = () => table()?.maintenance.space.isOutOfSpace ?? false;
  registerAdmin(registry, { source, partitions, authorizer, forward, clock, isDiskFull });
  registerGroups(registry, {
    coordinator,
    authorizer,
    clock,
    image,
    isStale: () => source.isStale,
    caughtUp: (deadlineMs, signal) =>
      awaitCommitted({ source, clock, controller }, deadlineMs, signal),
    find: (topicId, partition) => table()?.find(topicId, partitionNumber(partition)),
  });
  return coordinator;
}
