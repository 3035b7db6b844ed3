/** The nodes and networks of a simulated cluster, with queries over their combined state. */

import type { NodeRuntime } from '../../../broker/main/node-runtime.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import type { Authenticator } from '../../../broker/security/authenticator.ts';
import { parseRole } from '../../../broker/security/core/acl-index.ts';
import type { ClientRuntime } from '../../../client/connection/connection-pool.ts';
import { loadCroner } from '../../../client/schedule/cron.ts';
import { snapshotSizes } from '../../../controller/raft/timing.ts';
import { emptyImage, type MetadataImage, type TopicImage } from '../../../proto/metadata/image.ts';
import type { PartitionState } from '../../../proto/metadata/records.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { Network } from '../../../tools/testing/network.ts';
import type { MemoryRpcNetwork } from '../../../tools/testing/virtual/rpc/memory-rpc-network.ts';
import type {
  VirtualClock,
  VirtualClockOptions,
} from '../../../tools/testing/virtual/virtual-clock.ts';
import { clientRoundTripMs, connectHosts } from '../../../tools/testing/virtual/virtual-network.ts';
import { KafkaTestClient } from '../../support/kafka-client.ts';
import { MemoryBucket } from '../../support/runtime/memory-bucket.ts';
import type { World } from '../world.ts';
import { SimNode } from './sim-node.ts';
import type { ClusterSwarm } from './swarm.ts';
import { machineOf } from './variants/machines.ts';
import { resizeInternalTopic } from './variants/small-coordinators.ts';

// Virtual time would run on while a client imports it.
await loadCroner();

const operator = { name: 'operator', roles: [parseRole('admin') ?? []].flat() };
const tenant = { name: 'tenant', roles: [] };
/** A client that sends any token is the tenant. All other workloads have the admin role. */
const simAuthenticator: Authenticator = {
  authenticate: ({ headers }) => (headers['authorization'] === undefined ? operator : tenant),
  find: (name) => [operator, tenant].filter((identity) => identity.name === name),
};

export interface PlacedPartition {
  readonly topic: TopicImage;
  readonly state: PartitionState;
}

export class SimCluster {
  readonly world: World;
  readonly swarm: ClusterSwarm;
  readonly nodes: readonly SimNode[];
  /** Changes, slows, cuts and resets the links of nodes and of clients. */
  readonly network: Network;
  readonly rpc: MemoryRpcNetwork;
  /** The nodes use it only if the swarm has `tiering`. */
  readonly bucket: MemoryBucket;
  readonly #clientClocks = new Map<string, VirtualClock>();

  constructor(world: World, swarm: ClusterSwarm) {
    this.world = world;
    this.swarm = swarm;
    this.bucket = new MemoryBucket(world.time.clock);
    this.network = new Network(swarm.network, swarm.roles.length);
    this.rpc = connectHosts(world, swarm, this.network);
    const quorum = swarm.roles
      .flatMap((roles, index) =>
        roles.includes('controller') ? [`${index + 1}@host-${index + 1}:9093`] : [],
      )
      .join(',');
    const skews = world.random.fork('skew');
    for (const bound of Object.keys(swarm.bounds ?? {})) world.reach(`tight ${bound}`);
    this.nodes = swarm.roles.map((roles, index) => {
      const rate = swarm.hasSkew ? 0.99 + skews.below(21) / 1000 : 1;
      const wallSkewMs = swarm.hasSkew ? skews.below(60_000) - 30_000 : 0;
      return new SimNode(world, this.rpc, {
        id: index + 1,
        flushMs: swarm.flushMs,
        crashMode: swarm.crashMode,
        bucket: swarm.tiering && this.bucket,
        bounds: {
          logLimits: swarm.bounds ?? {},
          tieringLimits: swarm.tiering,
          snapshots: swarm.snapshots ?? snapshotSizes,
          metadataHistoryBytes: swarm.metadataHistoryBytes,
          maxProducerEpoch: swarm.transactions?.maxProducerEpoch,
          hangingCheckMs: swarm.transactions?.hangingCheckMs,
          resizeInternalTopic: (topic) => resizeInternalTopic(topic, swarm.coordinators),
          fetchSessionBytes: swarm.fetchSessionBytes,
          groupBusyBytes: swarm.groupBusyBytes,
          partitionsAtOnce: swarm.partitionsAtOnce,
          initialFeatureLevel: swarm.initialFeatureLevel,
          authenticator: swarm.usesAcls ? simAuthenticator : undefined,
        },
        clockRate: rate,
        wallSkewMs,
        settings: new Map([
          ['roles', roles],
          ['quorum', quorum],
          ...(swarm.racks === undefined || swarm.machines !== undefined
            ? []
            : [['rack', `rack-${(index % swarm.racks) + 1}`] as const]),
          ['machine', machineOf(swarm, index + 1) ?? ''],
          ['session-ms', String(swarm.sessionMs)],
          ['heartbeat-ms', String(swarm.heartbeatMs)],
          ['election-ms', String(swarm.electionMs)],
          ...(swarm.compacted === undefined
            ? []
            : [['cleaner-check-ms', String(swarm.compacted.checkMs)] as const]),
          ...degradationSettings(swarm),
          ...(swarm.repairAfterMs === undefined
            ? []
            : [['auto-repair-after-ms', String(swarm.repairAfterMs)] as const]),
          ...Object.entries(swarm.settings ?? {}),
        ]),
      });
    });
  }

