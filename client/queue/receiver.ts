/**
 * Acquires records from the leaders of a worker's partitions, while the worker has demand for them.
 *
 * Requests are left to finish when they are no longer needed. Cancelling one could lose a response,
 * whose records would wait until a later request reports the loss.
 */
import {
  deliveryService,
  type ReceivedPartition,
  type ReceivePartition,
  type ReceiveRequest,
  type ReceiveResponse,
} from '../../proto/generated/highwater/v1/delivery.ts';
import type { TopicPartitions } from '../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { failureToError } from '../../proto/model/failure.ts';
import { partitionKey } from '../../proto/model/ids.ts';
import { offset } from '../../proto/model/offset.ts';
import { isCompressionLoaded, loadCompression } from '../../proto/records/compression/codecs.ts';
import { compressionNames } from '../../proto/records/compression-id.ts';
import { backoffDelayMs } from '../../proto/runtime/backoff.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { oncePerTick } from '../../proto/runtime/tick.ts';
import { stallMs } from '../client-log.ts';
import { withDistance } from '../connection/distance.ts';
import { isDenial, isTransient } from '../errors.ts';
import { addressOf, leaderOf } from '../metadata/cluster-view.ts';
import { scanBatches } from '../reader/fetch-buffer.ts';
import { ReadBatch, ReadRecord } from '../records/read-record.ts';
import { addLostDelivery, type LostDelivery } from './core/lost-deliveries.ts';
import type { Load, Prefetch, Supply } from './core/prefetch.ts';
import { type Demand, planReceives, totalOf } from './core/receive-plan.ts';
import type { WorkStreams } from './work-streams.ts';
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
  /** Undefined while the worker wants no records. */
  readonly load: Load | undefined;
  readonly holdsSuspect: boolean;
  add(received: ReceivedRecord): void;
  flushVerdicts(): void;
}

/** A broker with the assigned partitions that it leads. It is replaced when those change. */
interface Leader {
  readonly address: string;
  readonly partitions: readonly ReceivePartition[];
  hasBacklog: boolean;
  advice: Supply['advice'];
  requested: Demand | undefined;
  /** The sequence number of the last request to this leader. */
  lastRequest: number;
  failures: { readonly sinceMs: number; count: number } | undefined;
}

interface Losses extends ReceivePartition {
  readonly failed: readonly LostDelivery[];
}

/** How long a leader waits for a record, and therefore how long closing an idle worker can take. */
const longPollMs = 1_000;
/** Added to the long poll's wait. Long enough to connect and make the call. */
const responseTimeoutMs = 10_000;
const releaseTimeoutMs = 1_000;
const maxResponseBytes = 1024 * 1024;
const maxDeliveryNumber = 2 ** 32 - 1;
const retryDelays = { minMs: 20, maxMs: 500 };

export class Receiver {
  /** Call this when the sink's demand has grown. */
  readonly receiveSoon: () => void;
  readonly #context: WorkerContext;
  readonly #sink: RecordSink;
  readonly #streams: WorkStreams;
  readonly #prefetch: Prefetch;
  readonly #inFlight = new Set<Promise<void>>();
  readonly #stopWatching: () => void;
  /** By partition, the failed requests for which a leader may have acquired records. */
  readonly #lost = new Map<string, Losses>();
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

