/**
 * Sends batches to one broker over a single stream, for all partitions that it leads, and routes
 * each response back to its partition.
 *
 * A broker that stays silent while requests are in flight is probed on the same connection. If the
 * probe fails, the connection is dropped and its requests count as `maybe-written`. This detects a
 * hung process, a dead machine and a broken link alike, without waiting for TCP.
 */

import {
  type PartitionWrite,
  type ProduceRequest,
  type ProduceResponse,
  produceService,
} from '../../proto/generated/highwater/v1/produce.ts';
import type { Acks } from '../../proto/model/acks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { failureToError } from '../../proto/model/failure.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import { SequenceMap } from '../../proto/model/primitives/queue.ts';
import type { CompressionCodec } from '../../proto/records/compression/codec.ts';
import type { Clock, Timer } from '../../proto/runtime/clock.ts';
import type { RpcChannel, RpcStream, RpcStreamHandlers } from '../../proto/runtime/rpc.ts';
import { oncePerTick } from '../../proto/runtime/tick.ts';
import type { ConnectionPool, SharedChannel } from '../connection/connection-pool.ts';
import { LivenessMonitor, probeBroker } from '../connection/liveness.ts';
import { isStreamRejection, streamClosedError } from '../connection/stream-errors.ts';
import { isDenial } from '../errors.ts';
import { isWindowFull, maxLingerMs, shouldSend } from './core/linger.ts';
import type { PartitionLeader, PartitionProducer, PendingBatch } from './partition-producer.ts';

interface BrokerSenderOptions {
  readonly address: string;
  readonly clock: Clock;
  readonly channels: ConnectionPool;
  readonly roundTripMs: () => number;
  /** How long the broker may wait for replication before it fails a request. */
  readonly requestTimeoutMs: number;
  /** False while the codec is being loaded. */
  readonly isReady: () => boolean;
  /** Whether no request was in flight to any broker at the start of this tick. */
  readonly areAllIdle: () => boolean;
  /** Called when this broker has no more requests in flight. */
  readonly onIdle: () => void;
  readonly codec: () => CompressionCodec | undefined;
  /** Silence after which a broker with requests in flight is probed. */
  readonly probeAfterMs: number;
  readonly requestMetadata: () => void;
  /** Reports an error that no send waits for, because it was made with acks=none. */
  readonly onUntrackedError: (result: ProduceResponse | HighwaterError) => void;
}

interface InFlightBatch {
  readonly partition: PartitionProducer;
  readonly batch: PendingBatch;
  readonly attempt: number;
}

interface InFlightRequest {
  readonly batches: readonly InFlightBatch[];
  readonly bytes: number;
}

/** The request ID for acks=none, which matches no in-flight request. */
const untrackedRequestId = 0;

export class BrokerSender implements PartitionLeader {
  readonly address: string;
  readonly reachability: BrokerReachability;
  readonly #options: BrokerSenderOptions;
  readonly #ready = new Set<PartitionProducer>();
  readonly #requests = new SequenceMap<InFlightRequest>();
  #stream: ProduceStream | undefined;
  #bytesInFlight = 0;
  #batchesInFlight = 0;
  #isWritable = true;
  readonly #pumpSoon: () => void;
  readonly #liveness: LivenessMonitor;
  #lingerTimer: Timer | undefined;
  /** When the oldest ready batch was first held back. */
  #lingerStartMs: number | undefined;

  constructor(options: BrokerSenderOptions) {
    this.address = options.address;
    this.reachability = new BrokerReachability(options);
    this.#options = options;
    const { clock, channels, probeAfterMs, roundTripMs } = options;
    this.#liveness = new LivenessMonitor(clock, channels.headers, probeAfterMs, roundTripMs);
    this.#pumpSoon = oncePerTick(clock, () => this.pump());
  }

  get isBusy(): boolean {
    return this.#requests.size > 0;
  }

  get bytesInFlight(): number {
    return this.#bytesInFlight;
  }

  /** Marks a partition as ready. Its batches are considered at the end of this tick. */
  enqueue(partition: PartitionProducer): void {
    this.#ready.add(partition);
    this.#pumpSoon();
  }

  /** Opens the stream before there is anything to send. */
  connect(): void {
    this.#ensureStream();
  }

