/**
 * Acquires records from the leaders of a worker's partitions, while the worker has demand for them.
 *
 * Requests are left to finish when they are no longer needed. Cancelling one could lose a response,
 * whose records would wait until a later request reports the loss.
 */
import {
  deliveryService,
  type LostDeliveries,
  type ReceivedPartition,
  type ReceivePartition,
  type ReceiveResponse,
} from '../../proto/generated/highwater/v1/delivery.ts';
import type { TopicPartitions } from '../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { failureToError } from '../../proto/model/failure.ts';
import { groupBy } from '../../proto/model/group-by.ts';
import { partitionKey } from '../../proto/model/ids.ts';
import { offset } from '../../proto/model/offset.ts';
import { isCompressionLoaded, loadCompression } from '../../proto/records/compression/codecs.ts';
import { compressionNames } from '../../proto/records/compression-id.ts';
import { backoffDelayMs } from '../../proto/runtime/backoff.ts';
import type { RpcChannel } from '../../proto/runtime/rpc.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { oncePerTick } from '../../proto/runtime/tick.ts';
import { stallMs } from '../client-log.ts';
import { withDistance } from '../connection/distance.ts';
import { isDenial, isTransient } from '../errors.ts';
import { addressOf, leaderOf } from '../metadata/cluster-view.ts';
import { scanBatches } from '../reader/fetch-buffer.ts';
import { ReadBatch, ReadRecord } from '../records/read-record.ts';
import { planReceives } from './core/receive-plan.ts';
import { type WorkerContext, warnStalled } from './worker-context.ts';

