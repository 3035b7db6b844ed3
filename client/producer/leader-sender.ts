/**
 * The stream to one broker, for all partitions that it leads: gathers their batches into messages, and
 * hands each answer to the partition it is for.
 *
 * A broker that owes answers and is silent is asked a question on the same connection; if that is not
 * answered either, the connection is dropped whole and what was on it counts as maybe written. So a
 * hung process, a dead machine and a cut cable look alike: nobody waits for TCP.
 */

import type {
  PartitionWrite,
  ProduceResponse,
} from '../../proto/generated/highwater/v1/produce.ts';
import type { Acks } from '../../proto/model/acks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { limits } from '../../proto/model/limits.ts';
import { SequenceMap } from '../../proto/model/numbered.ts';
import type { CompressionCodec } from '../../proto/records/compression/codec.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { RpcChannel } from '../../proto/runtime/rpc.ts';
import { oncePerTick } from '../../proto/runtime/time-slicing.ts';
import type { ConnectionPool } from '../connection/connection-pool.ts';
import { LivenessMonitor } from '../connection/liveness.ts';
import { isWindowFull, mayLeave } from './core/leaving.ts';
import { Gathering } from './gathering.ts';
import { LeaderReach } from './leader-reach.ts';
import { isRefusal, lostWith } from './lost-stream.ts';
import type { PartitionProducer, WaitedBatch } from './partition-producer.ts';
import { writeOf } from './partition-write.ts';
import { ProduceStream } from './produce-stream.ts';
import { type SentBatch, type SentRequest, tellAnswer } from './sent-request.ts';

export interface LeaderSenderOptions {
  readonly address: string;
  readonly clock: Clock;
  readonly channels: ConnectionPool;
  /** How long the broker may wait for the level of one request. */
  readonly requestTimeoutMs: number;
  /** False while the codec is being loaded. */
  readonly isReady: () => boolean;
  /** No leader owed an answer when this turn began. */
  readonly areAllIdle: () => boolean;
  /** This leader owes no more answers. */
  readonly idle: () => void;
  readonly codec: () => CompressionCodec | undefined;
  /** Silence after which a broker that owes answers is asked. */
  readonly silenceMs: number;
  /** The broker did not behave as the metadata says: look for news. */
  readonly suspect: () => void;
  /** An answer that no send waits for: a failure at level `none`, or the denial of its whole stream. */
  readonly unawaited: (answer: ProduceResponse | HighwaterError) => void;
}

/** The id of requests at level `none`: nobody looks for them when an answer comes. */
const unanswered = 0;

export class LeaderSender {
  readonly address: string;
  readonly reach: LeaderReach;
  readonly #options: LeaderSenderOptions;
  readonly #ready = new Set<PartitionProducer>();
  readonly #requests = new SequenceMap<SentRequest>();
  #open: ProduceStream | undefined;
  #bytesInFlight = 0;
  #batchesInFlight = 0;
  #hasRoom = true;
  readonly #pumpSoon: () => void;
  readonly #silence: LivenessMonitor;
  readonly #gathering: Gathering;

  constructor(options: LeaderSenderOptions) {
    this.address = options.address;
    this.reach = new LeaderReach(options);
    this.#options = options;
    const { clock, channels, silenceMs } = options;
    this.#silence = new LivenessMonitor(clock, channels.headers, silenceMs);
    this.#gathering = new Gathering(clock, () => this.pump());
    this.#pumpSoon = oncePerTick(clock, () => this.pump());
  }

  /** It owes an answer. */
  get isBusy(): boolean {
    return this.#requests.size > 0;
  }

  /** Sent and not answered. */
  get bytesInFlight(): number {
    return this.#bytesInFlight;
  }

  /** The partition may have something to send; it leaves with what this turn brings. */
  enqueue(partition: PartitionProducer): void {
    this.#ready.add(partition);
    this.#pumpSoon();
  }

  /** Opens the stream before there is anything to send. */
  connect(): void {
    this.#stream();
  }

  /** The partition has another leader: what is on its way here counts as maybe written. */
  abandon(partition: PartitionProducer): void {
    this.#ready.delete(partition);
    const error = new HighwaterError('LEADERSHIP_LOST', `${this.address} leads no more`);
    for (const { batches } of this.#requests.values()) {
      for (const sent of batches) {
        if (sent.partition === partition) partition.refused(sent.batch, sent.attempt, error);
      }
    }
  }

