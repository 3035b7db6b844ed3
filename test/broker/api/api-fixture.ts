/** Serves the broker API over gRPC, with fakes for whatever a test does not provide. */

import { onTestFinished } from 'vitest';
import {
  type BrokerApi,
  type BrokerApiOptions,
  createBrokerApi,
} from '../../../broker/api/broker-api.ts';
import {
  type HostedPartitions,
  type HostedTopic,
  hostedPartitions,
} from '../../../broker/api/hosted-partitions.ts';
import { TrafficStats } from '../../../broker/api/traffic.ts';
import { BrokerCalls } from '../../../broker/cluster/broker-calls.ts';
import { ControllerClient } from '../../../broker/cluster/controller-client.ts';
import type { ControllerGateway } from '../../../broker/cluster/controller-gateway.ts';
import type { MetadataSource } from '../../../broker/cluster/metadata-source.ts';
import { RecentImages } from '../../../broker/cluster/recent-images.ts';
import type { GroupCoordinators } from '../../../broker/coordinator/group/group-coordinators.ts';
import { registerGrpcServices } from '../../../broker/listeners/grpc/grpc-listener.ts';
import type { Partition } from '../../../broker/replication/partition.ts';
import { AccessControl } from '../../../broker/security/access-control.ts';
import { AuditLog } from '../../../broker/security/audit-log.ts';
import { openAuthenticator } from '../../../broker/security/authenticator.ts';
import { tokenAuthenticator } from '../../../broker/security/token-authenticator.ts';
import { emptyImage, type MetadataImage } from '../../../proto/metadata/image.ts';
import { type NodeId, nodeId, type TopicId } from '../../../proto/model/ids.ts';
import { type Revision, type Term, term } from '../../../proto/model/offset.ts';
import {
  readTopicSettings,
  type TopicSettings,
} from '../../../proto/model/settings/topic-settings.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import type { RpcRegistry } from '../../../proto/runtime/rpc.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { clusterOf } from '../../proto/metadata/metadata-builders.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { createStatePools } from '../../support/state-pools.ts';

export type ApiOverrides = Partial<Omit<BrokerApiOptions, 'controller'>> & {
  readonly controller?: Partial<ControllerGateway>;
  /** The text of a tokens file. Turns authentication on. */
  readonly tokens?: string;
};

export function serveApi(
  server: RpcRegistry,
  clock: Clock,
  overrides: ApiOverrides = {},
): BrokerApi {
  const { tokens, metadata = new FakeMetadata() } = overrides;
  const authenticator = tokens === undefined ? openAuthenticator : tokenAuthenticator(tokens);
  const api = createBrokerApi({
    coordinators: [],
    nodeId: nodeId(1),
    clock,
    agreedTime: () => clock.wall(),
    access: new AccessControl(
      authenticator,
      () => metadata.image,
      new AuditLog(silentLogger, clock),
    ),
    traffic: new TrafficStats(),
    statePools: createStatePools(() => metadata.image),
    metadata,
    partitions: hostedPartitions(
      nodeId(1),
      () => emptyImage,
      () => undefined,
    ),
    groupCoordinators: undefined as never,
    transactions: undefined as never,
    storage: () => undefined,
    settings: [],
    backups: { status: undefined } as never,
    lockCoordinators: undefined as never,
    queueCoordinators: undefined as never,
    logger: silentLogger,
    random: new SeededRandom(1),
    agent: undefined as never,
    leaders: undefined as never,
    calls: new BrokerCalls({
      nodeId: nodeId(1),
      clock,
      logger: silentLogger,
      random: new SeededRandom(1),
      metadata: overrides.metadata ?? new FakeMetadata(),
      endpoint: undefined as never,
      addressOf: () => undefined,
    }),
    ...overrides,
    controller: overrides.controller as ControllerGateway,
  });
  registerGrpcServices(server, api, { clusterId: 'test', nodeId: nodeId(1) });
  return api;
}

/** The API on an in-memory network with virtual time. */
export function apiFixture(overrides: ApiOverrides = {}): MemoryRpcFixture {
  const rpc = new MemoryRpcFixture();
  serveApi(rpc.server, rpc.serverClock, overrides);
  return rpc;
}

export function fakePartitions(find: HostedPartitions['find']): HostedPartitions {
  return { find, replica: () => undefined, leaderHint: () => ({}) };
}

export function hostedTopic(
  topicId: TopicId,
  name: string,
  settings: Partial<TopicSettings> = {},
): HostedTopic {
  return {
    topicId,
    name,
    settings: { ...readTopicSettings(new Map()), maxMessageBytes: 2 ** 20, ...settings },
  };
}

/** Resolves every partition to the same replica. */
export function singlePartition(
  replica: Partition,
  settings: Partial<TopicSettings> = {},
): HostedPartitions {
  const find = () =>
    ({ kind: 'hosted', topic: hostedTopic(replica.topicId, 'orders', settings), replica }) as const;
  return { ...fakePartitions(find), replica: () => replica };
}

/** The API with one coordinator for every group. */
export async function serveGroups(coordinator: object, image: MetadataImage) {
  const metadata = new FakeMetadata();
  metadata.image = image;
  const groupCoordinators = { of: () => coordinator } as unknown as GroupCoordinators;
  const rpc = apiFixture({ metadata, groupCoordinators });
  onTestFinished(() => rpc.close());
  return { rpc, channel: await rpc.start() };
}

/** A real controller client whose requests go to `call`. */
export function controllerClient(
  clock: Clock,
  call: (...args: never[]) => Promise<unknown>,
  status: { activeController: NodeId | undefined; term: Term } = {
    activeController: nodeId(1),
    term: term(1),
  },
): ControllerClient {
  return new ControllerClient({
    nodeId: nodeId(1),
    links: { call } as never,
    metadata: Object.assign(status, { isClosed: false, watch: () => () => undefined }),
    brokerEpoch: () => undefined,
    clock,
    random: new SeededRandom(1),
  });
}

export class FakeMetadata implements MetadataSource {
  image: MetadataImage = clusterOf(1, 2);
  isStale = false;
  readonly isClosed = false;
  readonly activeController = undefined;
  readonly term = term(1);
  readonly #recent = new RecentImages();
  readonly #watchers = new Set<() => void>();

  imageAt(at: Revision): MetadataImage | undefined {
    return this.#recent.at(at);
  }

  watch(callback: () => void): () => void {
    this.#watchers.add(callback);
    return () => this.#watchers.delete(callback);
  }

  publish(image: MetadataImage): void {
    this.image = image;
    this.#recent.add(image, 100);
    this.notify();
  }

  notify(): void {
    for (const watcher of this.#watchers) watcher();
  }
}