export interface ReceivedRecord {
  readonly record: ReadRecord;
  readonly attempt: number;
  readonly maxAttempts: number;
  /** The number of the request that received it, which identifies the delivery to any leader. */
  readonly delivery: number;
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
/** Added to the long poll. It has room for a first call. */
const responseTimeoutMs = 10_000;
const releaseTimeoutMs = 1_000;
const maxResponseBytes = 1024 * 1024;
const maxDeliveryNumber = 2 ** 32 - 1;
/** The limit for one partition. Later failures of a series have rarely reached a leader. */
const maxLostDeliveries = 8;
const retryDelays = { minMs: 20, maxMs: 500 };

export class Receiver {
  /** Call this when the sink's demand has grown. */
  readonly receiveSoon: () => void;
  readonly #context: WorkerContext;
  readonly #sink: RecordSink;
  readonly #channels = new Map<string, RpcChannel>();
  readonly #inFlight = new Set<Promise<void>>();
  readonly #stopWatching: () => void;
  /** By partition, the failed requests for which a leader may have acquired records. */
  readonly #lost = new Map<string, LostDeliveries>();
  /** The partitions that records have come from. They may have other leaders by now. */
  readonly #sources = new Map<string, ReceivePartition>();
  #assigned: readonly TopicPartitions[] = [];
  #leaders = new Map<string, Leader>();
  #requestCount = 0;
  /**
   * The one leader that may send suspects. Holding suspects from two leaders would let one that
   * crashes this process use up the attempts of another.
   */
  #suspectSource: Leader | undefined;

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
    const { channels, metadata, queue, memberId, runtime } = this.#context;
    this.#stopWatching();
    for (const channel of this.#channels.values()) channels.drop(channel);
    const leaders = [...this.#sources.values(), ...this.#lost.values()].flatMap(
      ({ topicId, partition }) => leaderOf(metadata.view, topicId, partition)?.broker ?? [],
    );
    await Promise.allSettled(
      Array.from(new Set([...this.#channels.keys(), ...leaders.map(addressOf)]), (address) =>
        channels.call(
          address,
          deliveryService.releaseWorker,
          { queue, memberId },
          { timeoutMs: withDistance(runtime, releaseTimeoutMs, address) },
        ),
      ),
    );
  }

  #sendRequests(): void {
    const leaders = [...this.#leaders.values()];
    const source = this.#suspectSource;
    if (source === undefined || (source.requested === 0 && !leaders.includes(source)))
      this.#passSuspectTurn();
    const suspectSource = this.#suspectSource;
    leaders.sort((a, b) => a.lastRequest - b.lastRequest);
    for (const [leader, count] of planReceives(leaders, this.#sink.demand)) {
      leader.requested = count;
      leader.lastRequest = ++this.#requestCount;
      const request = this.#receive(leader, leader !== suspectSource)
        .catch((caught: unknown) => this.#onError(leader, HighwaterError.from(caught)))
        .then((hadSuspect) => {
          if (leader === suspectSource && hadSuspect !== true) this.#passSuspectTurn();
          leader.requested = 0;
          this.#inFlight.delete(request);
          this.receiveSoon();
        });
      this.#inFlight.add(request);
    }
  }

  #passSuspectTurn(): void {
    if (this.#sink.holdsSuspect) return;
    const leaders = [...this.#leaders.values()];
    const index = this.#suspectSource === undefined ? -1 : leaders.indexOf(this.#suspectSource);
    this.#suspectSource = leaders[(index + 1) % leaders.length];
  }

  /** Makes one request, and resolves to whether it brought a suspect. */
  async #receive(leader: Leader, skipSuspects: boolean): Promise<boolean> {
    const { clock } = this.#context.runtime;
    const maxWaitMs = leader.hasBacklog ? 0 : longPollMs;
    const sentAtMs = clock.now();
    const delivery = (leader.lastRequest % maxDeliveryNumber) + 1;
    const { partitions, batches, lockMs, maxAttempts } = await this.#call(leader, {
      maxWaitMs,
      skipSuspects,
      delivery,
    });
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
          delivery,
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
    {
      maxWaitMs,
      skipSuspects,
      delivery,
    }: { maxWaitMs: number; skipSuspects: boolean; delivery: number },
  ): Promise<ReceiveResponse> {
    const { channels, queue, memberId, signal } = this.#context;
    const channel = this.#channels.get(address) ?? channels.openDedicated(address, 'fetch');
    this.#channels.set(address, channel);
    const lost =
      this.#lost.size === 0 ? [] : partitions.flatMap((each) => this.#lost.get(keyOf(each)) ?? []);
    try {
      const response = await channel.unary(
        deliveryService.receive,
        {
          queue,
          memberId,
          partitions,
          maxRecords: requested,
          maxBytes: maxResponseBytes,
          maxWaitMs,
          skipSuspects,
          delivery,
          lost,
        },
        { timeoutMs: maxWaitMs + responseTimeoutMs, headers: channels.headers, signal },
      );
      this.#noteOutcomes(response, delivery, lost);
      return response;
    } catch (caught) {
      for (const partition of partitions) this.#noteLost(partition, delivery);
      // A hung connection never recovers, so the next request opens a new one.
      if (this.#channels.get(address) === channel) this.#channels.delete(address);
      channels.drop(channel);
      throw channels.toCallerError(address, HighwaterError.from(caught));
    }
  }

  /** Notes what a response did for each partition, and forgets the losses that its leader now knows. */
  #noteOutcomes(
    { partitions }: ReceiveResponse,
    delivery: number,
    reported: readonly LostDeliveries[],
  ): void {
    for (const { topicId, partition, failure } of partitions) {
      const id = { topicId, partition };
      if (failure === undefined) this.#sources.set(keyOf(id), id);
      else this.#noteLost(id, delivery);
    }
    for (const lost of reported)
      if (this.#lost.get(keyOf(lost)) === lost) this.#lost.delete(keyOf(lost));
  }

  #noteLost(partition: ReceivePartition, delivery: number): void {
    const earlier =
      this.#lost.get(keyOf(partition))?.deliveries.slice(0, maxLostDeliveries - 1) ?? [];
    this.#lost.set(keyOf(partition), { ...partition, deliveries: [...earlier, delivery] });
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

function keyOf({ topicId, partition }: ReceivePartition): string {
  return partitionKey(topicId, partition);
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
