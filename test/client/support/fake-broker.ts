import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { type FetchResponse, fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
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
import { type NodeId, nodeId, producerId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';
import { type Offset, producerEpoch, revision } from '../../../proto/model/offset.ts';
import { checkProducedBatch } from '../../../proto/records/produce-check.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { RpcServer, RpcStream } from '../../../proto/runtime/rpc.ts';
import type { MemoryRpcHost } from '../../support/rpc/memory-rpc-network.ts';
import type { FakeCluster, FakeTopic } from './fake-cluster.ts';
import { coordinateGroups } from './fake-coordinator.ts';
import { tellEvents } from './fake-events.ts';
import { failureOf } from './fake-failure.ts';
import { FakeFetchStream } from './fake-fetch-stream.ts';
import type { FakePartition } from './fake-partition.ts';
import { tellOfQuorum } from './fake-quorum.ts';

/** One broker: the public services over the cluster's shared logs. */
export class FakeBroker {
  readonly id: NodeId;
  readonly clock: Clock;
  /** Produce messages taken, and records in the largest of their partitions. */
  requests = 0;
  /** Calls of ListOffsets. */
  offsetCalls = 0;
  /** Partitions that are read here at present. */
  served = 0;
  /** What it says of every partition, while it has not heard of them or will not serve them. */
  refusal: ErrorCode | undefined;
  /** What it says to who wants to watch the metadata or to create a topic. */
  denial: 'UNAUTHENTICATED' | 'PERMISSION_DENIED' | undefined;
  /** While this is false it is too busy for a question about the metadata, and so for a probe. */
  answersQuestions = true;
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
    tellOfQuorum(this.#server, cluster);
    this.#registerProduce();
    this.#registerFetch();
    coordinateGroups(this.#server, cluster, id);
    tellEvents(this.#server, cluster);
    void this.#server.listen(`b${id}`, 9092);
  }

  /** The metadata has changed: everybody who watches here is told. */
  tell(): void {
    for (const stream of this.#watching) stream.send(this.#cluster.metadata(true));
  }

  /** Says that it has lost touch with the controllers. */
  tellStale(): void {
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
    if (this.refusal !== undefined) throw new HighwaterError(this.refusal, 'not here');
    const topic = [...this.#cluster.topics.values()].find(
      (one) => one.topicId === name.topicId || one.name === name.topic,
    );
    if (topic === undefined) throw new HighwaterError('UNKNOWN_TOPIC', 'no such topic');
    const partition = topic.partitions[name.partition];
    if (partition === undefined) throw new HighwaterError('UNKNOWN_PARTITION', 'no such partition');
    return { topic, partition };
  }

  #registerMetadata(): void {
    const cluster = this.#cluster;
    this.#server.unary(metadataService.getMetadata, async ({ linearizable }) => {
      if (!this.answersQuestions) await new Promise<never>(() => undefined);
      if (linearizable && !cluster.hasController)
        throw new HighwaterError('CONTROLLER_NOT_AVAILABLE', 'no active controller answered');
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
      const told = cluster.metadata(true).topics.find(({ topicId }) => topicId === topic.topicId);
      const rest = { elr: [], semiSyncMembers: [], progress: [], waitingFor: '' };
      const partitions = (told?.partitions ?? []).map((one) => ({ ...one, ...rest }));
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
        const message = `${request.topic}/${request.partition} was placed anew`;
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
      if (!cluster.givesProducerIds)
        throw new HighwaterError('UNSUPPORTED_VERSION', 'no producer ids here');
      if (!cluster.hasController)
        throw new HighwaterError('CONTROLLER_NOT_AVAILABLE', 'no active controller answered');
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
      if (!isReached())
        await new Promise<void>((resolve) => this.clock.after(request.timeoutMs, resolve));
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
      const decide = (outcome: PartitionOutcome['outcome']): void => {
        outcomes[index] = { topicId, partition: number, outcome };
        if (--missing > 0) return;
        const isFailed = outcomes.some((one) => one.outcome?.kind === 'failure');
        if (acks !== 'none' || isFailed) stream.send({ requestId, partitions: outcomes });
      };
      try {
        const { topic, partition } = this.find(write);
        const refusal = partition.refusals.shift();
        if (refusal !== undefined) throw new HighwaterError(refusal, refusal);
        if (partition.leader !== this.id) throw new HighwaterError('NOT_LEADER', 'not here');
        const batchBytesMax = Number(topic.config.get('max.message.bytes') ?? limits.maxBatchBytes);
        const rules = { maxBatchBytes: batchBytesMax, nowMs: this.clock.wall() };
        const checked = checkProducedBatch(bytes, { at: 0, end: bytes.length }, rules);
        if (checked.kind === 'error') throw new HighwaterError(checked.code, checked.reason);
        const { base, last, again } = partition.append(bytes, write.expectedOffset);
        const epoch = partition.epoch;
        const acknowledge = (): void =>
          decide({
            kind: 'receipt',
            value: {
              baseOffset: base,
              lastOffset: last,
              leaderEpoch: epoch,
              storedBy: [this.id],
              isrSize: 3,
              degraded: partition.isDegraded,
              duplicate: again,
            },
          });
        if (!partition.isAckHeld) return acknowledge();
        const late = this.clock.after(request.timeoutMs, () => {
          partition.heldAcks.splice(partition.heldAcks.indexOf(held), 1);
          decide({ kind: 'failure', value: failureOf(new HighwaterError('ACK_TIMEOUT', 'late')) });
        });
        const held = (): void => {
          late.cancel();
          acknowledge();
        };
        partition.heldAcks.push(held);
      } catch (caught) {
        decide({ kind: 'failure', value: failureOf(caught) });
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
      const partitions = request.partitions.map((query) => {
        const { topicId, partition: number } = query;
        try {
          const { partition } = this.find(query);
          if (partition.leader !== this.id) throw new HighwaterError('NOT_LEADER', 'not here');
          const at =
            query.at?.kind === 'earliest' ? partition.start : this.#at(partition, query.at);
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

  #at(
    partition: FakePartition,
    at: { readonly kind: string; readonly value: unknown } | undefined,
  ): Offset | undefined {
    if (at?.kind !== 'timestamp') return partition.watermark ?? partition.end;
    return partition.batches.find(({ header }) => header.maxTimestamp >= Number(at.value))?.header
      .baseOffset;
  }
}
