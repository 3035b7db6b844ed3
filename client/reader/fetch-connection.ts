/** A reader's stream from one broker: partitions start on it, credit flows one way and batches the other. */
import {
  type FetchResponse,
  type FetchStreamRequest,
  fetchService,
  type PartitionRead,
  type PartitionStop,
  type ReadLevel,
} from '../../proto/generated/highwater/v1/fetch.ts';
import type { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { RpcChannel, RpcStream } from '../../proto/runtime/rpc.ts';
import { oncePerTick } from '../../proto/runtime/time-slicing.ts';
import type { ConnectionPool } from '../connection/connection-pool.ts';
import { LivenessMonitor } from '../connection/liveness.ts';
import { partitionKey } from '../metadata/cluster-view.ts';
import type { CreditLine } from './core/credit.ts';

export interface FetchConnectionOptions {
  readonly nodeId: NodeId;
  readonly address: string;
  readonly channels: ConnectionPool;
  readonly clock: Clock;
  readonly level: ReadLevel;
  /** Of all connections that a reader has had. */
  readonly silences: Map<NodeId, LivenessMonitor>;
  readonly onMessage: (connection: FetchConnection, message: FetchResponse) => void;
  readonly onClose: (connection: FetchConnection, error: HighwaterError | undefined) => void;
}

/** A broker that is silent for so long is asked whether it lives. */
const silenceMs = 5_000;

export class FetchConnection implements CreditLine {
  readonly nodeId: NodeId;
  readonly address: string;
  credit = 0;
  readonly #options: FetchConnectionOptions;
  readonly #channel: RpcChannel;
  readonly #stream: RpcStream<FetchStreamRequest>;
  readonly #start = new Map<string, PartitionRead>();
  #stop: PartitionStop[] = [];
  #grant = 0;
  readonly #schedule: () => void;
  #isOpen = true;
  readonly #silence: LivenessMonitor;

  constructor(options: FetchConnectionOptions) {
    this.#options = options;
    this.nodeId = options.nodeId;
    this.address = options.address;
    const { nodeId, silences, clock, channels } = options;
    this.#silence = silences.get(nodeId) ?? new LivenessMonitor(clock, channels.headers, silenceMs);
    silences.set(nodeId, this.#silence);
    this.#silence.recordSend(clock.now());
    this.#schedule = oncePerTick(clock, () => this.#send());
    // Another reader's flow must not stand behind this one's, so each has a connection of its own.
    this.#channel = options.channels.openDedicated(options.address, 'fetch');
    this.#stream = this.#channel.stream(
      fetchService.fetchStream,
      {
        onMessage: (message) => {
          this.#silence.recordResponse();
          this.credit -= message.batches[0]?.length ?? 0;
          if (this.#isOpen) options.onMessage(this, message);
        },
        onClose: (error) => this.#closed(error),
      },
      { headers: options.channels.headers },
    );
  }

  start(read: PartitionRead): void {
    this.#start.set(partitionKey(read.topicId, read.partition), read);
    this.#schedule();
  }

  /** What begins in the same message is not begun: the broker stops first, and then begins. */
  stop(partition: PartitionStop): void {
    this.#start.delete(partitionKey(partition.topicId, partition.partition));
    this.#stop.push(partition);
    this.#schedule();
  }

  grant(bytes: number): void {
    this.credit += bytes;
    this.#grant += bytes;
    this.#schedule();
  }

  /** Called from time to time. */
  async checkSilence(nowMs: number): Promise<void> {
    if (this.#isOpen && (await this.#silence.isUnresponsive(nowMs, this.#channel)))
      this.#closed(undefined);
  }

  close(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#options.channels.drop(this.#channel);
  }

  /** What one turn asks for leaves as one message. */
  #send(): void {
    if (!this.#isOpen) return;
    this.#stream.send({
      start: [...this.#start.values()],
      stop: this.#stop,
      creditBytes: this.#grant,
      level: this.#options.level,
      maxMessageBytes: limits.maxRpcMessageBytes,
    });
    this.#start.clear();
    this.#stop = [];
    this.#grant = 0;
  }

  #closed(error: HighwaterError | undefined): void {
    if (!this.#isOpen) return;
    this.close();
    this.#options.onClose(this, error);
  }
}
