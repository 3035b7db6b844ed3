/**
 * Runs handlers concurrently in lanes. Records with the same key share a lane and are handled in
 * order; records without a key go to the least loaded lane.
 *
 * Invariant: a slow handler does not leave other lanes idle. While any lane has an empty queue,
 * busy lanes accept extra records (within memory limits) so that later ones can be dispatched.
 */
import { AsyncResource } from 'node:async_hooks';
import { copyTogether, RetentionMonitor } from '../../proto/model/buffer-retention.ts';
import { Queue } from '../../proto/model/queue.ts';
import type { EventLoopGuard } from '../reader/event-loop-guard.ts';
import type { ReadRecord } from '../records/read-record.ts';
import { maxLookAhead } from './core/finished-records.ts';
import type { Delivery } from './record-source.ts';

type RecordDelivery = Delivery<ReadRecord>;

export interface HandlerLanesOptions {
  readonly lanes: number;
  /** Limit on the queued records of all lanes together. */
  readonly maxQueuedBytes: number;
  /** Shared with the record source, because working through queued records must yield too. */
  readonly guard: EventLoopGuard;
  /** Handles one record. It must stop retrying once `isCancelled` returns true. */
  readonly handle: (delivery: RecordDelivery, isCancelled: () => boolean) => Promise<void>;
  /** Called when in-flight records may have been cancelled. */
  readonly onRequeued: () => void;
  readonly onFailure: (error: unknown, delivery: RecordDelivery) => void;
}

/** A lane's normal queue length: enough to keep it busy while more records are read. */
const targetQueueLength = 16;

interface Lane {
  readonly queue: Queue<RecordDelivery>;
  /** Records of paused partitions, in order. */
  readonly paused: RecordDelivery[];
  isRunning: boolean;
  /** The record in the handler. */
  inHandler: ReadRecord | undefined;
}

export class HandlerLanes {
  readonly #options: HandlerLanesOptions;
  readonly #lanes: readonly Lane[];
  /** The number of lanes with an empty queue. */
  #emptyLanes: number;
  #queuedBytes = 0;
  readonly #retention: RetentionMonitor;
  #isStopped = false;
  #running = 0;
  readonly #capacityWaiters: (() => void)[] = [];
  readonly #idleWaiters: (() => void)[] = [];
  /**
   * Bound to the run's async context, so handlers do not inherit the trace of a `resume` caller.
   */
  readonly #startInRunContext = AsyncResource.bind((lane: Lane) => this.#start(lane));

  constructor(options: HandlerLanesOptions) {
    this.#options = options;
    this.#emptyLanes = options.lanes;
    this.#retention = new RetentionMonitor(options.maxQueuedBytes);
    this.#lanes = Array.from({ length: options.lanes }, () => ({
      queue: new Queue<RecordDelivery>(),
      paused: [],
      isRunning: false,
      inHandler: undefined,
    }));
  }

  /** The records currently in handlers. */
  inHandler(): ReadRecord[] {
    return this.#lanes.flatMap(({ inHandler }) => inHandler ?? []);
  }

  /** Queues a record, waiting for capacity if necessary. */
  async push(delivery: RecordDelivery): Promise<void> {
    const lane = this.#selectLane(delivery.item);
    while (!this.#hasCapacity(lane, delivery))
      await new Promise<void>((resolve) => this.#capacityWaiters.push(resolve));
    this.#limitRetainedMemory(delivery.item);
    if (lane.queue.length >= targetQueueLength) detachFromBatch(delivery.item);
    this.#enqueue(lane, delivery);
    this.#start(lane);
  }

  /** Starts no more handlers, and resolves when the running ones have finished. */
  stop(): Promise<void> {
    this.#isStopped = true;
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
    return lane.queue.length < targetQueueLength || this.#emptyLanes > 0;
  }

  #isCancelled({ owned, tracker }: RecordDelivery): boolean {
    return this.#isStopped || owned.isClosed || owned.tracker !== tracker;
  }

  #selectLane(record: ReadRecord): Lane {
    const lanes = this.#lanes;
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
    if (lane.queue.length === 0) this.#emptyLanes--;
    lane.queue.push(delivery);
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
    while (lane.queue.length > 0) {
      // Check again after each wait: another lane that woke first may have used up the time slice.
      const yielding = this.#options.guard.pendingYield();
      if (yielding !== undefined) {
        await yielding;
        continue;
      }
      const next = this.#dequeue(lane) as RecordDelivery;
      wake(this.#capacityWaiters);
      const { owned, tracker, offset } = next;
      // The partition may have been revoked or moved since the record was queued.
      if (this.#isCancelled(next)) {
        owned.abandon(tracker, offset);
        continue;
      }
      lane.inHandler = next.item;
      try {
        await this.#options.handle(next, () => this.#isCancelled(next));
        owned.finish(tracker, offset);
      } catch (error) {
        owned.abandon(tracker, offset);
        this.#options.onFailure(error, next);
      }
      lane.inHandler = undefined;
    }
    lane.isRunning = false;
    wake(this.#capacityWaiters);
    this.#running--;
    if (this.#running === 0) wake(this.#idleWaiters);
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
