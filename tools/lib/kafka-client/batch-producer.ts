/**
 * An idempotent producer for one topic. It does not linger: records wait only for the end of the tick,
 * or for one of their leader's five request slots. After a retriable error, a partition sends nothing
 * until its requests have returned and the leaders are known again. Any other error ends the producer.
 */

import { partitionForKey } from '../../../client/producer/core/partitioner.ts';
import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { initProducerIdApi, produceApi } from '../../../proto/kafka/messages/records.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { BatchBuilder, type BatchSeal } from '../../../proto/records/batch-builder.ts';
import { findCodec, loadCompression } from '../../../proto/records/compression/codecs.ts';
import { type CompressionName, compressionId } from '../../../proto/records/compression-id.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { oncePerTick } from '../../../proto/runtime/tick.ts';
import { checkKafkaResult, isKafkaError, toKafkaError } from './errors.ts';
import { type KafkaClient, kafkaTimeoutMs, retryDelayMs } from './kafka-client.ts';

export interface BatchProducerOptions {
  readonly topic: string;
  /** 1 for the leader alone, or -1 for all in-sync replicas. */
  readonly acks: 1 | -1;
  readonly compression: CompressionName;
  /** The uncompressed size of a full batch. A larger record gets a batch of its own. */
  readonly batchBytes: number;
}

export interface KafkaRecord {
  readonly key?: string;
  readonly value: Buffer;
  /** By default the hash of the key. Records without a key share one partition per call. */
  readonly partition?: number;
}

/** One call of `send`. */
interface Send {
  pendingBatches: number;
  resolve(): void;
  reject(error: unknown): void;
}

interface Batch {
  readonly builder: BatchBuilder;
  readonly sends: Send[];
  readonly deadlineMs: number;
  /** Set when it is first sent. It takes no more records then. */
  bytes?: Buffer;
  isInFlight: boolean;
}

interface Partition {
  readonly index: number;
  /** The unacknowledged batches, oldest first. */
  readonly batches: Batch[];
  nextSequence: number;
  /** Kafka accepts any sequence from a new producer, so a second batch could overtake a refused first. */
  hasAcknowledgement: boolean;
  isRecovering: boolean;
}

/** Brokers recognise the retries of a producer's last five batches. */
const maxRequestsInFlight = 5;
/** Generous room for the batch header, and for a record's key and framing. */
const overheadBytes = 256;

export class BatchProducer {
  readonly #client: KafkaClient;
  readonly #options: BatchProducerOptions;
  readonly #identity: Omit<BatchSeal, 'baseSequence'>;
  readonly #partitions: readonly Partition[];
  readonly #requestsInFlight = new Map<number, number>();
  readonly #scheduleSend = oncePerTick(nodeClock, () => this.#sendReady());
  #leaders: readonly number[];
  #refreshing: Promise<void> | undefined;
  #failure: HighwaterError | undefined;
  #sendCount = 0;

  private constructor(
    client: KafkaClient,
    options: BatchProducerOptions,
    identity: Omit<BatchSeal, 'baseSequence'>,
    leaders: readonly number[],
  ) {
    this.#client = client;
    this.#options = options;
    this.#identity = identity;
    this.#leaders = leaders;
    const state = { nextSequence: 0, hasAcknowledgement: false, isRecovering: false };
    this.#partitions = leaders.map((_, index) => ({ index, batches: [], ...state }));
  }

  static async open(client: KafkaClient, options: BatchProducerOptions): Promise<BatchProducer> {
    await loadCompression(options.compression);
    const leaders = await client.leadersOf(options.topic);
    const { producerId, producerEpoch } = await client.retry(async () => {
      const request = { transactionalId: null, transactionTimeoutMs: kafkaTimeoutMs };
      const response = await client.sendToController(initProducerIdApi, request);
      checkKafkaResult('requesting a producer ID', response);
      return response;
    });
    const codec = findCodec(compressionId(options.compression));
    return new BatchProducer(client, options, { producerId, producerEpoch, codec }, leaders);
  }