  get brokers(): readonly SimNode[] {
    return this.nodes.filter((node) => node.isBroker);
  }

  /** Bootstrap addresses for clients. */
  get addresses(): readonly string[] {
    return this.brokers.map((node) => `${node.host}:9092`);
  }

  get activeController(): SimNode | undefined {
    return this.nodes.find(
      ({ state, running }) => state === 'up' && running?.controller?.quorum.isActive === true,
    );
  }

  node(id: number): SimNode | undefined {
    return this.nodes[id - 1];
  }

  /** Creates the clock, randomness and network of a new client host. */
  clientRuntime(
    name: string,
    skew?: VirtualClockOptions,
  ): ClientRuntime & { readonly clock: VirtualClock } {
    const random: NodeRuntime['random'] = this.world.random.fork(name);
    const clock = this.world.time.clockFor(name, {
      ...skew,
      preempt: this.world.preemptionOf(name),
    });
    this.#clientClocks.set(name, clock);
    const measuredRoundTripMs = (address?: string) => clientRoundTripMs(this.network, address);
    return { clock, random, measuredRoundTripMs, connector: this.rpc.host(name, clock).connector };
  }

  /** Opens a raw Kafka connection to a broker. */
  connectKafka(nodeId: number): Promise<KafkaTestClient> {
    const host = this.rpc.host('kafka-client', this.world.time.clock);
    return KafkaTestClient.dial(host, `host-${nodeId}:9092`);
  }

  get clientHosts(): readonly string[] {
    return [...this.#clientClocks.keys()];
  }

  /** Kills a client process. Its host closes the connections. */
  crashClient(name: string): void {
    this.#clientClocks.get(name)?.stop();
    this.#clientClocks.delete(name);
    this.rpc.crash(name, true);
  }

  /** The newest image that any node has applied. */
  get image(): MetadataImage {
    let newest = emptyImage;
    for (const { running } of this.nodes) {
      for (const image of [running?.controller?.image, running?.broker?.image])
        if (image !== undefined && image.revision > newest.revision) newest = image;
    }
    return newest;
  }

  partitions(): readonly PlacedPartition[] {
    const placed: PlacedPartition[] = [];
    this.image.topics.forEach((topic) => {
      topic.partitions.forEach((state) => placed.push({ topic, state }));
    });
    return placed;
  }

  /** The replica of a partition on a node, while its process runs. */
  replica(node: number, topicId: string, partition: number): PartitionDriver | undefined {
    for (const driver of this.node(node)?.running?.broker?.replicas() ?? [])
      if (driver.topicId === topicId && driver.partition === partition) return driver;
    return undefined;
  }

  /**
   * Whether a partition needs an operator because no replica is known to be complete: the ISR and
   * ELR are empty, or there are enough suspects to have held the only copies of a `semi-sync`
   * record. In over-budget runs one suspect is enough.
   */
  hasHalted(state: PartitionState): boolean {
    if (state.leader !== undefined) return false;
    const { isr, elr, semiSyncMembers, semiSyncReplicas } = state;
    // A replica whose damaged batches no other can supply reports as suspect by itself.
    const { topicId = '' } =
      this.partitions().find((placed) => placed.state === state)?.topic ?? {};
    const isSuspect = (node: NodeId): boolean =>
      state.suspects.includes(node) ||
      this.replica(node, topicId, state.partition)?.log.integrity.isDamaged === true;
    const lost = semiSyncMembers.filter(isSuspect).length;
    const maxLost = this.swarm.isOverBudget ? 0 : Math.max(1, semiSyncReplicas) - 1;
    return [...isr, ...elr].every(isSuspect) || lost > maxLost;
  }

  /**
   * Whether all nodes run and all partitions are healthy. Every broker's current process must be
   * registered, or the metadata might not reflect a replaced disk yet.
   */
  get isFullyReplicated(): boolean {
    const partitions = this.partitions();
    return (
      partitions.length > 0 &&
      this.nodes.every((node) => node.running !== undefined) &&
      this.brokers.every((node) => this.#isRegistered(node)) &&
      partitions.every(({ state }) => isHealthy(state))
    );
  }

  #isRegistered({ id, running }: SimNode): boolean {
    const epoch = running?.broker?.brokerEpoch;
    return epoch !== undefined && this.image.brokers.get(id)?.brokerEpoch === epoch;
  }
}

function degradationSettings({ slowFlushMs }: ClusterSwarm): [string, string][] {
  if (slowFlushMs === undefined) return [];
  return [
    ['slow-flush-ms', String(slowFlushMs)],
    ['degrade-after-ms', '500'],
    ['probation-ms', '300'],
  ];
}

/** Whether a partition has a leader and a full ISR, with no suspects and no reassignment. */
export function isHealthy(state: PartitionState): boolean {
  return (
    state.leader !== undefined &&
    state.isr.length === state.replicas.length &&
    state.suspects.length === 0 &&
    state.adding.length === 0 &&
    state.removing.length === 0 &&
    state.semiSyncMembers.every((member) => state.isr.includes(member))
  );
}