  /** Called from time to time while anything is sent or waits. */
  checkSilence(nowMs: number): void {
    const { silenceMs, suspect } = this.#options;
    if (this.#open?.takeDoubt(nowMs) === true) suspect();
    if (this.#requests.size === 0) return;
    // The metadata may come from the same broker: it has to be live before the next leader is chosen.
    if (this.#silence.silentForMs(nowMs) >= silenceMs / 4) suspect();
    if (this.#open !== undefined) void this.#examine(nowMs, this.#open);
  }

  /** All has its outcome and nothing more is sent: resolves once that has arrived too which nobody answers. */
  async finish(): Promise<void> {
    await this.#open?.finish();
  }

  close(): void {
    this.reach.close();
    this.#gathering.end();
    this.#open?.cancel();
    this.#open = undefined;
    this.#requests.clear();
    this.#ready.clear();
  }

  /** Sends what may leave. */
  pump(): void {
    const { clock, isReady, areAllIdle } = this.#options;
    while (this.#hasRoom && isReady()) {
      const nowMs = clock.now();
      const load = {
        areAllIdle: areAllIdle(),
        requestsInFlight: this.#requests.size,
        bytesInFlight: this.#bytesInFlight,
        batchesInFlight: this.#batchesInFlight,
        bytesGathered: 0,
        gatheredMs: this.#gathering.gatheredMs(nowMs),
      };
      const enough = isWindowFull(load) ? 1 : limits.targetRpcMessageBytes;
      load.bytesGathered = this.#gathered(nowMs, enough);
      const mayGo = mayLeave(load);
      if (!mayGo && load.bytesGathered > 0) this.#gathering.wait(nowMs);
      else this.#gathering.end();
      if (!mayGo) return;
      this.#sendMessage(nowMs);
    }
  }

  /** Bytes that may leave, counted until they are enough; forgets partitions that have none. */
  #gathered(nowMs: number, enough: number): number {
    let bytes = 0;
    for (const partition of this.#ready) {
      const ready = partition.queue.bytesReady(nowMs, enough - bytes);
      if (ready === 0 || partition.sender !== this) this.#ready.delete(partition);
      else bytes += ready;
      if (bytes >= enough) break;
    }
    return bytes;
  }

  /** One message: the ready partitions in turn, all at the acks level of the first. */
  #sendMessage(nowMs: number): void {
    const stream = this.#stream();
    let acks: Acks | undefined;
    let bytes = 0;
    // Who has less time left is told here when it is over; the others have theirs.
    let leftMs = 0;
    const writes: PartitionWrite[] = [];
    const parts: Buffer[] = [];
    const sent: SentBatch[] = [];
    // Once a batch does not fit, the message leaves: it is not filled up with what has only just begun.
    let isFull = false;
    for (const partition of this.#ready) {
      // Not all were looked at when the bytes were counted: one may have another leader by now.
      while (partition.sender === this) {
        const batch = partition.queue.next(nowMs);
        if (batch === undefined) break;
        acks ??= batch.plan.acks;
        isFull = bytes > 0 && bytes + batch.byteLength > limits.maxCoalescedBytes;
        if (batch.plan.acks !== acks || isFull) break;
        const part = this.#take(partition, batch);
        bytes += part.length;
        leftMs = Math.max(leftMs, batch.plan.deadlineMs - nowMs);
        parts.push(part);
        sent.push({ partition, batch, attempt: batch.attempts });
        writes.push(writeOf(partition, batch, part.length));
      }
      if (isFull) break;
    }
    if (acks === undefined) return;
    const timeoutMs = Math.max(1, Math.ceil(Math.min(leftMs, this.#options.requestTimeoutMs)));
    // What follows an unanswered request does not excuse the silence.
    if (!this.isBusy) this.#silence.recordSend(nowMs);
    const requestId = acks === 'none' ? unanswered : this.#requests.add({ batches: sent, bytes });
    this.#hasRoom = stream.send({ requestId, acks, timeoutMs, partitions: writes, batches: parts });
    if (acks === 'none') for (const { partition, batch } of sent) partition.left(batch);
    this.#takeTurns(sent);
  }

  /** Partitions that were served go to the end of the circle. */
  #takeTurns(sent: readonly SentBatch[]): void {
    for (const { partition } of sent) {
      if (!this.#ready.delete(partition)) continue;
      this.#ready.add(partition);
    }
  }

  #take(partition: PartitionProducer, batch: WaitedBatch): Buffer {
    if (batch.state === 'open') partition.filled(batch);
    const part = partition.queue.send(batch, this.#options.codec());
    // Before the next partition is chosen for records without a key.
    if (batch.plan.acks !== 'none') {
      this.#bytesInFlight += part.length;
      this.#batchesInFlight++;
    }
    partition.sealed(batch);
    return part;
  }

  #stream(): ProduceStream {
    if (this.#open !== undefined) return this.#open;
    const shared = this.#options.channels.shared(this.address, 'produce');
    this.#open = new ProduceStream(shared, {
      onMessage: (response) => this.#onResponse(response),
      onDenied: this.#options.unawaited,
      onDrain: () => {
        this.#hasRoom = true;
        this.pump();
      },
      onClose: (error) => this.#onClose(shared.channel, error),
    });
    return this.#open;
  }

  #onResponse(response: ProduceResponse): void {
    this.#silence.recordResponse();
    this.reach.heard();
    const request = this.#requests.take(response.requestId);
    if (request === undefined) return this.#options.unawaited(response);
    this.#bytesInFlight -= request.bytes;
    this.#batchesInFlight -= request.batches.length;
    tellAnswer(request, response, this.#options.suspect);
    this.pump();
    if (this.#requests.size === 0) this.#options.idle();
  }

  async #examine(nowMs: number, stream: ProduceStream): Promise<void> {
    if (await stream.isLost(this.#silence, nowMs))
      this.#onClose(stream.channel, new HighwaterError('CONNECTION_LOST', 'it does not answer'));
  }

  /** The stream is over: everything on it failed, each as far as is known. */
  #onClose(channel: RpcChannel, reason: HighwaterError | undefined): void {
    if (this.#open?.channel !== channel) return;
    this.#open = undefined;
    this.#hasRoom = true;
    // After an orderly end or a refusal other producers may still be owed answers on the same channel.
    if (reason !== undefined && !isRefusal(reason)) {
      this.#options.channels.drop(channel);
      this.reach.lost();
    }
    this.#options.suspect();
    const error = lostWith(reason, this.address);
    const requests = this.#requests.values();
    this.#requests.clear();
    this.#bytesInFlight = 0;
    this.#batchesInFlight = 0;
    for (const { batches } of requests) {
      for (const { partition, batch, attempt } of batches) partition.refused(batch, attempt, error);
    }
    this.#options.idle();
  }
}