  /** Resolves once all of the records, of which there must be at least one, are acknowledged. */
  send(records: readonly KafkaRecord[]): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== undefined) return reject(this.#failure);
      const send = { pendingBatches: 0, resolve, reject };
      const count = this.#partitions.length;
      const [sticky, nowMs] = [this.#sendCount++ % count, nodeClock.wall()];
      for (const { key, value, partition } of records) {
        const index = partition ?? (key === undefined ? sticky : partitionForKey(key, count));
        const batches = this.#partitions[index]?.batches;
        if (batches === undefined) throw new RangeError(`there is no partition ${index}`);
        let batch = batches.at(-1);
        if (!batch || batch.bytes !== undefined || !batch.builder.append(nowMs, key, value)) {
          batch = this.#createBatch(value.length + overheadBytes, records.length);
          batch.builder.append(nowMs, key, value);
          batches.push(batch);
        }
        if (batch.sends.at(-1) === send) continue;
        batch.sends.push(send);
        send.pendingBatches++;
      }
      this.#scheduleSend();
    });
  }

  #createBatch(recordBytes: number, recordCount: number): Batch {
    const maxBytes = Math.max(this.#options.batchBytes, recordBytes);
    return {
      builder: new BatchBuilder({ maxBytes, expectedBytes: recordCount * recordBytes }),
      sends: [],
      deadlineMs: nodeClock.now() + kafkaTimeoutMs,
      isInFlight: false,
    };
  }

  /** Fills the free request slots. A request has at most one batch per partition. */
  #sendReady(): void {
    while (this.#failure === undefined) {
      const requests = new Map<number, Map<Partition, Batch>>();
      for (const partition of this.#partitions) {
        const leader = this.#leaders[partition.index] ?? -1;
        const batch = nextToSend(partition);
        if (batch && (this.#requestsInFlight.get(leader) ?? 0) < maxRequestsInFlight)
          requests.set(
            leader,
            (requests.get(leader) ?? new Map<Partition, Batch>()).set(partition, batch),
          );
      }
      if (requests.size === 0) return;
      for (const [leader, batches] of requests) void this.#produce(leader, batches);
    }
  }

  async #produce(leader: number, batches: ReadonlyMap<Partition, Batch>): Promise<void> {
    const { topic, acks } = this.#options;
    const partitionData = Array.from(batches, ([partition, batch]) => {
      batch.isInFlight = true;
      return { index: partition.index, records: (batch.bytes ??= this.#seal(partition, batch)) };
    });
    const request = { transactionalId: null, acks, timeoutMs: kafkaTimeoutMs };
    const errors = new Map<number, HighwaterError | undefined>();
    let unanswered = new HighwaterError('CONNECTION_LOST', `broker ${leader} omitted a partition`);
    this.#countRequests(leader, 1);
    try {
      const topicData = [{ name: topic, partitionData }];
      const { responses } = await this.#client.send(leader, produceApi, { topicData, ...request });
      for (const result of responses.flatMap(({ partitionResponses }) => partitionResponses)) {
        const isDuplicate = result.errorCode === kafkaErrors.DUPLICATE_SEQUENCE_NUMBER;
        const subject = `writing to ${topic}/${result.index}`;
        errors.set(result.index, isDuplicate ? undefined : toKafkaError(subject, result));
      }
    } catch (caught) {
      unanswered = HighwaterError.from(caught);
    }
    this.#countRequests(leader, -1);
    for (const [partition, batch] of batches) {
      const error = errors.has(partition.index) ? errors.get(partition.index) : unanswered;
      this.#settle(partition, batch, error);
    }
    this.#scheduleSend();
  }

  #countRequests(leader: number, change: number): void {
    this.#requestsInFlight.set(leader, (this.#requestsInFlight.get(leader) ?? 0) + change);
  }

  #seal(partition: Partition, { builder }: Batch): Buffer {
    const baseSequence = partition.nextSequence;
    partition.nextSequence = (baseSequence + builder.recordCount) % 2 ** 31;
    return builder.seal({ baseSequence, ...this.#identity });
  }

  #settle(partition: Partition, batch: Batch, error: HighwaterError | undefined): void {
    batch.isInFlight = false;
    if (error === undefined) {
      partition.hasAcknowledgement = true;
      partition.batches.splice(partition.batches.indexOf(batch), 1);
      for (const send of batch.sends) if (--send.pendingBatches === 0) send.resolve();
    } else {
      const followsRefused =
        partition.isRecovering && isKafkaError(error, 'OUT_OF_ORDER_SEQUENCE_NUMBER');
      if (!(error.retriable || followsRefused) || nodeClock.now() > batch.deadlineMs)
        return this.#fail(error);
      partition.isRecovering = true;
    }
    if (partition.isRecovering && !partition.batches.some(({ isInFlight }) => isInFlight))
      this.#recover(partition).catch((caught: unknown) => this.#fail(HighwaterError.from(caught)));
  }

  async #recover(partition: Partition): Promise<void> {
    this.#refreshing ??= sleep(nodeClock, retryDelayMs).then(async () => {
      this.#leaders = await this.#client.leadersOf(this.#options.topic);
      this.#refreshing = undefined;
    });
    await this.#refreshing;
    partition.isRecovering = false;
    this.#scheduleSend();
  }

  #fail(error: HighwaterError): void {
    this.#failure ??= error;
    for (const { batches } of this.#partitions)
      for (const { sends } of batches) for (const send of sends) send.reject(this.#failure);
  }
}

function nextToSend({ batches, hasAcknowledgement, isRecovering }: Partition): Batch | undefined {
  if (isRecovering) return undefined;
  const at = batches.findIndex(({ isInFlight }) => !isInFlight);
  return at < (hasAcknowledgement ? maxRequestsInFlight : 1) ? batches[at] : undefined;
}
