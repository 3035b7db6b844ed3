import type { Client, ClientOptions } from '../../../client/client.ts';
import { openClient } from '../../../client/client.ts';
import type { ClientMachine } from '../../../client/connection/broker-channels.ts';
import type { JournalEvent } from '../../../proto/generated/highwater/v1/admin.ts';
import type { OffsetCommit } from '../../../proto/generated/highwater/v1/group.ts';
import type { MetadataUpdate } from '../../../proto/generated/highwater/v1/metadata.ts';
import type { ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import { type NodeId, nodeId, partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { brokerEpoch, partitionEpoch, revision } from '../../../proto/model/offset.ts';
import { MemoryRpcNetwork } from '../../support/rpc/memory-rpc-network.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import type { VirtualClock } from '../../support/runtime/virtual-clock.ts';
import { VirtualTime } from '../../support/runtime/virtual-time.ts';
import { FakeBroker } from './fake-broker.ts';
import { FakePartition } from './fake-partition.ts';

/** A topic of the stand-in. */
export interface FakeTopic {
  readonly topicId: ReturnType<typeof topicId>;
  readonly name: string;
  readonly partitions: FakePartition[];
  readonly config: Map<string, string>;
}

/**
 * Brokers that keep their promises, over in-memory calls on virtual time: a peer for the client to be
 * tested against. All replicas of a partition share one log, so that failover is a matter of one line.
 */
export class FakeCluster {
  readonly time = new VirtualTime();
  /** Of one packet from a host to another. */
  latencyMs = 0.1;
  readonly network = new MemoryRpcNetwork({ latencyMs: () => this.latencyMs });
  readonly random = new SeededRandom(1);
  readonly brokers = new Map<NodeId, FakeBroker>();
  readonly topics = new Map<string, FakeTopic>();
  readonly fenced = new Set<NodeId>();
  /** Brokers that are drained or removed. */
  readonly leaving = new Set<NodeId>();
  /** Where each broker listens. */
  readonly #hosts = new Map<NodeId, string>();
  /** What groups have committed, by `topicId/partition`. */
  readonly committed = new Map<string, OffsetCommit>();
  /** Each offset that was committed, in order. */
  readonly commits: number[] = [];
  /** The generation that each member knew when it joined, in order. */
  readonly knownGenerations: number[] = [];
  /** How many partitions members said that they hold, in order. */
  readonly toldHeld: number[] = [];
  /** Leaves the member that joined last this many partitions of each topic, given in these generations or the first. */
  leave: (partitions: number, ...given: readonly number[]) => void = () => undefined;
  /** Ends the stream of the member that joined last with this. */
  dismiss: (error: HighwaterError) => void = () => undefined;
  /** The names of the groups that each broker tells of. */
  readonly listed = new Map<number, readonly string[]>();
  /** Of each request to create a topic, in order. */
  readonly requestIds: string[] = [];
  /** What its clients have warned of, each behind its code. */
  readonly warnings: string[] = [];
  /** What the active controller has recorded. */
  events: readonly JournalEvent[] = [];
  /** The broker that coordinates every group. */
  coordinator = 1;
  /** Who joins is refused with this. */
  joinRefusal: ErrorCode | undefined;
  /** Commits are refused for the time being while this is false. */
  takesCommits = true;
  /** With this. */
  commitRefusal: ErrorCode = 'COORDINATOR_LOADING';
  commitsAsked = 0;
  readonly clientClock: VirtualClock;
  clusterId = '11111111-1111-4111-8111-111111111111';
  revision = 1;
  /** While this is false no change is made, and nobody knows whether the metadata is the latest. */
  hasController = true;
  /** Brokers of an earlier version say only who holds a partition or is to hold it. */
  tellsMoves = true;
  /** Moves of replicas go on and never end while this is false. */
  endsMoves = true;
  /** What a removal has to move waits for its turn while this is false. */
  takesRemovals = true;
  /** InitProducer is refused with this. */
  givesProducerIds = true;
  nextProducer = 1;
  /** The epoch that ids are given with. */
  firstProducerEpoch = 0;
  #machines = 0;
  #topicsMade = 0;
  readonly #clients: Client[] = [];

  constructor(brokers = 3) {
    this.clientClock = this.time.clockFor('client', { originMs: 5_000 });
    for (let id = 1; id <= brokers; id++) this.start(id);
  }

  /** Starts a broker, or starts it again after a crash, perhaps elsewhere. */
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
    const uuid = `00000000-0000-4000-8000-${String(++this.#topicsMade).padStart(12, '0')}`;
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

  /** Gives a topic more partitions, up to so many. */
  grow({ partitions }: FakeTopic, count: number): void {
    while (partitions.length < count) {
      const partition = new FakePartition();
      partition.leader = nodeId((partitions.length % this.brokers.size) + 1);
      partitions.push(partition);
    }
    this.changed();
  }

  /** Tells every broker that the metadata has changed. */
  changed(): void {
    this.revision++;
    for (const broker of this.brokers.values()) broker.tell();
  }

  /** Another leader, told to all; `lose` drops that many of the last batches. */
  elect(topic: FakeTopic, partition: number, leader: number | undefined, lose = 0): void {
    const found = topic.partitions[partition];
    found?.elect(leader === undefined ? undefined : nodeId(leader), lose);
    this.changed();
  }

  fence(id: number): void {
    this.fenced.add(nodeId(id));
    this.changed();
  }

  /** Moves what a broker leads to another, if there is one; returns how much there was. */
  drain(id: NodeId): number {
    this.leaving.add(id);
    const other = [...this.brokers.keys()].find((one) => one !== id && !this.fenced.has(one));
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

  /** Moves what a broker holds to others that can take it; returns how much there was. */
  remove(id: NodeId): number {
    this.leaving.add(id);
    this.changed();
    let count = 0;
    for (const { name, partitions } of this.topics.values())
      for (const [number, { replicas = [...this.brokers.keys()] }] of partitions.entries()) {
        if (!replicas.includes(id)) continue;
        count++;
        const other = [...this.brokers.keys()].find(
          (one) => !replicas.includes(one) && !this.fenced.has(one),
        );
        if (other === undefined || !this.takesRemovals) continue;
        const target = replicas.map((one) => (one === id ? other : one));
        this.reassign(name, number, target);
      }
    return count;
  }

  /** Moves a partition, at once if moves end. */
  reassign(name: string, partition: number, replicas: readonly NodeId[]): void {
    const found = this.topics.get(name)?.partitions[partition];
    if (found === undefined) return;
    found.target = this.endsMoves ? undefined : replicas;
    if (this.endsMoves) found.replicas = replicas;
    this.changed();
  }

  /** Nothing passes between the client and a broker, and nobody is told. */
  hang(id: number): void {
    this.network.hold('client', `b${id}`);
    this.network.hold(`b${id}`, 'client');
  }

  /** What waited comes through, and the broker answers again. */
  goOn(id: number): void {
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
            adding: this.tellsMoves ? target.filter((id) => !held.includes(id)) : [],
            removing: this.tellsMoves ? removing : [],
          };
        }),
      })),
      deletedTopics: [],
      removedBrokers: [],
      stale: false,
      tellsMoves: this.tellsMoves,
    };
  }

  /** Where the brokers listen for clients. */
  get addresses(): string[] {
    return [...this.brokers.keys()].map((id) => `b${id}:9092`);
  }

  /** A machine in the network of this cluster, on its clock. */
  clientMachine(): ClientMachine {
    return {
      clock: this.clientClock,
      random: this.random.fork(`client ${this.#machines++}`),
      connector: this.network.host('client', this.clientClock).connector,
      warn: (text, { code }) => this.warnings.push(`${code}: ${text}`),
    };
  }

  /** A client of this cluster, on its clock. */
  async connect(options: Partial<ClientOptions> = {}): Promise<Client> {
    const machine = this.clientMachine();
    const client = await this.run(openClient(machine, { brokers: this.addresses, ...options }));
    this.#clients.push(client);
    return client;
  }

  /** Lets time pass until the promise settles. */
  run<Value>(promise: Promise<Value>, maxMs = 300_000): Promise<Value> {
    return this.time.complete(promise, maxMs);
  }

  /** Closes all clients; a test that ends cleanly leaves nothing behind. */
  async close(): Promise<void> {
    await this.run(Promise.all(this.#clients.map((client) => client.close())));
  }
}
