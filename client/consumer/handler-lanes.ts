/**
 * Runs handlers concurrently in lanes. Records with the same key share a lane and are handled in
 * order; records without a key go to the least loaded lane. A lane hands over a batch of records at
 * a time, which for a per-record handler has one.
 *
 * Invariant: a slow handler does not leave other lanes idle. While any lane has an empty queue,
 * busy lanes accept extra records (within memory limits) so that later ones can be dispatched.
 */
import { AsyncResource } from 'node:async_hooks';
import { copyTogether, RetentionMonitor } from '../../proto/model/primitives/buffer-retention.ts';
import { Queue } from '../../proto/model/primitives/queue.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { EventLoopGuard } from '../reader/event-loop-guard.ts';
import type { ReadRecord } from '../records/read-record.ts';
import { waitForCallback } from '../waiting.ts';
import { maxLookAhead } from './core/finished-records.ts';
import { type Delivery, isSuperseded, type RecordSource } from './record-source.ts';

export type RecordDelivery = Delivery<ReadRecord>;

/** The records of one call of the handler, in order. */
export interface HandlerBatch {
  readonly deliveries: readonly RecordDelivery[];
  /** These are one half of a batch that has failed. */
  readonly isHalf?: boolean;
}

export interface HandlerLanesOptions {
  readonly lanes: number;
  readonly clock: Clock;
  /** The size of a full batch, and how long a record waits for its batch to fill. */
  readonly maxRecords: number;
  readonly maxWaitMs: number;
  /** Limit on the queued records of all lanes together. */
  readonly maxQueuedBytes: number;
  /** Shared with the record source, because working through queued records must yield too. */
  readonly guard: EventLoopGuard;
  /**
   * Handles a batch, or returns the batches to handle in its place. It must stop retrying once
   * `isCancelled` returns true for one of the records.
   */
  readonly handle: (
    batch: HandlerBatch,
    isCancelled: (delivery: RecordDelivery) => boolean,
  ) => Promise<readonly HandlerBatch[] | void>;
  /** Called when in-flight records may have been cancelled. */
  readonly onRequeued: () => void;
  readonly onFailure: (error: unknown, deliveries: readonly RecordDelivery[]) => void;
}

/** A lane's normal queue length: enough to keep it busy while more records are read. */
const minQueueLength = 16;

interface Lane {
  readonly queue: Queue<RecordDelivery>;
  /** Records of paused partitions, in order. */
  readonly paused: RecordDelivery[];
  isRunning: boolean;
  inHandler: readonly RecordDelivery[] | undefined;
  /** When the first record of the next batch was queued. */
  fillingSinceMs: number;
  /** Ends the wait for a full batch. */
  endFilling: (() => void) | undefined;
}

export class HandlerLanes {
  readonly #options: HandlerLanesOptions;
  readonly #lanes: readonly Lane[];
  readonly #targetQueueLength: number;
  /** The number of lanes with an empty queue. */
  #emptyLanes: number;
  #queuedBytes = 0;
  readonly #retention: RetentionMonitor;
  #isStopped = false;
  #running = 0;
  readonly #capacityWaiters: (() => void)[] = [];
  readonly #idleWaiters: (() => void)[] = [];
  /** Set while the only lane takes records itself. The caller of `push` holds none then, so their order is kept. */
  #pulling: { readonly source: RecordSource; readonly resume: () => void } | undefined;
  /**
   * Bound to the run's async context, so handlers do not inherit the trace of a `resume` caller.
   */
  readonly #startInRunContext = AsyncResource.bind((lane: Lane) => this.#start(lane));

