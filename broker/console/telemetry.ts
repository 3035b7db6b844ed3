/**
 * Collects telemetry from every node over the peer link while the web console is open, and serves
 * this node's telemetry to its peers. An unresponsive node keeps its last report and timestamp.
 *
 * At most one request is in flight per node, so slow nodes are polled less often.
 */
import type {
  ConsumerLag,
  ConsumerPosition,
} from '../../proto/generated/highwater/peer/v1/telemetry.ts';
import {
  MeasureLagRequest,
  MeasureLagResponse,
  ReadTelemetryRequest,
  ReadTelemetryResponse,
  type TopicTelemetry,
} from '../../proto/generated/highwater/peer/v1/telemetry.ts';
import {
  acceptRequests,
  type LinkCallHandler,
  type LinkRequests,
  openRequests,
} from '../../proto/link/requests.ts';
import type { NodeId, TopicId } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import type { ConsumerLagMeter } from '../metrics/group-metrics.ts';
import { monitorLoopDelay } from '../metrics/loop-delay.ts';
import type { NodeView } from '../metrics/node-view.ts';

export interface PeerTelemetryOptions {
  readonly nodeId: NodeId;
  readonly endpoint: LinkEndpoint;
  readonly clock: Clock;
  readonly logger: Logger;
  readLocal(): ReadTelemetryResponse;
  /** Measures consumer lag on this node's replicas, for another node's metrics. */
  readonly lagMeter?: ConsumerLagMeter;
}

/** A node's latest report, and when it arrived by this node's monotonic clock. */
export interface NodeTelemetry {
  readonly receivedAt: number;
  readonly report: ReadTelemetryResponse;
}

interface Peer {
  readonly address: PeerAddress;
  readonly requests: LinkRequests;
  isInFlight: boolean;
}

const readTelemetryMethod = 1;
const measureLagMethod = 2;
const timeoutMs = 2_000;

export class PeerTelemetry {
  readonly #options: PeerTelemetryOptions;
  readonly #peers = new Map<NodeId, Peer>();
  readonly #latest = new Map<NodeId, NodeTelemetry>();

  constructor(options: PeerTelemetryOptions) {
    this.#options = options;
    const { endpoint, clock, logger } = options;
    acceptRequests(
      endpoint,
      'telemetry',
      () => ({
        calls: new Map<number, LinkCallHandler>([
          [measureLagMethod, ({ payload }) => this.#serveLag(payload)],
          [
            readTelemetryMethod,
            () =>
              Promise.resolve({
                header: new Uint8Array(0),
                payload: ReadTelemetryResponse.encode(options.readLocal()),
              }),
          ],
        ]),
      }),
      { clock, logger },
    );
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
    for (const { requests } of this.#peers.values()) requests.close();
    this.#peers.clear();
  }

  /** Has another node measure consumer lag on its replicas. */
  async measureLag(
    address: PeerAddress,
    positions: readonly ConsumerPosition[],
  ): Promise<readonly ConsumerLag[]> {
    const request = { header: new Uint8Array(0), payload: MeasureLagRequest.encode({ positions }) };
    const { payload } = await this.#getPeer(address).requests.call(
      measureLagMethod,
      request,
      timeoutMs,
    );
    return MeasureLagResponse.decode(payload).lags;
  }

  async #serveLag(request: Buffer) {
    const { positions } = MeasureLagRequest.decode(request);
    const lags = (await this.#options.lagMeter?.measure(positions)) ?? [];
    return { header: new Uint8Array(0), payload: MeasureLagResponse.encode({ lags }) };
  }

  #pollPeer(address: PeerAddress): void {
    const peer = this.#getPeer(address);
    if (peer.isInFlight) return;
    peer.isInFlight = true;
    const request = Buffer.concat(ReadTelemetryRequest.encode({}));
    const response = peer.requests
      .call(readTelemetryMethod, { header: request }, timeoutMs)
      .then(({ payload }) => ReadTelemetryResponse.decode(payload));
    response.then(
      (report) => {
        peer.isInFlight = false;
        this.#latest.set(address.nodeId, { receivedAt: this.#options.clock.now(), report });
      },
      () => {
        peer.isInFlight = false;
      },
    );
  }

  #getPeer(address: PeerAddress): Peer {
    const known = this.#peers.get(address.nodeId);
    if (
      known !== undefined &&
      known.address.host === address.host &&
      known.address.port === address.port
    )
      return known;
    known?.requests.close();
    const { endpoint, clock, logger } = this.#options;
    const requests = openRequests(
      endpoint,
      { to: address, kind: 'telemetry' },
      {
        onClose: () => {
          if (this.#peers.get(address.nodeId)?.requests === requests)
            this.#peers.delete(address.nodeId);
        },
      },
      { clock, logger },
    );
    const peer: Peer = { address, requests, isInFlight: false };
    this.#peers.set(address.nodeId, peer);
    return peer;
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
    residentBytes: process.memoryUsage.rss(),
    loopDelayUs: Math.round(readLoopDelayMs() * 1_000),
    traffic: { producedBytes, producedRecords, fetchedBytes, produceMs: [...produceMs.counts] },
    topics: offsetsByTopic(node),
    diskFreeBytes: node.maintenance()?.space.freeBytes,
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
    let topic = topics.get(topicId);
    if (topic === undefined) {
      const traffic = node.traffic.topics.get(topicId);
      topic = { ...emptyColumns(topicId), traffic: traffic && { ...traffic } };
      topics.set(topicId, topic);
    }
    const epoch = replica.leadership?.epoch;
    topic.partitions.push(partition);
    topic.leading.push(epoch === undefined ? 0 : epoch + 1);
    topic.logStarts.push(replica.logStartOffset);
    topic.logEnds.push(replica.logEndOffset);
    topic.storedEnds.push(replica.storedOffset);
    topic.watermarks.push(replica.highWatermark);
    topic.sizes.push(replica.log.bytes);
    const remoteBytes = replica.isLeader ? replica.log.remote?.bytes : undefined;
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
