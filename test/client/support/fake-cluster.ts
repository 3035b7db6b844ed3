import { groupPage } from '../../../broker/api/group/group-api.ts';
import { type Client, type ClientOptions, openClient } from '../../../client/client.ts';
import type { ClientRuntime } from '../../../client/connection/connection-pool.ts';
import { adminService, type JournalEvent } from '../../../proto/generated/highwater/v1/admin.ts';
import { type FetchResponse, fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { groupService, type OffsetCommit } from '../../../proto/generated/highwater/v1/group.ts';
import {
  type MetadataUpdate,
  metadataService,
} from '../../../proto/generated/highwater/v1/metadata.ts';
import {
  type PartitionOutcome,
  type ProduceRequest,
  type ProduceResponse,
  produceService,
} from '../../../proto/generated/highwater/v1/produce.ts';
import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import {
  type NodeId,
  nodeId,
  partitionNumber,
  producerId,
  topicId,
} from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import {
  brokerEpoch,
  type Offset,
  partitionEpoch,
  producerEpoch,
  revision,
} from '../../../proto/model/offset.ts';
import { checkProducedBatch, checkTimestamps } from '../../../proto/records/produce-check.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { RpcServer, RpcStream } from '../../../proto/runtime/rpc.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import {
  type MemoryRpcHost,
  MemoryRpcNetwork,
} from '../../../tools/testing/virtual/rpc/memory-rpc-network.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import type { VirtualClock } from '../../../tools/testing/virtual/virtual-clock.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';
import { FakeFetchStream, failureOf } from './fake-fetch-stream.ts';
import { FakePartition } from './fake-partition.ts';

export interface FakeTopic {
  readonly topicId: ReturnType<typeof topicId>;
  readonly name: string;
  readonly partitions: FakePartition[];
  readonly config: Map<string, string>;
}

/**
 * A scriptable cluster for client tests, on an in-memory network with virtual time. All replicas of
 * a partition share one log, so a failover is one call. Tests inject faults through the public
 * fields.
 */
export class FakeCluster {
  readonly time = new VirtualTime();
  /** One-way network latency. */
  latencyMs = 0.1;
  /** What the clients' pings report. */
  measuredRoundTripMs = 0;
  readonly network = new MemoryRpcNetwork({ latencyMs: () => this.latencyMs });
  readonly random = new SeededRandom(1);
  readonly brokers = new Map<NodeId, FakeBroker>();
  readonly topics = new Map<string, FakeTopic>();
  readonly fenced = new Set<NodeId>();
  /** Brokers that are drained or removed. */
  readonly leaving = new Set<NodeId>();
  /** Where each broker listens. */
  readonly #hosts = new Map<NodeId, string>();
  /** Committed offsets of all groups, by `topicId/partition`. */
  readonly committed = new Map<string, OffsetCommit>();
  /** Each offset that was committed, in order. */
  readonly commits: number[] = [];
  /** The generation that each member knew when it joined, in order. */
  readonly knownGenerations: number[] = [];
  /** The partition count of each ownership report from a member, in order. */
  readonly reportedOwned: number[] = [];
  /**
   * Assigns the newest member the first `partitions` of each topic. `assignedGenerations` lists the generation in
   * which each was assigned (default 1).
   */
  assignPartitions: (partitions: number, ...assignedGenerations: readonly number[]) => void = () =>
    undefined;
  /** Fails the newest member's stream. */
  failMemberStream: (error: HighwaterError) => void = () => undefined;
  /** The groups that each broker returns from ListGroups. */
  readonly listed = new Map<number, readonly string[]>();
  /** The request ID of each CreateTopic request, in order. */
  readonly requestIds: string[] = [];
  /** Client warnings, as `code: text`. */
  readonly warnings: string[] = [];
  /** The controller's event journal. */
  events: readonly JournalEvent[] = [];
  /** The broker that coordinates every group. */
  coordinator = 1;
  /** While set, joins fail with this code. */
  joinError: ErrorCode | undefined;
  /** While false, commits fail with `commitError`. */
  acceptsCommits = true;
  commitError: ErrorCode = 'COORDINATOR_LOADING';
  commitRequests = 0;
  readonly clientClock: VirtualClock;
  clusterId = '11111111-1111-4111-8111-111111111111';
  revision = 1;
  /** While false, requests that need the controller fail with CONTROLLER_NOT_AVAILABLE. */
  hasController = true;
  /** While set, brokers refuse to look up offsets, as they do without room for a connection. */
  isFull = false;
  /** While false, reassignments never complete. */
  completesReassignments = true;
  /** While false, removing a broker starts no reassignments. */
  startsRemovals = true;
  /** While false, InitProducer fails with UNSUPPORTED_VERSION. */
  supportsProducerIds = true;
  nextProducer = 1;
  /** The epoch returned with new producer IDs. */
  firstProducerEpoch = 0;
  #runtimeCount = 0;
  #topicCount = 0;
  readonly #clients: Client[] = [];

  constructor(brokers = 3) {
    this.clientClock = this.time.clockFor('client', { originMs: 5_000 });
    for (let id = 1; id <= brokers; id++) this.start(id);
  }

  /** Starts or restarts a broker, optionally under another host name. */
  start(id: number, name = `b${id}`): void {
    this.#hosts.set(nodeId(id), name);
    const clock = this.time.clockFor(`broker ${id}`);
    const host = this.network.host(name, clock);
    this.brokers.set(nodeId(id), new FakeBroker(this, nodeId(id), { clock, host }));
  }

  broker(id: number): FakeBroker {
    const found = this.brokers.get(nodeId(id));
    if (found === undefined) throw new Error(`there is no broker ${id}`);
    return found;
  }

  createTopic(name: string, partitions = 1, config: Record<string, string> = {}): FakeTopic {
    const uuid = `00000000-0000-4000-8000-${String(++this.#topicCount).padStart(12, '0')}`;
    const topic: FakeTopic = {
      topicId: topicId(uuid),
      name,
      partitions: [],
      config: new Map(Object.entries(config)),
    };
    this.topics.set(name, topic);
    this.grow(topic, partitions);
    return topic;
  }

  /** Adds partitions until the topic has `count`. */
  grow({ partitions }: FakeTopic, count: number): void {
    while (partitions.length < count) {
      const partition = new FakePartition();
      partition.leader = nodeId((partitions.length % this.brokers.size) + 1);
      partitions.push(partition);
    }
    this.changed();
  }

  /** Publishes a new metadata revision through every broker. */
  changed(): void {
    this.revision++;
    for (const broker of this.brokers.values()) broker.pushMetadata();
  }

  /** Elects a leader and publishes the change. `lose` truncates that many batches. */
  elect(topic: FakeTopic, partition: number, leader: number | undefined, lose = 0): void {
    const found = topic.partitions[partition];
    found?.elect(leader === undefined ? undefined : nodeId(leader), lose);
    this.changed();
  }

  fence(id: number): void {
    this.fenced.add(nodeId(id));
    this.changed();
  }

  /** Transfers a broker's leaderships, if another broker is live. Returns how many it had. */
  drain(id: NodeId): number {
    this.leaving.add(id);
    const other = this.brokers.keys().find((node) => node !== id && !this.fenced.has(node));
    const led = [...this.topics.values()]
      .flatMap((topic) => topic.partitions)
      .filter(({ leader }) => leader === id);
    if (other !== undefined) for (const partition of led) partition.elect(other);
    this.changed();
    return led.length;
  }

  /** Ends a drain or a removal. */
  undoDrain(id: number): void {
    this.leaving.delete(nodeId(id));
    this.changed();
  }

  /** Reassigns a broker's replicas where possible. Returns how many it had. */
  remove(id: NodeId): number {
    this.leaving.add(id);
    this.changed();
    let count = 0;
    for (const { name, partitions } of this.topics.values())
      for (const [number, { replicas = [...this.brokers.keys()] }] of partitions.entries()) {
        if (!replicas.includes(id)) continue;
        count++;
        const other = this.brokers
          .keys()
          .find((node) => !replicas.includes(node) && !this.fenced.has(node));
        if (other === undefined || !this.startsRemovals) continue;
        const target = replicas.map((node) => (node === id ? other : node));
        this.reassign(name, number, target);
      }
    return count;
  }

  /** Starts a reassignment, which completes at once unless `completesReassignments` is false. */
  reassign(name: string, partition: number, replicas: readonly NodeId[]): void {
    const found = this.topics.get(name)?.partitions[partition];
    if (found === undefined) return;
    found.target = this.completesReassignments ? undefined : replicas;
    if (this.completesReassignments) found.replicas = replicas;
    this.changed();
  }

  /** Silently holds all traffic between the client and a broker. */
  hang(id: number): void {
    this.network.hold('client', `b${id}`);
    this.network.hold(`b${id}`, 'client');
  }

  /** Undoes `hang` and delivers the held traffic. */
  unhang(id: number): void {
    this.network.release('client', `b${id}`);
    this.network.release(`b${id}`, 'client');
  }

  metadata(isSnapshot: boolean): MetadataUpdate {
    return {
      revision: revision(this.revision),
      clusterId: this.clusterId,
      isSnapshot,
      isContinued: false,
      brokers: Array.from(this.brokers.keys(), (id) => ({
        nodeId: id,
        host: this.#hosts.get(id) ?? '',
        port: 9092,
        rack: `rack-${id}`,
        fenced: this.fenced.has(id),
        draining: this.leaving.has(id),
        brokerEpoch: brokerEpoch(1),
      })),
      topics: Array.from(this.topics.values(), (topic) => ({
        topicId: topic.topicId,
        name: topic.name,
        internal: false,
        config: topic.config,
        partitions: topic.partitions.map((partition, index) => {
          const held = partition.replicas ?? [...this.brokers.keys()];
          const target = partition.target ?? held;
          const removing = held.filter((id) => !target.includes(id));
          return {
            partition: partitionNumber(index),
            leader: partition.leader,
            leaderEpoch: partition.epoch,
            partitionEpoch: partitionEpoch(1),
            replicas: [...target, ...removing],
            isr: held.filter((id) => !this.fenced.has(id)),
            elr: [],
            adding: target.filter((id) => !held.includes(id)),
            removing,
          };
        }),
      })),
      deletedTopics: [],
      removedBrokers: [],
      stale: false,
    };
  }

  /** Where the brokers listen for clients. */
  get addresses(): string[] {
    return [...this.brokers.keys()].map((id) => `b${id}:9092`);
  }

  /** A client runtime on this cluster's network and clock. */
  clientRuntime(): ClientRuntime {
    return {
      clock: this.clientClock,
      random: this.random.fork(`client ${this.#runtimeCount++}`),
      connector: this.network.host('client', this.clientClock).connector,
      measuredRoundTripMs: () => this.measuredRoundTripMs,
      warn: (text, { code }) => this.warnings.push(`${code}: ${text}`),
    };
  }

  /** Connects a client, which `close` will close. */
  async connect(options: Partial<ClientOptions> = {}): Promise<Client> {
    const runtime = this.clientRuntime();
    const client = await this.run(openClient(runtime, { brokers: this.addresses, ...options }));
    this.#clients.push(client);
    return client;
  }

  /** Advances virtual time until the promise settles. */
  run<Value>(promise: Promise<Value>, maxMs = 300_000): Promise<Value> {
    return this.time.complete(promise, maxMs);
  }

  async close(): Promise<void> {
    await this.run(Promise.all(this.#clients.map((client) => client.close())));
  }
}

/** Serves the public gRPC services from the cluster's shared state. */
class FakeBroker {
  readonly id: NodeId;
  readonly clock: Clock;
  /** Produce requests received. */
  requests = 0;
  /** ListOffsets requests received. */
  offsetCalls = 0;
  /** Partitions currently being fetched from this broker. */
  activeFetches = 0;
  /** While set, every partition lookup fails with this code. */
  partitionError: ErrorCode | undefined;
  /** While set, WatchMetadata and CreateTopic fail with this code. */
  denial: 'UNAUTHENTICATED' | 'PERMISSION_DENIED' | undefined;
  /** While false, GetMetadata hangs, and so do health probes. */
  respondsToProbes = true;
  readonly #cluster: FakeCluster;
  readonly #server: RpcServer;
  readonly #watching = new Set<RpcStream<MetadataUpdate>>();
  readonly #fetching = new Set<RpcStream<FetchResponse>>();

  constructor(
    cluster: FakeCluster,
    id: NodeId,
    machine: { readonly clock: Clock; readonly host: MemoryRpcHost },
  ) {
    this.#cluster = cluster;
    this.id = id;
    this.clock = machine.clock;
    this.#server = machine.host.createServer();
    this.#registerMetadata();
    registerQuorumService(this.#server, cluster);
    this.#registerProduce();
    this.#registerFetch();
    registerGroupService(this.#server, cluster, id);
    registerEventService(this.#server, cluster);
    void this.#server.listen(`b${id}`, 9092);
  }

  /** Pushes the current metadata to every watcher. */
  pushMetadata(): void {
    for (const stream of this.#watching) stream.send(this.#cluster.metadata(true));
  }

  /** Pushes metadata marked as stale, as after losing contact with the controllers. */
  pushStaleMetadata(): void {
    for (const stream of this.#watching)
      stream.send({ ...this.#cluster.metadata(true), stale: true });
  }

  /** Ends every fetch stream with this error. */
  endFetches(error: HighwaterError): void {
    for (const stream of this.#fetching) stream.cancel(error);
    this.#fetching.clear();
  }

  get watcherCount(): number {
    return this.#watching.size;
  }

  find(name: { topicId: string; topic: string; partition: number }): {
    topic: FakeTopic;
    partition: FakePartition;
  } {
    if (this.partitionError !== undefined)
      throw new HighwaterError(this.partitionError, 'not here');
    const topic = this.#cluster.topics
      .values()
      .find((entry) => entry.topicId === name.topicId || entry.name === name.topic);
    if (topic === undefined) throw new HighwaterError('UNKNOWN_TOPIC', 'no such topic');
    const partition = topic.partitions[name.partition];
    if (partition === undefined) throw new HighwaterError('UNKNOWN_PARTITION', 'no such partition');
    return { topic, partition };
  }

  #registerMetadata(): void {
    const cluster = this.#cluster;
    this.#server.unary(metadataService.getMetadata, async ({ linearizable }) => {
      if (!this.respondsToProbes) await new Promise<never>(() => undefined);
      if (linearizable && !cluster.hasController)
        throw new HighwaterError('CONTROLLER_NOT_AVAILABLE', 'no active controller responded');
      return cluster.metadata(true);
    });
    this.#server.stream(metadataService.watchMetadata, (stream) => ({
      onMessage: () => {
        if (this.denial !== undefined)
          return stream.cancel(new HighwaterError(this.denial, 'not you'));
        this.#watching.add(stream);
        stream.send(cluster.metadata(true));
      },
      onClose: () => {
        this.#watching.delete(stream);
        stream.end();
      },
    }));
    this.#server.unary(adminService.createTopic, async (request) => {
      if (this.denial !== undefined) throw new HighwaterError(this.denial, 'not you');
      cluster.requestIds.push(request.requestId);
      const topic = cluster.createTopic(request.name, request.partitions);
      return { topicId: topic.topicId, revision: revision(cluster.revision) };
    });
    this.#server.unary(adminService.describeTopic, async ({ name }) => {
      const { topic } = this.find({ topicId: '', topic: name, partition: 0 });
      const described = cluster
        .metadata(true)
        .topics.find(({ topicId }) => topicId === topic.topicId);
      const rest = { elr: [], semiSyncMembers: [], progress: [], waitingFor: '' };
      const partitions = (described?.partitions ?? []).map((entry) => ({ ...entry, ...rest }));
      return { topicId: topic.topicId, name, partitions, settings: [] };
    });
    this.#server.unary(adminService.deleteRecords, async ({ topic, partition, beforeOffset }) => {
      const found = this.find({ topicId: '', topic, partition });
      found.partition.start = beforeOffset;
      return { logStartOffset: beforeOffset };
    });
    this.#server.unary(adminService.reassignPartition, async (request) => {
      const { partition } = this.find({ topicId: '', ...request });
      const expected = request.expectedReplicas.join();
      const found = partition.target ?? partition.replicas ?? [...cluster.brokers.keys()];
      if (expected !== '' && expected !== found.join()) {
        const message = `${request.topic}/${request.partition} was reassigned concurrently`;
        throw new HighwaterError('INVALID_REASSIGNMENT', message);
      }
      if (request.replicas.some((id) => cluster.fenced.has(id)))
        throw new HighwaterError('INVALID_REASSIGNMENT', 'a broker is fenced');
      if (partition.replicas?.join() === request.replicas.join())
        throw new HighwaterError('INVALID_REASSIGNMENT', 'replicas are there already');
      cluster.reassign(request.topic, request.partition, request.replicas);
      return { revision: revision(cluster.revision) };
    });
    this.#server.unary(adminService.drainBroker, async (request) => ({
      leadersLeft: cluster.drain(request.nodeId),
      revision: revision(cluster.revision),
    }));
    this.#server.unary(adminService.removeBroker, async (request) => ({
      replicasLeft: cluster.remove(request.nodeId),
      revision: revision(cluster.revision),
    }));
  }

  #registerProduce(): void {
    const cluster = this.#cluster;
    this.#server.unary(produceService.initProducer, async () => {
      if (!cluster.supportsProducerIds)
        throw new HighwaterError('UNSUPPORTED_VERSION', 'no producer ids here');
      if (!cluster.hasController)
        throw new HighwaterError('CONTROLLER_NOT_AVAILABLE', 'no active controller responded');
      return {
        producerId: producerId(cluster.nextProducer++),
        producerEpoch: producerEpoch(cluster.firstProducerEpoch),
      };
    });
    this.#server.unary(produceService.awaitStored, async (request) => {
      const { partition } = this.find(request);
      if (partition.leader !== this.id) throw new HighwaterError('NOT_LEADER', 'not here');
      if (!partition.holds(request.endOffset, request.leaderEpoch))
        throw new HighwaterError('LEADERSHIP_LOST', 'another epoch');
      const wanted = request.replicas > 0 ? request.replicas : request.acks === 'all' ? 3 : 2;
      const isReached = (): boolean => partition.replicasStored >= wanted;
      if (!isReached()) await sleep(this.clock, request.timeoutMs);
      const storedBy = [1, 2, 3].slice(0, partition.replicasStored).map(nodeId);
      return { reached: isReached(), storedBy, isrSize: 3 };
    });
    this.#server.stream(produceService.produceStream, (stream) => ({
      onMessage: (request) => this.#produce(request, stream),
      onClose: () => stream.end(),
    }));
  }

  #produce(request: ProduceRequest, stream: RpcStream<ProduceResponse>): void {
    this.requests++;
    const { requestId, acks } = request;
    const outcomes: PartitionOutcome[] = [];
    let missing = request.partitions.length;
    let at = 0;
    request.partitions.forEach((write, index) => {
      const bytes = Buffer.from(request.batches[0] ?? []).subarray(at, at + write.batchBytes);
      at += write.batchBytes;
      const { topicId, partition: number } = write;
      const respond = (outcome: PartitionOutcome['outcome']): void => {
        outcomes[index] = { topicId, partition: number, outcome };
        if (--missing > 0) return;
        const isFailed = outcomes.some((entry) => entry.outcome?.kind === 'failure');
        if (acks !== 'none' || isFailed) stream.send({ requestId, partitions: outcomes });
      };
      try {
        const { topic, partition } = this.find(write);
        const injected = partition.produceErrors.shift();
        if (injected !== undefined) throw new HighwaterError(injected, injected);
        if (partition.leader !== this.id) throw new HighwaterError('NOT_LEADER', 'not here');
        const maxBatchBytes = Number(topic.config.get('max.message.bytes') ?? limits.maxBatchBytes);

        const checked = checkProducedBatch(bytes, maxBatchBytes);
        if (checked.kind === 'error') throw new HighwaterError(checked.code, checked.reason);
        const tooFarAhead = checkTimestamps(
          { ...checked, minTimestamp: Infinity },
          {},
          this.clock.wall(),
        );
        if (tooFarAhead) throw new HighwaterError(tooFarAhead.code, tooFarAhead.reason);
        const { base, last, isDuplicate } = partition.append(bytes, write.expectedOffset);
        const epoch = partition.epoch;
        const acknowledge = (): void =>
          respond({
            kind: 'receipt',
            value: {
              baseOffset: base,
              lastOffset: last,
              leaderEpoch: epoch,
              storedBy: [this.id],
              isrSize: 3,
              degraded: partition.isFallback,
              duplicate: isDuplicate,
            },
          });
        if (!partition.isAckHeld) return acknowledge();
        const timeout = this.clock.after(request.timeoutMs, () => {
          partition.heldAcks.splice(partition.heldAcks.indexOf(held), 1);
          respond({ kind: 'failure', value: failureOf(new HighwaterError('ACK_TIMEOUT', 'late')) });
        });
        const held = (): void => {
          timeout.cancel();
          acknowledge();
        };
        partition.heldAcks.push(held);
      } catch (caught) {
        respond({ kind: 'failure', value: failureOf(caught) });
      }
    });
  }

  #registerFetch(): void {
    this.#server.stream(fetchService.fetchStream, (stream) => {
      this.#fetching.add(stream);
      return new FakeFetchStream(this, stream).handlers;
    });
    this.#server.unary(fetchService.listOffsets, async (request) => {
      this.offsetCalls++;
      if (this.#cluster.isFull) throw new HighwaterError('OVERLOADED', 'too many connections');
      const partitions = request.partitions.map((query) => {
        const { topicId, partition: number } = query;
        try {
          const { partition } = this.find(query);
          if (partition.leader !== this.id) throw new HighwaterError('NOT_LEADER', 'not here');
          const at =
            query.at?.kind === 'earliest' ? partition.start : this.#findOffset(partition, query.at);
          if (at === undefined) return { topicId, partition: number };
          const position = { offset: at, leaderEpoch: partition.epochBefore(at) };
          return { topicId, partition: number, position };
        } catch (caught) {
          return { topicId, partition: number, failure: failureOf(caught) };
        }
      });
      return { partitions };
    });
  }

  #findOffset(
    partition: FakePartition,
    at: { readonly kind: string; readonly value: unknown } | undefined,
  ): Offset | undefined {
    if (at?.kind !== 'timestamp') return partition.watermark ?? partition.end;
    return partition.batches.find(({ header }) => header.maxTimestamp >= Number(at.value))?.header
      .baseOffset;
  }
}