  constructor(options: HandlerLanesOptions) {
    this.#options = options;
    this.#emptyLanes = options.lanes;
    this.#targetQueueLength = Math.max(minQueueLength, options.maxRecords);
    this.#retention = new RetentionMonitor(options.maxQueuedBytes);
    this.#lanes = Array.from({ length: options.lanes }, () => ({
      queue: new Queue<RecordDelivery>(),
      paused: [],
      isRunning: false,
      inHandler: undefined,
      fillingSinceMs: 0,
      endFilling: undefined,
    }));
  }

  /** The records currently in handlers. */
  inHandler(): ReadRecord[] {
    return this.#lanes.flatMap(({ inHandler = [] }) => inHandler.map(({ item }) => item));
  }

  /** Queues a record, waiting for capacity if necessary. */
  async push(delivery: RecordDelivery): Promise<void> {
    const lane = this.#selectLane(delivery.item);
    while (!this.#hasCapacity(lane, delivery)) {
      // No batch can grow until a handler has finished.
      if (this.#options.maxRecords > 1) for (const { endFilling } of this.#lanes) endFilling?.();
      await new Promise<void>((resolve) => this.#capacityWaiters.push(resolve));
    }
    this.#limitRetainedMemory(delivery.item);
    if (lane.queue.length >= this.#targetQueueLength) detachFromBatch(delivery.item);
    this.#enqueue(lane, delivery);
    this.#start(lane);
  }

  /**
   * Lets a sole lane of single records take them from the source while it can, which needs no queue. The
   * caller must not use the source until this resolves.
   */
  pullFrom(source: RecordSource): Promise<void> | undefined {
    const isSequential = this.#lanes.length === 1 && this.#options.maxRecords === 1;
    if (!isSequential || this.#running === 0 || this.#isStopped) return undefined;
    return new Promise((resume) => {
      this.#pulling = { source, resume };
      // A slow handler must not hide the source's failure or end from the caller.
      source.onceStopped(this.#endPulling);
    });
  }

  readonly #endPulling = (): void => {
    this.#pulling?.resume();
    this.#pulling = undefined;
  };

  /** Starts no more handlers, and resolves when the running ones have finished. */
  stop(): Promise<void> {
    this.#isStopped = true;
    this.#endPulling();
    this.requeue();
    if (this.#running === 0) return Promise.resolve();
    return new Promise((resolve) => this.#idleWaiters.push(resolve));
  }

  /**
   * Re-examines all queued records. Drops those whose partition was revoked or moved, and parks
   * those of paused partitions so that they do not use up capacity.
   */
  requeue(): void {
    for (const lane of this.#lanes) {
      // Parked records go first, because they are older than queued ones of the same partition.
      const all = lane.paused.splice(0);
      for (let next = this.#dequeue(lane); next !== undefined; next = this.#dequeue(lane))
        all.push(next);
      for (const delivery of all) this.#enqueue(lane, delivery);
      if (lane.queue.length === 0) lane.endFilling?.();
      // Defer, so that `resume` does not run handlers synchronously.
      if (lane.queue.length > 0 && !lane.isRunning)
        queueMicrotask(() => this.#startInRunContext(lane));
    }
    wake(this.#capacityWaiters);
    this.#options.onRequeued();
  }

  /**
   * Records in a short queue are not copied on arrival. Copy them if they retain too much memory.
   */
  #limitRetainedMemory({ key, value, headers }: ReadRecord): void {
    const view = value ?? key ?? headers[0]?.value;
    if (!view || !this.#retention.track(view)) return;
    const byLane = this.#lanes.map(({ queue, paused }) =>
      [...queue, ...paused].map(({ item }) => item),
    );
    if (!this.#retention.shouldCopy(byLane.flat().flatMap(recordBuffers))) return;
    for (const records of byLane) copyRecordsTogether(records);
  }

  /** A record that will be dropped or parked needs no capacity. */
  #hasCapacity(lane: Lane, delivery: RecordDelivery): boolean {
    if (this.#isCancelled(delivery) || delivery.owned.isPaused) return true;
    if (delivery.tracker.distanceAhead(delivery.offset) >= maxLookAhead) return false;
    if (!lane.isRunning) return true;
    if (this.#queuedBytes >= this.#options.maxQueuedBytes) return false;
    return lane.queue.length < this.#targetQueueLength || this.#emptyLanes > 0;
  }

  readonly #isCancelled = (delivery: RecordDelivery): boolean =>
    this.#isStopped || isSuperseded(delivery);

  #selectLane(record: ReadRecord): Lane {
    const lanes = this.#lanes;
    if (lanes.length === 1) return lanes[0] as Lane;
    const keyed = record.key === null ? undefined : lanes[laneForKey(record.key, lanes.length)];
    if (keyed !== undefined) return keyed;
    return lanes.reduce((least, lane) => (laneLoad(lane) < laneLoad(least) ? lane : least));
  }

  #enqueue(lane: Lane, delivery: RecordDelivery): void {
    const { owned, tracker, offset } = delivery;
    if (this.#isCancelled(delivery)) {
      owned.abandon(tracker, offset);
      return;
    }
    if (owned.isPaused) {
      lane.paused.push(delivery);
      return;
    }
    const { clock, maxRecords, maxWaitMs } = this.#options;
    if (lane.queue.length === 0) {
      this.#emptyLanes--;
      if (maxWaitMs > 0) lane.fillingSinceMs = clock.now();
    }
    lane.queue.push(delivery);
    if (lane.queue.length >= maxRecords) lane.endFilling?.();
    this.#queuedBytes += queuedRecordBytes(delivery.item);
  }

  #dequeue(lane: Lane): RecordDelivery | undefined {
    const next = lane.queue.shift();
    if (next === undefined) return undefined;
    if (lane.queue.length === 0) this.#emptyLanes++;
    this.#queuedBytes -= queuedRecordBytes(next.item);
    return next;
  }

  #start(lane: Lane): void {
    if (!lane.isRunning && lane.queue.length > 0) void this.#run(lane);
  }

  async #run(lane: Lane): Promise<void> {
    lane.isRunning = true;
    this.#running++;
    /** The batches that come before the queue, last first. */
    const next: HandlerBatch[] = [];
    for (;;) {
      let batch: HandlerBatch;
      if (next.length === 0 && lane.queue.length === 0) {
        const pulled = this.#pulling?.source.pollRecord();
        if (pulled === undefined) break;
        batch = { deliveries: [pulled] };
      } else {
        // Check again after each wait: another lane that woke first may have used up the time slice.
        const yielding = this.#options.guard.pendingYield();
        if (yielding !== undefined) {
          await yielding;
          continue;
        }
        if (next.length === 0 && lane.queue.length < this.#options.maxRecords)
          await this.#fill(lane);
        batch = this.#dropCancelled(next.pop() ?? this.#take(lane));
      }
      const { deliveries } = batch;
      if (deliveries.length === 0) continue;
      lane.inHandler = deliveries;
      try {
        const instead = await this.#options.handle(batch, this.#isCancelled);
        if (instead === undefined) finish(deliveries);
        else next.push(...instead.toReversed());
      } catch (error) {
        for (const { owned, tracker, offset } of deliveries) owned.abandon(tracker, offset);
        this.#options.onFailure(error, deliveries);
      }
      lane.inHandler = undefined;
    }
    lane.isRunning = false;
    this.#endPulling();
    wake(this.#capacityWaiters);
    this.#running--;
    if (this.#running === 0) wake(this.#idleWaiters);
  }

  /** Waits for a full batch. Even a wait of 0 ms lets the records that are already fetched join it. */
  #fill(lane: Lane): Promise<unknown> {
    const { clock, maxWaitMs } = this.#options;
    const filled = waitForCallback(
      { clock, deadlineMs: lane.fillingSinceMs + maxWaitMs },
      (end) => {
        lane.endFilling = end;
        return () => (lane.endFilling = undefined);
      },
    );
    // A record that still finds no capacity ends the wait.
    wake(this.#capacityWaiters);
    return filled;
  }

  #take(lane: Lane): HandlerBatch {
    const deliveries: RecordDelivery[] = [];
    while (deliveries.length < this.#options.maxRecords && lane.queue.length > 0)
      deliveries.push(this.#dequeue(lane) as RecordDelivery);
    wake(this.#capacityWaiters);
    return { deliveries };
  }

  /** A partition may have been revoked or moved since its records were queued. */
  #dropCancelled(batch: HandlerBatch): HandlerBatch {
    const { deliveries } = batch;
    if (!deliveries.some(this.#isCancelled)) return batch;
    for (const { owned, tracker, offset } of deliveries.filter(this.#isCancelled))
      owned.abandon(tracker, offset);
    return { ...batch, deliveries: deliveries.filter((each) => !this.#isCancelled(each)) };
  }
}

/** Goes backwards, so that a tracker advances over the whole batch in one pass. */
function finish(deliveries: readonly RecordDelivery[]): void {
  for (let at = deliveries.length - 1; at >= 0; at--) {
    const { owned, tracker, offset } = deliveries[at] as RecordDelivery;
    owned.finish(tracker, offset);
  }
}

function wake(queue: (() => void)[]): void {
  if (queue.length === 0) return;
  for (const resolve of queue.splice(0)) resolve();
}

function laneLoad(lane: Lane): number {
  return lane.queue.length + (lane.isRunning ? 1 : 0);
}

/** Maps a key to a lane with the FNV-1a hash. */
export function laneForKey(key: Uint8Array, lanes: number): number {
  let hash = 0x811c9dc5;
  for (const byte of key) hash = Math.imul(hash ^ byte, 0x01000193);
  return (hash >>> 0) % lanes;
}

/** Approximate size of the objects that represent one record. */
const recordOverheadBytes = 200;

function queuedRecordBytes({ key, value, headers }: ReadRecord): number {
  let bytes = recordOverheadBytes + (key?.length ?? 0) + (value?.length ?? 0);
  for (const header of headers) bytes += header.value?.length ?? 0;
  return bytes;
}

/**
 * Copies an undelivered record's bytes, so that it does not retain its whole batch while queued.
 */
function detachFromBatch(record: ReadRecord): void {
  replaceViews(record, (view) => Buffer.from(view));
}

/** Copies records into one unpooled allocation, since even a small pooled copy retains a slab. */
export function copyRecordsTogether(records: readonly ReadRecord[]): void {
  const copies = copyTogether(records.flatMap(recordBuffers));
  let at = 0;
  for (const record of records) replaceViews(record, () => copies[at++] as Buffer);
}

function recordBuffers({ key, value, headers }: ReadRecord): Buffer[] {
  return [key, value, ...headers.map((header) => header.value)].filter((view) => view !== null);
}

/** Visits the buffers in the same order as `recordBuffers`. */
function replaceViews(record: ReadRecord, copy: (view: Buffer) => Buffer): void {
  const writable: Pick<Writable<ReadRecord>, 'key' | 'value' | 'headers'> = record;
  writable.key = record.key && copy(record.key);
  writable.value = record.value && copy(record.value);
  if (record.headers.length > 0)
    writable.headers = record.headers.map(({ key, value }) => ({
      key,
      value: value && copy(value),
    }));
}

type Writable<Of> = { -readonly [Name in keyof Of]: Of[Name] };