  /**
   * Stops waiting for a partition's responses after a leader change. They count as `maybe-written`.
   */
  abandon(partition: PartitionProducer): void {
    this.#ready.delete(partition);
    const error = new HighwaterError(
      'LEADERSHIP_LOST',
      `broker ${this.address} is no longer the leader`,
    );
    for (const { batches } of this.#requests.values()) {
      for (const sent of batches) {
        if (sent.partition === partition) partition.onRejected(sent.batch, sent.attempt, error);
      }
    }
  }

  /** Called periodically while the producer has incomplete batches. */
  checkLiveness(nowMs: number): void {
    const { probeAfterMs, requestMetadata } = this.#options;
    if (this.#stream?.pollMetadataCheck(nowMs) === true) requestMetadata();
    if (this.#requests.size === 0) return;
    // The metadata stream may use the same broker, and must move before the new leader is
    // announced.
    if (this.#liveness.silentForMs(nowMs) >= probeAfterMs / 4) requestMetadata();
    if (this.#stream !== undefined) void this.#closeIfUnresponsive(nowMs, this.#stream);
  }

  /** Resolves once the broker has read all acks=none requests. Nothing may be sent afterwards. */
  async finish(): Promise<void> {
    await this.#stream?.finish();
  }

  close(): void {
    this.reachability.close();
    this.#stopLingering();
    this.#stream?.cancel();
    this.#stream = undefined;
    this.#requests.clear();
    this.#ready.clear();
  }

  /** Sends requests for as long as batches are ready and the linger policy allows. */
  pump(): void {
    const { clock, isReady, areAllIdle, roundTripMs } = this.#options;
    while (this.#isWritable && isReady()) {
      const nowMs = clock.now();
      const load = {
        areAllIdle: areAllIdle(),
        requestsInFlight: this.#requests.size,
        bytesInFlight: this.#bytesInFlight,
        batchesInFlight: this.#batchesInFlight,
        bytesReady: 0,
        lingeredMs: nowMs - (this.#lingerStartMs ?? nowMs),
        roundTripMs: roundTripMs(),
      };
      const enough = isWindowFull(load) ? 1 : limits.targetRpcMessageBytes;
      load.bytesReady = this.#countReadyBytes(nowMs, enough);
      const isDue = shouldSend(load);
      if (!isDue && load.bytesReady > 0) this.#linger(nowMs);
      else this.#stopLingering();
      if (!isDue) return;
      this.#sendRequest(nowMs);
    }
  }

  #linger(nowMs: number): void {
    this.#lingerStartMs ??= nowMs;
    const leftMs = this.#lingerStartMs + maxLingerMs - nowMs;
    if (leftMs <= 0) return;
    this.#lingerTimer ??= this.#options.clock.after(leftMs, () => {
      this.#lingerTimer = undefined;
      this.pump();
    });
  }

  #stopLingering(): void {
    this.#lingerStartMs = undefined;
    this.#lingerTimer?.cancel();
    this.#lingerTimer = undefined;
  }

  /** Counts ready bytes up to `enough`, and unmarks partitions that have none. */
  #countReadyBytes(nowMs: number, enough: number): number {
    let bytes = 0;
    for (const partition of this.#ready) {
      const ready = partition.queue.bytesReady(nowMs, enough - bytes);
      if (ready === 0 || partition.sender !== this) this.#ready.delete(partition);
      else bytes += ready;
      if (bytes >= enough) break;
    }
    return bytes;
  }

  /** Builds one request from the ready partitions, at the acks level of the first batch. */
  #sendRequest(nowMs: number): void {
    const stream = this.#ensureStream();
    let acks: Acks | undefined;
    let bytes = 0;
    // The latest deadline sets the request timeout. The client expires earlier batches itself.
    let leftMs = 0;
    const writes: PartitionWrite[] = [];
    const payloads: Buffer[] = [];
    const sent: InFlightBatch[] = [];
    // Stop at the first batch that does not fit, rather than padding with barely started ones.
    let isFull = false;
    for (const partition of this.#ready) {
      // Counting may have stopped before this partition, so its leader has not been checked.
      while (partition.sender === this) {
        const batch = partition.queue.next(nowMs);
        if (batch === undefined) break;
        acks ??= batch.plan.acks;
        isFull = bytes > 0 && bytes + batch.byteLength > limits.maxCoalescedBytes;
        if (batch.plan.acks !== acks || isFull) break;
        const payload = this.#seal(partition, batch);
        bytes += payload.length;
        leftMs = Math.max(leftMs, batch.plan.deadlineMs - nowMs);
        payloads.push(payload);
        sent.push({ partition, batch, attempt: batch.attempts });
        writes.push(toPartitionWrite(partition, batch, payload.length));
      }
      if (isFull) break;
    }
    if (acks === undefined) return;
    const timeoutMs = Math.max(1, Math.ceil(Math.min(leftMs, this.#options.requestTimeoutMs)));
    // Further requests do not restart the silence while an earlier one is still in flight.
    if (!this.isBusy) this.#liveness.recordSend(nowMs);
    const requestId =
      acks === 'none' ? untrackedRequestId : this.#requests.add({ batches: sent, bytes });
    this.#isWritable = stream.send({
      requestId,
      acks,
      timeoutMs,
      partitions: writes,
      batches: payloads,
    });
    if (acks === 'none') for (const { partition, batch } of sent) partition.onSentWithoutAck(batch);
    this.#rotate(sent);
  }

