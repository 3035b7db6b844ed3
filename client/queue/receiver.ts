/**
 * Acquires records from the leaders of a worker's partitions, while the worker has demand for them.
 *
 * Requests are left to finish when they are no longer needed. Cancelling one could lose a response,
 * whose records would wait for their locks to expire and be charged an attempt.
 */
import {
  deliveryService,
  type ReceivedPartition,
  type ReceivePartition,
  type ReceiveResponse,
} from '../../proto/generated/highwater/v1/delivery.ts';
import type { TopicPartitions } from '../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { failureToError } from '../../proto/model/failure.ts';
import { groupBy } from '../../proto/model/group-by.ts';
import { offset } from '../../proto/model/offset.ts';
import { isCompressionLoaded, loadCompression } from '../../proto/records/compression/codecs.ts';
import { compressionNames } from '../../proto/records/compression-id.ts';
import { backoffDelayMs } from '../../proto/runtime/backoff.ts';
import type { RpcChannel } from '../../proto/runtime/rpc.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { oncePerTick } from '../../proto/runtime/time-slicing.ts';
import { stallMs } from '../client-log.ts';
import { isDenial, isTransient } from '../errors.ts';
import { addressOf, leaderOf } from '../metadata/cluster-view.ts';
import { scanBatches } from '../reader/fetch-buffer.ts';
import { ReadBatch, ReadRecord } from '../reader/read-record.ts';
import { planReceives } from './core/receive-plan.ts';
import { type WorkerContext, warnStalled } from './worker-context.ts';

export interface ReceivedRecord {
  readonly record: ReadRecord;
  readonly attempt: number;
  readonly maxAttempts: number;
  /** Workers have vanished while they held this record. */
  readonly isSuspect: boolean;
  readonly lockMs: number;
  /** An estimate of when the lock began, on the scale of `clock.now()`. */
  readonly lockedAtMs: number;
}

interface RecordSink {
  /** How many more records the worker wants. */
  readonly demand: number;
  readonly holdsSuspect: boolean;
  add(received: ReceivedRecord): void;
}

/** A broker with the assigned partitions that it leads. It is replaced when those change. */
interface Leader {
  readonly address: string;
  readonly partitions: readonly ReceivePartition[];
  hasBacklog: boolean;
  requested: number;
  /** The sequence number of the last request to this leader. */
  lastRequest: number;
  failures: { readonly sinceMs: number; count: number } | undefined;
}

/** How long a leader waits for a record, and therefore how long closing an idle worker can take. */
const longPollMs = 1_000;
const responseTimeoutMs = 10_000;
const releaseTimeoutMs = 1_000;
const maxResponseBytes = 1024 * 1024;
const retryDelays = { minMs: 20, maxMs: 500 };

export class Receiver {
  /** Call this when the sink's demand has grown. */
  readonly receiveSoon: () => void;
  readonly #context: WorkerContext;
  readonly #sink: RecordSink;
  readonly #channels = new Map<string, RpcChannel>();
  readonly #inFlight = new Set<Promise<void>>();
  readonly #stopWatching: () => void;
  #assigned: readonly TopicPartitions[] = [];
  #leaders = new Map<string, Leader>();
  #requestCount = 0;
  /**
   * Selects the one leader that may send a suspect. Holding suspects from two leaders would let one
   * that crashes this process use up the attempts of the other.
   */
  #suspectTurn = 0;

  constructor(context: WorkerContext, sink: RecordSink) {
    this.#context = context;
    this.#sink = sink;
    this.receiveSoon = oncePerTick(context.runtime.clock, () => this.#sendRequests());
    this.#stopWatching = context.metadata.onChange(() => this.assign(this.#assigned));
  }

  assign(assigned: readonly TopicPartitions[]): void {
    const { view } = this.#context.metadata;
    const all = assigned.flatMap(({ topicId, partitions }) =>
      partitions.map((partition) => ({ topicId, partition })),
    );
    const previous = this.#leaders;
    this.#assigned = assigned;
    this.#leaders = new Map();
    for (const [broker, partitions] of groupBy(
      all,
      ({ topicId, partition }) => leaderOf(view, topicId, partition)?.broker,
    )) {
      if (broker === undefined) continue;
      const address = addressOf(broker);
      const key = JSON.stringify([address, partitions]);
      this.#leaders.set(
        key,
        previous.get(key) ?? {
          address,
          partitions,
          hasBacklog: false,
          requested: 0,
          lastRequest: 0,
          failures: undefined,
        },
      );
    }
    this.receiveSoon();
  }

  /** Resolves when the requests that are now in flight have ended. */
  async drain(): Promise<void> {
    await Promise.all(this.#inFlight);
  }

  /** Releases whatever the worker still holds, including records whose response was lost. */
  async close(): Promise<void> {
    const { channels, queue, memberId } = this.#context;
    this.#stopWatching();
    await Promise.allSettled(
      Array.from(this.#channels, ([address, channel]) => {
        channels.drop(channel);
        return channels.call(
          address,
          deliveryService.releaseWorker,
          { queue, memberId },
          { timeoutMs: releaseTimeoutMs },
        );
      }),
    );
  }