/** A group coordinator that assigns all partitions to each joining member and never expires it. */
function registerGroupService(server: RpcServer, cluster: FakeCluster, id: number): void {
  server.unary(groupService.findCoordinator, async () => ({
    nodeId: nodeId(cluster.coordinator),
    host: `b${cluster.coordinator}`,
    port: 9092,
  }));
  server.unary(groupService.listGroups, async (request) => {
    const names = cluster.listed.get(id) ?? [];
    const groups = names.map((group) => ({ group, state: 'empty', type: 'consumer', members: 0 }));
    return { ...groupPage(groups, request), omittedPartitions: [] };
  });
  // The coordinator hosts no replica, so it reports no high watermarks.
  server.unary(groupService.describeGroup, async ({ group }) => ({
    ...groupService.describeGroup.response.decode(Buffer.alloc(0)),
    group,
    lags: Array.from(cluster.committed.values(), ({ topicId, partition, position }) => ({
      topicId,
      topic: '',
      partition,
      memberId: '',
      committedOffset: position?.offset,
    })),
  }));
  server.unary(groupService.deleteGroup, async ({ group }) => {
    if (cluster.committed.size === 0)
      throw new HighwaterError('UNKNOWN_GROUP', `no group ${group}`);
    cluster.committed.clear();
    return {};
  });
  server.stream(groupService.join, (stream) => ({
    onMessage: ({ message }) => {
      if (message?.kind === 'leave') stream.end();
      if (message?.kind === 'heartbeat') stream.send({ message: { kind: 'heartbeat', value: {} } });
      if (message?.kind === 'owned')
        cluster.reportedOwned.push(
          message.value.partitions.reduce((sum, { partitions }) => sum + partitions.length, 0),
        );
      if (message?.kind !== 'hello') return;
      if (cluster.joinError !== undefined)
        return stream.cancel(new HighwaterError(cluster.joinError, 'not now'));
      cluster.knownGenerations.push(message.value.generation);
      const assign = (
        generation: number,
        count: number,
        assignedGenerations: readonly number[] = [],
      ): void => {
        const partitions = Array.from(cluster.topics.values(), (topic) => {
          const assigned = topic.partitions.slice(0, count);
          return {
            topicId: topic.topicId,
            topic: topic.name,
            partitions: assigned.map((_, index) => partitionNumber(index)),
            assignedGenerations: assigned.map((_, index) => assignedGenerations[index] ?? 1),
          };
        });
        stream.send({ message: { kind: 'assignment', value: { generation, partitions } } });
      };
      cluster.assignPartitions = (count, ...assignedGenerations) =>
        assign(2, count, assignedGenerations);
      cluster.failMemberStream = (error) => stream.cancel(error);
      assign(1, Number.POSITIVE_INFINITY);
    },
    onClose: () => stream.end(),
  }));
  server.unary(groupService.commitOffsets, async ({ offsets }) => {
    cluster.commitRequests++;
    if (!cluster.acceptsCommits) throw new HighwaterError(cluster.commitError, 'not yet');
    for (const entry of offsets) {
      cluster.committed.set(`${entry.topicId}/${entry.partition}`, entry);
      cluster.commits.push(Number(entry.position?.offset));
    }
    return { results: offsets.map(({ topicId, partition }) => ({ topicId, partition })) };
  });
  server.unary(groupService.fetchOffsets, async ({ partitions }) => ({
    offsets:
      partitions.length === 0
        ? [...cluster.committed.values()]
        : partitions.flatMap((entry) =>
            entry.partitions.flatMap(
              (partition) => cluster.committed.get(`${entry.topicId}/${partition}`) ?? [],
            ),
          ),
  }));
}