  /** Moves the partitions just served to the end, for round-robin fairness. */
  #rotate(sent: readonly InFlightBatch[]): void {
    for (const { partition } of sent) {
      if (!this.#ready.delete(partition)) continue;
      this.#ready.add(partition);
    }
  }

  #seal(partition: PartitionProducer, batch: PendingBatch): Buffer {
    if (batch.state === 'open') partition.updateSizeEstimate(batch);
    const payload = partition.queue.send(batch, this.#options.codec());
    // Update the backlog first: `onSealed` uses it to choose the next sticky partition.
    if (batch.plan.acks !== 'none') {
      this.#bytesInFlight += payload.length;
      this.#batchesInFlight++;
    }
    partition.onSealed(batch);
    return payload;
  }

  #ensureStream(): ProduceStream {
    if (this.#stream !== undefined) return this.#stream;
    const shared = this.#options.channels.shared(this.address, 'produce');
    this.#stream = new ProduceStream(shared, {
      onMessage: (response) => this.#onResponse(response),
      onDenied: this.#options.onUntrackedError,
      onDrain: () => {
        this.#isWritable = true;
        this.pump();
      },
      onClose: (error) => this.#onClose(shared.channel, error),
    });
    return this.#stream;
  }

  #onResponse(response: ProduceResponse): void {
    this.#liveness.recordResponse();
    this.reachability.markReachable();
    const request = this.#requests.take(response.requestId);
    if (request === undefined) return this.#options.onUntrackedError(response);
    this.#bytesInFlight -= request.bytes;
    this.#batchesInFlight -= request.batches.length;
    this.#completeBatches(request, response);
    this.pump();
    if (this.#requests.size === 0) this.#options.onIdle();
  }

  #completeBatches({ batches }: InFlightRequest, response: ProduceResponse): void {
    batches.forEach(({ partition, batch, attempt }, index) => {
      const outcome = response.partitions[index]?.outcome;
      if (outcome?.kind === 'receipt') {
        partition.onAcknowledged(batch, attempt, outcome.value);
        return;
      }
      const error =
        outcome === undefined
          ? new HighwaterError(
              'INTERNAL',
              `the produce response has no result for ${partition.topic.name}/${partition.partition}`,
            )
          : failureToError(outcome.value);
      partition.onRejected(batch, attempt, error);
      if (error.retriable) this.#options.requestMetadata();
    });
  }

  async #closeIfUnresponsive(nowMs: number, stream: ProduceStream): Promise<void> {
    if (!(await stream.isDead(this.#liveness, nowMs))) return;
    const message = 'the broker did not respond to a health probe; closing the connection';
    this.#onClose(stream.channel, new HighwaterError('CONNECTION_LOST', message));
  }

  /** Fails every request that was in flight on the stream. */
  #onClose(channel: RpcChannel, reason: HighwaterError | undefined): void {
    if (this.#stream?.channel !== channel) return;
    this.#stream = undefined;
    this.#isWritable = true;
    // After a clean end or a rejection, keep the channel: other producers may be using it.
    if (reason !== undefined && !isStreamRejection(reason)) {
      this.#options.channels.drop(channel);
      this.reachability.markUnreachable();
    }
    this.#options.requestMetadata();
    const error = streamClosedError(reason, this.address);
    const requests = this.#requests.values();
    this.#requests.clear();
    this.#bytesInFlight = 0;
    this.#batchesInFlight = 0;
    for (const { batches } of requests) {
      for (const { partition, batch, attempt } of batches)
        partition.onRejected(batch, attempt, error);
    }
    this.#options.onIdle();
  }
}

function toPartitionWrite(
  partition: PartitionProducer,
  batch: PendingBatch,
  batchBytes: number,
): PartitionWrite {
  return {
    topicId: partition.topic.topicId,
    topic: '',
    partition: partition.partition,
    batchBytes,
    records: [],
    expectedOffset: batch.plan.expectedOffset,
    transactionalId: batch.sequence?.transactionalId,
    guard: batch.plan.guard,
  };
}

const metadataCheckIntervalMs = 1_000;

interface ProduceHandlers extends RpcStreamHandlers<ProduceResponse> {
  /** Called if the stream is denied after it carried acks=none requests. */
  readonly onDenied: (error: HighwaterError) => void;
}

/** A produce stream. Adds the care that acks=none needs, since those requests get no response. */
class ProduceStream {
  readonly channel: RpcChannel;
  readonly #shared: SharedChannel;
  readonly #stream: RpcStream<ProduceRequest>;
  #hasSentAcksNone = false;
  #metadataCheckedMs = Number.NEGATIVE_INFINITY;
  #onFinished: (() => void) | undefined;

  /** `onClose` is not called after `finish`. */
  constructor(shared: SharedChannel, { onDenied, ...handlers }: ProduceHandlers) {
    this.channel = shared.channel;
    this.#shared = shared;
    const onClose: typeof handlers.onClose = (error) => {
      if (this.#hasSentAcksNone && error !== undefined && isDenial(error)) onDenied(error);
      if (this.#onFinished === undefined) handlers.onClose(error);
      else this.#onFinished();
    };
    this.#stream = shared.stream(produceService.produceStream, { ...handlers, onClose });
  }

  /** Returns false if the caller must wait for `onDrain`. */
  send(request: ProduceRequest): boolean {
    if (request.acks === 'none') this.#hasSentAcksNone = true;
    return this.#stream.send(request);
  }

  /** True once per interval after acks=none was used, where silence cannot reveal a hung broker. */
  pollMetadataCheck(nowMs: number): boolean {
    if (!this.#hasSentAcksNone || nowMs - this.#metadataCheckedMs < metadataCheckIntervalMs)
      return false;
    this.#metadataCheckedMs = nowMs;
    return true;
  }

  /** A connection that still delivers responses to other producers is busy, not dead. */
  async isDead(liveness: LivenessMonitor, nowMs: number): Promise<boolean> {
    const receivedBefore = this.#shared.messagesReceived;
    const isUnresponsive = await liveness.isUnresponsive(nowMs, this.channel);
    return isUnresponsive && this.#shared.messagesReceived === receivedBefore;
  }

  /** Resolves once the broker has read all acks=none requests, or the stream has failed. */
  async finish(): Promise<void> {
    if (!this.#hasSentAcksNone) return;
    await new Promise<void>((resolve) => {
      this.#onFinished = resolve;
      this.#stream.end();
    });
  }

  /** Discards data that has not been transmitted. */
  cancel(): void {
    this.#stream.cancel();
  }
}

const probeIntervalMs = 1_000;
/** Allows for opening a new connection over a slow link. */
const probeTimeoutMs = 10_000;

/**
 * Tracks whether this client can reach a broker, which the metadata cannot show: a firewall may
 * separate only these two. Recovery is detected by probes, so no record is risked on it.
 */
class BrokerReachability {
  readonly #options: BrokerSenderOptions;
  #isUnreachable = false;
  #nextProbeMs = 0;
  /** A dedicated channel, so that dropping it cannot affect writes. */
  #probeChannel: RpcChannel | undefined;

  constructor(options: BrokerSenderOptions) {
    this.#options = options;
  }

  markUnreachable(): void {
    this.#isUnreachable = true;
    this.#nextProbeMs = this.#options.clock.now() + probeIntervalMs;
  }

  markReachable(): void {
    this.#isUnreachable = false;
  }

  /**
   * Returns the last known state. Probes start only here, when the partitioner needs the result.
   */
  check(): boolean {
    if (!this.#isUnreachable) return true;
    if (this.#probeChannel === undefined && this.#options.clock.now() >= this.#nextProbeMs)
      void this.#probe();
    return false;
  }

  close(): void {
    if (this.#probeChannel !== undefined) this.#options.channels.drop(this.#probeChannel);
  }

  async #probe(): Promise<void> {
    const { address, clock, channels } = this.#options;
    const channel = channels.openDedicated(address, 'control');
    this.#probeChannel = channel;
    if (await probeBroker(channel, channels.headers, probeTimeoutMs)) this.markReachable();
    channels.drop(channel);
    this.#probeChannel = undefined;
    this.#nextProbeMs = clock.now() + probeIntervalMs;
  }
}