  constructor(context: WorkerContext, sink: RecordSink, streams: WorkStreams, prefetch: Prefetch) {
    this.#context = context;
    this.#streams = streams;
    this.#prefetch = prefetch;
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
    for (const [broker, partitions] of Map.groupBy(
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
          advice: undefined,
          requested: undefined,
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
    const { addresses } = this.#streams;
    this.#streams.close();
    const leaders = [...this.#sources.values(), ...this.#lost.values()].flatMap(
      ({ topicId, partition }) => leaderOf(metadata.view, topicId, partition)?.broker ?? [],
    );
    await Promise.allSettled(
      Array.from(new Set([...addresses, ...leaders.map(addressOf)]), (address) =>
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
    // Send job results first: a finished job can unblock the next job with its key, or the next suspect.
    this.#sink.flushVerdicts();
    const leaders = [...this.#leaders.values()];
    const source = this.#suspectSource;
    if (source === undefined || (source.requested === undefined && !leaders.includes(source)))
      this.#passSuspectTurn();
    const suspectSource = this.#suspectSource;
    leaders.sort((a, b) => a.lastRequest - b.lastRequest);
    for (const [leader, demand] of this.#plan(leaders)) {
      leader.requested = demand;
      leader.lastRequest = ++this.#requestCount;
      const request = this.#receive(leader, demand, leader !== suspectSource)
        .catch((caught: unknown) => this.#onError(leader, HighwaterError.from(caught)))
        .then((keepsTurn) => {
          if (leader === suspectSource && keepsTurn !== true) this.#passSuspectTurn();
          leader.requested = undefined;
          this.#inFlight.delete(request);
          this.receiveSoon();
        });
      this.#inFlight.add(request);
    }
  }

  #plan(leaders: readonly Leader[]): Map<Leader, Demand> {
    const { load } = this.#sink;
    if (load === undefined) return new Map();
    const plan = planReceives(leaders, this.#prefetch.demand(load, leaders));
    if (this.#lost.size === 0 || load.buffered > this.#prefetch.reserve) return plan;
    // Only a request can report a lost delivery, whose jobs must not wait until this worker is free.
    for (const leader of leaders)
      if (!plan.has(leader) && !leader.requested && this.#lostAt(leader).length > 0)
        plan.set(leader, { needed: 0, prefetch: 1 });
    return plan;
  }

  #lostAt({ partitions }: Leader): Losses[] {
    if (this.#lost.size === 0) return [];
    return partitions.flatMap((each) => this.#lost.get(keyOf(each)) ?? []);
  }

  #passSuspectTurn(): void {
    if (this.#sink.holdsSuspect) return;
    const leaders = [...this.#leaders.values()];
    const index = this.#suspectSource === undefined ? -1 : leaders.indexOf(this.#suspectSource);
    this.#suspectSource = leaders[(index + 1) % leaders.length];
  }

  /** Makes one request, and resolves to whether the leader may soon send a suspect. */
  async #receive(leader: Leader, demand: Demand, skipSuspects: boolean): Promise<boolean> {
    const { clock } = this.#context.runtime;
    const maxWaitMs = leader.hasBacklog ? 0 : longPollMs;
    const sentAtMs = clock.now();
    const delivery = (leader.lastRequest % maxDeliveryNumber) + 1;
    const { partitions, batches, lockMs, maxAttempts, suitsPrefetch, hasSuspects } =
      await this.#call(leader, {
        maxRecords: totalOf(demand),
        prefetch: demand.prefetch,
        maxWaitMs,
        skipSuspects,
        delivery,
      });
    const tookMs = clock.now() - sentAtMs;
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
    if (maxWaitMs === 0 && count > 0) this.#prefetch.onReceived(tookMs);
    leader.hasBacklog = count >= totalOf(demand);
    leader.advice = { suitsPrefetch, hasSuspects };
    if (error === undefined) leader.failures = undefined;
    else if (count === 0) await this.#backOff(leader, error);
    const isUntried = maxWaitMs === 0 && hasSuspects === true;
    return isUntried || partitions.some(({ isSuspect }) => isSuspect === true);
  }

  async #call(
    leader: Leader,
    limits: Pick<ReceiveRequest, 'maxRecords' | 'prefetch' | 'maxWaitMs' | 'skipSuspects'> & {
      readonly delivery: number;
    },
  ): Promise<ReceiveResponse> {
    const { queue, memberId } = this.#context;
    const { address, partitions } = leader;
    const reported = this.#lostAt(leader);
    const lost = reported.map(({ failed, ...id }) => ({
      ...id,
      deliveries: failed.map(({ number }) => number),
    }));
    try {
      const response = await this.#streams.receive(
        address,
        { ...limits, queue, memberId, partitions, maxBytes: maxResponseBytes, lost },
        limits.maxWaitMs + responseTimeoutMs,
      );
      this.#noteOutcomes(response, limits.delivery, reported);
      return response;
    } catch (caught) {
      const mayHaveRecords = HighwaterError.from(caught).mayHaveBeenApplied;
      for (const partition of partitions)
        this.#noteLost(partition, { number: limits.delivery, mayHaveRecords });
      throw caught;
    }
  }

  /** Notes what a response did for each partition, and forgets the losses that its leader has stored. */
  #noteOutcomes(
    { partitions }: ReceiveResponse,
    delivery: number,
    reported: readonly Losses[],
  ): void {
    for (const { topicId, partition, failure } of partitions) {
      const id = { topicId, partition };
      if (failure === undefined) this.#sources.set(keyOf(id), id);
      else this.#noteLost(id, { number: delivery, mayHaveRecords: failure.maybeWritten });
    }
    for (const lost of reported)
      if (this.#lost.get(keyOf(lost)) === lost) this.#lost.delete(keyOf(lost));
  }

  #noteLost(partition: ReceivePartition, delivery: LostDelivery): void {
    const earlier = this.#lost.get(keyOf(partition))?.failed ?? [];
    this.#lost.set(keyOf(partition), { ...partition, failed: addLostDelivery(earlier, delivery) });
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
    leader.advice = undefined;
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