  #sendRequests(): void {
    const leaders = [...this.#leaders.values()];
    const suspectSource = leaders[this.#suspectTurn % leaders.length];
    leaders.sort((a, b) => a.lastRequest - b.lastRequest);
    for (const [leader, count] of planReceives(leaders, this.#sink.demand)) {
      leader.requested = count;
      leader.lastRequest = ++this.#requestCount;
      const request = this.#receive(leader, leader !== suspectSource)
        .catch((caught: unknown) => this.#onError(leader, HighwaterError.from(caught)))
        .then((hadSuspect) => {
          if (leader === suspectSource && hadSuspect !== true && !this.#sink.holdsSuspect)
            this.#suspectTurn++;
          leader.requested = 0;
          this.#inFlight.delete(request);
          this.receiveSoon();
        });
      this.#inFlight.add(request);
    }
  }

  /** Makes one request, and resolves to whether it brought a suspect. */
  async #receive(leader: Leader, skipSuspects: boolean): Promise<boolean> {
    const { clock } = this.#context.runtime;
    const maxWaitMs = leader.hasBacklog ? 0 : longPollMs;
    const sentAtMs = clock.now();
    const { partitions, batches, lockMs, maxAttempts } = await this.#call(
      leader,
      maxWaitMs,
      skipSuspects,
    );
    // If this process was paused, the response may be much older than it seems.
    const lockedAtMs = Math.min(clock.now(), sentAtMs + maxWaitMs);
    let unread = Buffer.concat(batches);
    let count = 0;
    let error: HighwaterError | undefined;
    for (const partition of partitions) {
      if (partition.failure !== undefined) error = failureToError(partition.failure);
      if (error !== undefined && isDenial(error)) this.#context.fail(error);
      const bytes = unread.subarray(0, partition.batchBytes);
      unread = unread.subarray(bytes.length);
      for (const { record, attempt } of await decodeAcquired(this.#context, partition, bytes)) {
        this.#sink.add({
          record,
          attempt,
          maxAttempts,
          lockMs,
          lockedAtMs,
          isSuspect: partition.isSuspect === true,
        });
        count++;
      }
    }
    leader.hasBacklog = count >= leader.requested;
    if (error === undefined) leader.failures = undefined;
    else if (count === 0) await this.#backOff(leader, error);
    return partitions.some(({ isSuspect }) => isSuspect === true);
  }

  async #call(
    { address, partitions, requested }: Leader,
    maxWaitMs: number,
    skipSuspects: boolean,
  ): Promise<ReceiveResponse> {
    const { channels, queue, memberId, signal } = this.#context;
    const channel = this.#channels.get(address) ?? channels.openDedicated(address, 'fetch');
    this.#channels.set(address, channel);
    try {
      return await channel.unary(
        deliveryService.receive,
        {
          queue,
          memberId,
          partitions,
          maxRecords: requested,
          maxBytes: maxResponseBytes,
          maxWaitMs,
          skipSuspects,
        },
        { timeoutMs: maxWaitMs + responseTimeoutMs, headers: channels.headers, signal },
      );
    } catch (caught) {
      // A hung connection never recovers, so the next request opens a new one.
      if (this.#channels.get(address) === channel) this.#channels.delete(address);
      channels.drop(channel);
      throw channels.toCallerError(address, HighwaterError.from(caught));
    }
  }

  async #onError(leader: Leader, error: HighwaterError): Promise<void> {
    if (this.#context.signal.aborted) return;
    if (isTransient(error)) await this.#backOff(leader, error);
    else this.#context.fail(error);
  }

  /** Delays the next request to a leader, and leaves its share of the demand to the others. */
  async #backOff(leader: Leader, error: HighwaterError): Promise<void> {
    const {
      runtime: { clock, random },
      metadata,
      counters,
      signal,
    } = this.#context;
    leader.hasBacklog = false;
    leader.failures ??= { sinceMs: clock.now(), count: 0 };
    counters.fetchRetries++;
    if (clock.now() - leader.failures.sinceMs >= stallMs)
      warnStalled(this.#context, `receive from ${leader.address}`, error);
    metadata.requestUpdate();
    this.receiveSoon();
    await sleep(clock, backoffDelayMs(random, ++leader.failures.count, retryDelays), signal).catch(
      () => undefined,
    );
  }
}

/** Returns the acquired records of a partition. Its batches may contain others too. */
async function decodeAcquired(
  { metadata, counters }: WorkerContext,
  { topicId, partition, acquired }: ReceivedPartition,
  bytes: Buffer,
): Promise<Pick<ReceivedRecord, 'record' | 'attempt'>[]> {
  const topic = metadata.view.topicsById.get(topicId)?.name;
  if (topic === undefined) return [];
  const place = { topicId, topic, partition, from: offset(0), to: undefined };
  counters.bytesFetched += bytes.length;
  const records = [];
  let index = 0;
  for (const header of scanBatches(bytes)) {
    if (!isCompressionLoaded(header.compression))
      await loadCompression(compressionNames[header.compression]);
    const cursor = new ReadBatch(place, bytes, header).cursor();
    while (cursor.next()) {
      let range = acquired[index];
      while (range !== undefined && range.lastOffset < cursor.offset) range = acquired[++index];
      if (range !== undefined && range.firstOffset <= cursor.offset)
        records.push({ record: new ReadRecord(place, cursor), attempt: range.attempt });
    }
  }
  return records;
}
