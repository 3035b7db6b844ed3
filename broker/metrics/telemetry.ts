/**
 * Collects telemetry from every node over the peer link while the web console is open, and serves
 * this node's telemetry to its peers. An unresponsive node keeps its last report and timestamp.
 *
 * At most one request is in flight per node, so slow nodes are polled less often.
 */
import type {
  ConsumerLag,
  ConsumerPosition,
  ReadTelemetryResponse,
  TopicTelemetry,
} from '../../proto/generated/highwater/peer/v1/telemetry.ts';
import { PeerClient, type PeerClientOptions, serveMethod } from '../../proto/link/calls.ts';
import { telemetryMethods } from '../../proto/link/methods.ts';
import { acceptRequests } from '../../proto/link/requests.ts';
import { describeCoordinatorFailure } from '../../proto/model/cluster/coordinator-failure.ts';
import type { NodeId, TopicId } from '../../proto/model/ids.ts';
import { limitFindings } from '../../proto/model/limits/limit-usage.ts';
import type { Offset } from '../../proto/model/offset.ts';
import type { PeerAddress } from '../../proto/runtime/link.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { storageFindings } from '../replication/storage-findings.ts';
import { residentBytes } from './file-descriptors.ts';
import type { ConsumerLagMeter } from './group-metrics.ts';
import { monitorLoopDelay } from './loop-delay.ts';
import type { NodeView } from './node-view.ts';

export interface PeerTelemetryOptions extends PeerClientOptions {
  readonly nodeId: NodeId;
  readLocal(): ReadTelemetryResponse;
  /** Measures consumer lag on this node's replicas, for another node's metrics. */
  readonly lagMeter?: ConsumerLagMeter;
}

/** A node's latest report, and when it arrived by this node's monotonic clock. */
export interface NodeTelemetry {
  readonly receivedAt: number;
  readonly report: ReadTelemetryResponse;
}

/** One round trip, or four on a new TLS link. A report that is late is only shown as old. */
const timeoutMs = 2_000;

export class PeerTelemetry {
  readonly #options: PeerTelemetryOptions;
  readonly #peers: PeerClient;
  readonly #polling = new Set<NodeId>();
  readonly #latest = new Map<NodeId, NodeTelemetry>();

  constructor(options: PeerTelemetryOptions) {
    this.#options = options;
    this.#peers = new PeerClient(options);
    const calls = new Map([
      serveMethod(telemetryMethods.readTelemetry, () => Promise.resolve(options.readLocal())),
      serveMethod(telemetryMethods.measureLag, async ({ positions }) => ({
        lags: (await options.lagMeter?.measure(positions)) ?? [],
      })),
    ]);
    acceptRequests(options.endpoint, 'telemetry', () => ({ calls }), options);
  }

  latest(node: NodeId): NodeTelemetry | undefined {
    return this.#latest.get(node);
  }

  /** Refreshes the local report, polls the other nodes, and forgets nodes that are not listed. */
  poll(others: readonly PeerAddress[]): void {
    const { nodeId, clock } = this.#options;
    const present = new Set(others.map((other) => other.nodeId));
    for (const node of this.#latest.keys()) if (!present.has(node)) this.#latest.delete(node);
    this.#latest.set(nodeId, { receivedAt: clock.now(), report: this.#options.readLocal() });
    for (const other of others) if (other.nodeId !== nodeId) this.#pollPeer(other);
  }

  /** Closes the streams to other nodes. The next `poll` reopens them. */
  disconnect(): void {
    this.#peers.disconnect();
  }

  /** Has another node measure consumer lag on its replicas. */
  async measureLag(
    address: PeerAddress,
    positions: readonly ConsumerPosition[],
  ): Promise<readonly ConsumerLag[]> {
    const { measureLag } = telemetryMethods;
    return (await this.#peers.call(address, measureLag, { positions }, timeoutMs)).lags;
  }

  #pollPeer(address: PeerAddress): void {
    const { nodeId } = address;
    if (this.#polling.has(nodeId)) return;
    this.#polling.add(nodeId);
    this.#peers
      .call(address, telemetryMethods.readTelemetry, {}, timeoutMs)
      .then((report) => this.#latest.set(nodeId, { receivedAt: this.#options.clock.now(), report }))
      .catch(() => undefined)
      .finally(() => this.#polling.delete(nodeId));
  }
}

/** Replicas beyond this many are left out of a report. */
const maxReplicas = 20_000;

/** One per process, separate from that of `/metrics` because each read resets it. */
let readLoopDelayMs: (() => number) | undefined;

/** Builds this node's report. It is synchronous, so each replica's offsets are consistent. */
export function readLocalTelemetry(node: NodeView, consoleAddress: string): ReadTelemetryResponse {
  const { producedBytes, producedRecords, fetchedBytes, produceMs } = node.traffic;
  readLoopDelayMs ??= monitorLoopDelay(nodeClock);
  return {
    http: consoleAddress,
    ready: node.isReady(),
    residentBytes: residentBytes() ?? 0,
    loopDelayUs: Math.round(readLoopDelayMs() * 1_000),
    traffic: { producedBytes, producedRecords, fetchedBytes, produceMs: [...produceMs.counts] },
    topics: offsetsByTopic(node),
    coordinatorProblems: node
      .coordinators()
      .flatMap((coordinator) => coordinator.failures())
      .map((failure) => describeCoordinatorFailure(node.nodeId, failure)),
    storage: storageFindings(node.storage(), (topicId) => node.image()?.topics.get(topicId)?.name),
    // Every viewer gets the same report.
    limits: limitFindings(node.nodeId, node.limitUsage(), { hideNames: true }),
    backup: node.backupStatus(),
    metadataFork: node.cluster().fork,
    roundTrips: node.roundTrips(),
    diskFreeBytes: node.storage()?.logs.space.freeBytes,
  };
}

interface Columns extends TopicTelemetry {
  readonly partitions: number[];
  readonly leading: number[];
  readonly logStarts: Offset[];
  readonly logEnds: Offset[];
  readonly storedEnds: Offset[];
  readonly watermarks: Offset[];
  readonly sizes: number[];
  remoteBytes?: number;
}

function offsetsByTopic(node: NodeView): TopicTelemetry[] {
  const topics = new Map<TopicId, Columns>();
  let count = 0;
  for (const replica of node.replicas()) {
    const { topicId, partition } = replica;
    if (count++ >= maxReplicas) break;
    const topic = topics.getOrInsertComputed(topicId, () => {
      const traffic = node.traffic.topics.get(topicId);
      return { ...emptyColumns(topicId), traffic: traffic && { ...traffic } };
    });
    const epoch = replica.leadership?.epoch;
    topic.partitions.push(partition);
    topic.leading.push(epoch === undefined ? 0 : epoch + 1);
    topic.logStarts.push(replica.reader.logStartOffset);
    topic.logEnds.push(replica.logEndOffset);
    topic.storedEnds.push(replica.status.storedEnd);
    topic.watermarks.push(replica.highWatermark);
    topic.sizes.push(replica.log.files.bytes);
    const remoteBytes = replica.isLeader ? replica.reader.remote?.bytes : undefined;
    if (remoteBytes !== undefined) topic.remoteBytes = (topic.remoteBytes ?? 0) + remoteBytes;
  }
  return [...topics.values()];
}

function emptyColumns(topicId: TopicId): Columns {
  return {
    topicId,
    partitions: [],
    leading: [],
    logStarts: [],
    logEnds: [],
    storedEnds: [],
    watermarks: [],
    sizes: [],
  };
}