/** Serves the events recorded so far, without following new ones. */
function registerEventService(server: RpcServer, cluster: FakeCluster): void {
  server.stream(adminService.watchEvents, (stream) => ({
    onMessage: ({ fromSequence }) => {
      if (!cluster.hasController)
        return stream.cancel(
          new HighwaterError('CONTROLLER_NOT_AVAILABLE', 'no active controller responded'),
        );
      const events = cluster.events.filter(({ sequence }) => sequence >= fromSequence);
      stream.send({ events, caughtUp: true });
    },
    onClose: () => stream.end(),
  }));
}

/** Node 1 stays the active controller despite transfers, and voter changes never complete. */
function registerQuorumService(server: RpcServer, cluster: FakeCluster): void {
  server.unary(adminService.describeCluster, async () => ({
    ...adminService.describeCluster.response.decode(Buffer.alloc(0)),
    controller: nodeId(1),
    brokers: cluster.metadata(true).brokers.map((broker) => ({
      ...broker,
      address: '',
      state: broker.fenced ? 'fenced' : 'active',
      leaders: 0,
      replicas: 0,
    })),
    voters: Array.from(cluster.brokers.keys(), (id) => ({
      nodeId: id,
      address: '',
      storageId: '',
      isActive: id === 1,
      isLearner: false,
      hasLostStorage: false,
    })),
  }));
  server.unary(adminService.changeVoter, () => new Promise(() => undefined));
  server.unary(adminService.transferController, async (request) => ({
    nodeId: request.nodeId,
    revision: revision(cluster.revision),
  }));
}
