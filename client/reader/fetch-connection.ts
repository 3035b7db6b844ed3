/**
 * A reader's fetch streams, one per broker. The client subscribes to partitions and grants credit,
 * and the broker pushes batches while it has credit.
 */
import {
  type FetchResponse,
  type FetchStreamRequest,
  fetchService,
  type PartitionRead,
  type PartitionStop,
  type ReadLevel,
} from '../../proto/generated/highwater/v1/fetch.ts';
import type { HighwaterError } from '../../proto/model/errors.ts';
import { type NodeId, partitionKey } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { RpcChannel, RpcStream } from '../../proto/runtime/rpc.ts';
import { oncePerTick } from '../../proto/runtime/tick.ts';
import type { ConnectionPool } from '../connection/connection-pool.ts';
import { roundTripMs } from '../connection/distance.ts';
import { LivenessMonitor } from '../connection/liveness.ts';
import type { ClientContext } from '../context/client-context.ts';
import { type CreditHolder, decideGrants } from './core/credit.ts';

interface FetchConnectionOptions {
  readonly nodeId: NodeId;
  readonly address: string;
  readonly channels: ConnectionPool;
  readonly clock: Clock;
  readonly roundTripMs: () => number;
  readonly level: ReadLevel;
  /** One monitor per broker, kept across reconnects. */
  readonly monitors: Map<NodeId, LivenessMonitor>;
  readonly onMessage: (connection: FetchConnection, message: FetchResponse) => void;
  readonly onClose: (connection: FetchConnection, error: HighwaterError | undefined) => void;
}

/** A broker that stays silent this long gets a health probe. */
const probeAfterMs = 5_000;

export class FetchConnection implements CreditHolder {
  readonly nodeId: NodeId;
  readonly address: string;
  #credit = 0;
  readonly #options: FetchConnectionOptions;
  readonly #channel: RpcChannel;
  readonly #stream: RpcStream<FetchStreamRequest>;
  readonly #pendingStarts = new Map<string, PartitionRead>();
  #pendingStops: PartitionStop[] = [];
  #pendingCredit = 0;
  readonly #sendSoon: () => void;
  #isOpen = true;
  readonly #liveness: LivenessMonitor;

  constructor(options: FetchConnectionOptions) {
    this.#options = options;
    this.nodeId = options.nodeId;
    this.address = options.address;
    const { nodeId, monitors, clock, channels } = options;
    this.#liveness =
      monitors.get(nodeId) ??
      new LivenessMonitor(clock, channels.headers, probeAfterMs, options.roundTripMs);
    monitors.set(nodeId, this.#liveness);
    this.#liveness.recordSend(clock.now());
    this.#sendSoon = oncePerTick(clock, () => this.#send());
    // A dedicated connection keeps a slow reader from blocking the others.
    this.#channel = options.channels.openDedicated(options.address, 'fetch');
    this.#stream = this.#channel.stream(
      fetchService.fetchStream,
      {
        onMessage: (message) => {
          this.#liveness.recordResponse();
          this.#credit -= message.batches[0]?.length ?? 0;
          if (this.#isOpen) options.onMessage(this, message);
        },
        onClose: (error) => this.#onClose(error),
      },
      { headers: options.channels.headers },
    );
  }

  get credit(): number {
    return this.#credit;
  }

  get roundTripMs(): number {
    return this.#options.roundTripMs();
  }

  start(read: PartitionRead): void {
    this.#pendingStarts.set(partitionKey(read.topicId, read.partition), read);
    this.#sendSoon();
  }

  /**
   * Also cancels an unsent start, because the broker applies a request's stops before its starts.
   */
  stop(partition: PartitionStop): void {
    this.#pendingStarts.delete(partitionKey(partition.topicId, partition.partition));
    this.#pendingStops.push(partition);
    this.#sendSoon();
  }

  grant(bytes: number): void {
    this.#credit += bytes;
    this.#pendingCredit += bytes;
    this.#sendSoon();
  }

  async checkLiveness(nowMs: number): Promise<void> {
    if (this.#isOpen && (await this.#liveness.isUnresponsive(nowMs, this.#channel)))
      this.#onClose(undefined);
  }

  close(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#options.channels.drop(this.#channel);
  }

  /** Sends all changes from this tick as one request. */
  #send(): void {
    if (!this.#isOpen) return;
    this.#stream.send({
      start: [...this.#pendingStarts.values()],
      stop: this.#pendingStops,
      creditBytes: this.#pendingCredit,
      level: this.#options.level,
      maxMessageBytes: limits.maxRpcMessageBytes,
    });
    this.#pendingStarts.clear();
    this.#pendingStops = [];
    this.#pendingCredit = 0;
  }

  #onClose(error: HighwaterError | undefined): void {
    if (!this.#isOpen) return;
    this.close();
    this.#options.onClose(this, error);
  }
}

interface FetchConnectionsOptions {
  readonly context: ClientContext;
  readonly level: ReadLevel;
  readonly maxPrefetchBytes: number;
  readonly onMessage: (connection: FetchConnection, message: FetchResponse) => void;
  /** The partitions fetched through this connection must be restarted. */
  readonly onClose: (connection: FetchConnection, error: HighwaterError | undefined) => void;
}

/** The connections of one reader, which share its prefetch budget. */
export class FetchConnections {
  readonly #options: FetchConnectionsOptions;
  readonly #open = new Map<NodeId, FetchConnection>();
  readonly #monitors = new Map<NodeId, LivenessMonitor>();

  constructor(options: FetchConnectionsOptions) {
    this.#options = options;
  }

  /** Returns the connection to a broker, replacing it if the broker's address has changed. */
  connect(nodeId: NodeId, address: string): FetchConnection {
    const existing = this.#open.get(nodeId);
    if (existing?.address === address) return existing;
    // `close` does not call `onClose`, but the connection's other partitions must restart too.
    if (existing !== undefined) {
      existing.close();
      this.#onClose(existing, undefined);
    }
    const { context, level, onMessage } = this.#options;
    const connection = new FetchConnection({
      nodeId,
      address,
      channels: context.channels,
      clock: context.runtime.clock,
      roundTripMs: () => roundTripMs(context.runtime, address),
      level,
      monitors: this.#monitors,
      onMessage,
      onClose: (from, error) => this.#onClose(from, error),
    });
    this.#open.set(nodeId, connection);
    return connection;
  }

  /** Distributes the part of the budget that buffered data does not use. */
  grant(queuedBytes: number): void {
    const streams = [...this.#open.values()];
    for (const { stream, bytes } of decideGrants(
      streams,
      this.#options.maxPrefetchBytes,
      queuedBytes,
    ))
      stream.grant(bytes);
  }

  checkLiveness(nowMs: number): void {
    for (const connection of this.#open.values()) void connection.checkLiveness(nowMs);
  }

  close(): void {
    for (const connection of this.#open.values()) connection.close();
    this.#open.clear();
  }

  #onClose(connection: FetchConnection, error: HighwaterError | undefined): void {
    if (this.#open.get(connection.nodeId) === connection) this.#open.delete(connection.nodeId);
    this.#options.onClose(connection, error);
  }
}
