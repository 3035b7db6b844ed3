/**
 * Drives one `SharePartition` on the partition's leader, for one session with the queue's coordinator.
 *
 * Every event schedules a step, which offers ready records to waiting workers and starts three
 * background tasks as needed: scanning the log, writing dead letters, and storing the state. A state
 * write carries everything that changed since the previous one, which it overlaps if a request waits.
 */

import { type QueueImage, topicNamed } from '../../proto/metadata/image.ts';
import { StateAccount } from '../../proto/metadata/state-pool.ts';
import { queuesTopic } from '../../proto/metadata/topic-name.ts';
import type { DroppedRecords } from '../../proto/model/coordination/delivery.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { PartitionRef } from '../../proto/model/ids.ts';
import type { LimitUsage } from '../../proto/model/limits/limit-usage.ts';
import { type LeaderEpoch, leaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import { type Clock, DeadlineTimer } from '../../proto/runtime/clock.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { oncePerTick } from '../../proto/runtime/tick.ts';
import { waitUntil } from '../../proto/runtime/wait-until.ts';
import type { BrokerCalls } from '../cluster/broker-calls.ts';
import type { MetadataSource } from '../cluster/metadata-source.ts';
import type { StatePools } from '../cluster/state-pools.ts';
import type { Leadership, Partition } from '../replication/partition.ts';
import {
  type BlockRules,
  followsRules,
  isSameRules,
  offsetsToRescan,
  reviseBlock,
} from './core/scan-rules.ts';
import {
  type DeliveryPolicy,
  type Instant,
  maxDying,
  SharePartition,
  type StoredBlock,
} from './core/share-partition.ts';
import {
  type RestoredBlocks,
  type ShareId,
  type SharePosition,
  startInTopic,
} from './core/share-store.ts';
import { DeadLetterWriter } from './dead-letters.ts';
import { deliveryPolicy } from './delivery-policy.ts';
import type { QueueCoordinators } from './queue-coordinators.ts';
import type { LedPartition, LogAccess, QueueLogs } from './queue-logs.ts';
import { type ChunkCache, RecordSource } from './record-source.ts';
import { queueCallTimeoutMs, ShareSession } from './share-session.ts';

export interface ShareLeaderOptions {
  readonly clock: Clock;
  /** The wall-clock time by which records are due: see `ClusterTime.agreed`. */
  readonly agreedTime: () => number;
  readonly metadata: MetadataSource;
  readonly calls: BrokerCalls;
  readonly logs: QueueLogs;
  readonly cache: ChunkCache;
  readonly queueCoordinators: QueueCoordinators;
  readonly statePools: StatePools;
  readonly onDropped: (leader: ShareLeader, dropped: DroppedRecords) => void;
  readonly onTaskFailed: (leader: ShareLeader, task: ShareTask, error: HighwaterError) => void;
}

export interface ShareStats {
  readonly leaderEpoch: LeaderEpoch;
  /** Every record below this offset is finished. */
  readonly startOffset: Offset;
  /** The last stable offset, or the high watermark if the queue reads uncommitted records. */
  readonly endOffset: Offset;
  /** Includes offsets that have not been scanned, and records that wait for their key. */
  readonly ready: number;
  /** Held by a worker or a transaction, or on the way to the dead-letter topic. */
  readonly inFlight: number;
  readonly delayed: number;
  /** The total since the last reset. */
  readonly dead: number;
  /** The timestamp of the first unfinished record. */
  readonly oldestTimestampMs?: number | undefined;
}

export type ShareTask = 'scan' | 'dead-letters' | 'store' | 'age' | 'bucket';

const MiB = 1024 * 1024;
/** Scanning pauses here, at about 3.8 million waiting records, or 1.3 million with distinct keys. */
const maxMemoryBytes = 128 * MiB;
/** A share partition may use this much even while its owner has no room. */
const guaranteedMemoryBytes = MiB / 16;
const readAheadRecords = 4_096;
const readAheadBytes = 4 * MiB;
/** Scanning waits for the coordinator beyond this, which keeps state writes short. */
const maxUnstoredBlocks = 64;
/** The most state writes in flight. Further changes share a later write, to bound the coordinator's load. */
const maxWritesInFlight = 4;
const deadLettersPerWrite = 500;
/** Longer timers overflow. `retry` runs a step more often anyway. */
const maxTimerMs = 60_000;

export class ShareLeader {
  readonly id: ShareId;
  readonly ref: PartitionRef;
  readonly source: RecordSource;
  readonly #log: LogAccess;
  readonly #replica: Partition;
  readonly #leadership: Leadership;
  readonly #options: ShareLeaderOptions;
  readonly #closed = new AbortController();
  readonly #session: ShareSession;
  readonly #deadLetters: DeadLetterWriter;
  readonly #memory: StateAccount;
  readonly #timer: DeadlineTimer;
  readonly #scheduleStep: () => void;
  /** A failed task rests until `retry`. */
  readonly #tasks = new Map<ShareTask, 'running' | HighwaterError>();
  /** Waiting receives, longest first. */
  readonly #receivers = new Set<() => void>();
  /** Woken by the load, each commit and `close`. */
  readonly #waiters = new Set<() => void>();
  readonly #writes = { wanted: 0, started: 0, committed: 0 };
  #queue: QueueImage;
  #share: SharePartition | undefined;
  #storedDeadCount = 0;
  /** An operator has asked about a record below this offset, so the scan goes at least that far. */
  #scanTarget = 0;
  #oldest: { readonly offset: Offset; readonly timestampMs: number | undefined } | undefined;
  #unwatchReplica: (() => void) | undefined;

  constructor(
    queue: QueueImage,
    { topic, replica, leadership }: LedPartition,
    options: ShareLeaderOptions,
  ) {
    const { topicId, partition } = replica;
    const { clock, metadata, cache } = options;
    const { signal } = this.#closed;
    const log = options.logs.open(queue.name, signal);
    this.id = { queueId: queue.queueId, topicId, partition };
    this.ref = { topicId, topic, partition };
    const remoteEnd = () =>
      replica.reader.remote === undefined ? 0 : replica.reader.localStartOffset;
    // After a change to `read_committed`, a dead or listed record may be behind an open transaction.
    const readsUncommitted = (at: Offset) =>
      this.#queue.settings.readUncommitted || at >= replica.reader.lastStableOffset;
    this.source = new RecordSource(this.ref, {
      clock,
      cache,
      log,
      signal,
      remoteEnd,
      readsUncommitted,
    });
    this.#log = log;
    this.#queue = queue;
    this.#replica = replica;
    this.#leadership = leadership;
    this.#options = options;
    this.#session = new ShareSession(options.calls, this.id, queue.settings, signal);
    this.#deadLetters = new DeadLetterWriter({ group: queue.name, topic, partition }, this.source, {
      metadata,
      log,
    });
    this.#memory = new StateAccount(options.statePools.queueRecords, queue.charge.owner);
    this.#scheduleStep = oncePerTick(clock, () => this.#step());
    this.#timer = new DeadlineTimer(clock, this.#scheduleStep);
    this.#load().catch((caught: unknown) => this.close(HighwaterError.from(caught)));
  }

  get queue(): QueueImage {
    return this.#queue;
  }

  get isClosed(): boolean {
    return this.#closed.signal.aborted;
  }

  /** The state once it has loaded, for reading only. */
  get share():
    | Pick<SharePartition, 'counters' | 'counts' | 'transactions' | 'holdingsOf' | 'hasSuspectFor'>
    | undefined {
    return this.#share;
  }

  /** Why workers should stop waiting for this partition. */
  get failure(): HighwaterError | undefined {
    if (this.isClosed) return HighwaterError.from(this.#closed.signal.reason);
    const scan = this.#tasks.get('scan');
    return scan === 'running' ? undefined : scan;
  }

  /** The number of dead records that are kept because their dead letters cannot be written. */
  get blockedDeadLetters(): number {
    return this.#deadLetters.isFailing ? (this.#share?.counts.dying ?? 0) : 0;
  }

  /** Reports usage as soon as one dead letter is blocked, because blocked ones never drain by themselves. */
  limitUsage(): LimitUsage[] {
    const used = this.blockedDeadLetters;
    if (used === 0) return [];
    return [
      {
        limit: 'dead-letters',
        scope: 'queue',
        name: this.#queue.name,
        unit: 'blocked dead letters per partition, at which delivery pauses',
        used,
        max: maxDying,
        state: 'near',
        fix: "make sure that the queue's dead-letter topic exists and is writable (the broker logs the cause as queue-task-failed)",
      },
    ];
  }

  /** Whether a worker could reserve a record of this kind. */
  offers(kind: 'ready' | 'suspects'): boolean {
    const share = this.#share;
    return share !== undefined && !this.isClosed && share.counts[kind] > 0 && share.capacity > 0;
  }

  /** Whether so many records wait that later ones must stay in the log. */
  get isFull(): boolean {
    const { bytes } = this.#memory;
    if (bytes < guaranteedMemoryBytes) return false;
    const room = this.#options.statePools.queueRecords.roomOf(this.#queue.charge.owner);
    return bytes >= maxMemoryBytes || room <= 0 || this.#session.isFull;
  }

  /** Whether records may be ready that this leader has not found yet. */
  get isCatchingUp(): boolean {
    return (
      this.#share === undefined ||
      (this.#share.isStarved && this.#share.scanOffset < this.#endOffset)
    );
  }

  /** Changes the loaded state. Call `commit` before revealing the result. */
  update<Result>(change: (share: SharePartition) => Result): Result {
    this.#closed.signal.throwIfAborted();
    if (this.#share === undefined)
      throw new HighwaterError('LEADER_NOT_AVAILABLE', "the queue's state is still loading");
    this.#advance(this.#share);
    this.#scheduleStep();
    return change(this.#share);
  }

  /**
   * Resolves once a state write that starts after this call is committed. Even if nothing has changed,
   * that proves that no successor had taken over at the time of the call.
   */
  async commit(): Promise<void> {
    const writes = this.#writes;
    const number = writes.started + 1;
    writes.wanted = number;
    this.#scheduleStep();
    await this.#waitFor(() => writes.committed >= number);
  }

  loaded(): Promise<void> {
    return this.#waitFor(() => this.#share !== undefined);
  }

  /**
   * Scans up to a record, however far ahead of the workers it is. Resolves to false if there is no
   * memory for the records before it.
   */
  async scanThrough(at: Offset): Promise<boolean> {
    const isScanned = () => at < (this.#share?.scanOffset ?? 0);
    this.#scanTarget = Math.max(this.#scanTarget, at + 1);
    this.#scheduleStep();
    await this.#waitFor(() => isScanned() || this.isFull);
    return isScanned();
  }

  /** The offsets that the queue may read. */
  get readable(): { readonly start: Offset; readonly end: Offset } {
    return { start: this.#replica.reader.logStartOffset, end: this.#endOffset };
  }

  get #endOffset(): Offset {
    const replica = this.#replica;
    return this.#queue.settings.readUncommitted
      ? replica.highWatermark
      : replica.reader.lastStableOffset;
  }

  /** Calls `offer` whenever there are records or a failure. Returns a function that unsubscribes. */
  watch(offer: () => void): () => void {
    this.#receivers.add(offer);
    if (this.isCatchingUp) this.#scheduleStep();
    return () => this.#receivers.delete(offer);
  }

  /** The number of waiting receive requests, other than the one that passed `offer` to `watch`. */
  rivalsOf(offer: () => void): number {
    return this.#receivers.size - Number(this.#receivers.has(offer));
  }

  /** Undefined while loading. */
  stats(): ShareStats | undefined {
    if (this.#share === undefined) return undefined;
    const { startOffset, scanOffset, deadCount } = this.#position(this.#share);
    const { ready, suspects, blocked, delayed, held, dying, stranded } = this.#share.counts;
    const endOffset = this.#endOffset;
    return {
      leaderEpoch: this.#leadership.epoch,
      startOffset,
      endOffset,
      ready: ready + suspects + blocked + stranded + Math.max(0, endOffset - scanOffset),
      inFlight: held + dying,
      delayed,
      dead: deadCount,
      oldestTimestampMs: startOffset < endOffset ? this.#oldest?.timestampMs : undefined,
    };
  }

  /** Looks up the timestamp of the first unfinished record, for `stats`. */
  async measureAge(): Promise<void> {
    const start = this.#share?.startOffset;
    if (start === undefined || start === this.#oldest?.offset) return;
    const isReadable = start >= this.#replica.reader.logStartOffset && start < this.#endOffset;
    this.#oldest = isReadable
      ? { offset: start, timestampMs: await this.source.timestampFrom(start) }
      : undefined;
  }

  /** Discards the state and starts again at an offset. Without one, deletes the state. */
  async reset(start: Offset | undefined): Promise<void> {
    await this.loaded();
    await this.replace(start === undefined ? undefined : this.#positionAt(start), { blocks: [] });
  }

  /** Replaces the loaded state. The share partition closes, and is loaded again on demand. */
  async replace(position: SharePosition | undefined, restored: RestoredBlocks): Promise<void> {
    try {
      await this.#session.replace(position, restored);
    } finally {
      this.close(new HighwaterError('LEADER_NOT_AVAILABLE', 'the queue was reset'));
    }
  }

  /** Called periodically. Restarts failed tasks, and notices retention and jumps of the wall clock. */
  retry(): void {
    for (const [task, state] of this.#tasks) if (state !== 'running') this.#tasks.delete(task);
    // Only a write finds out that the coordinator has room again.
    if (this.#session.isFull && this.isFull) this.#writes.wanted = this.#writes.started + 1;
    this.#start('age', () => this.measureAge());
    this.#scheduleStep();
  }

  /**
   * Follows the queue's settings. Closes if the queue or this broker's leadership has ended, or if the
   * state has to be loaded again under other scan rules.
   */
  refresh(): void {
    const queue = this.#options.metadata.image.queues.get(this.#queue.name);
    // Waiting workers must notice a resumed queue or a higher rate.
    if (queue !== this.#queue && !this.isClosed) this.#scheduleStep();
    if (queue?.queueId !== this.id.queueId)
      this.close(new HighwaterError('UNKNOWN_QUEUE', `queue "${this.#queue.name}" was deleted`));
    else if (isSameRules(queue.settings, this.#queue.settings)) this.#queue = queue;
    else this.close(new HighwaterError('LEADER_NOT_AVAILABLE', 'its settings have just changed'));
    if (this.#replica.leadership !== this.#leadership)
      this.close(new HighwaterError('NOT_LEADER', 'this broker no longer leads the partition'));
  }

  close(reason: HighwaterError): void {
    if (this.isClosed) return;
    this.#closed.abort(reason);
    this.#timer.cancel();
    this.#unwatchReplica?.();
    this.#memory.close();
    this.source.forgetBelow(Number.POSITIVE_INFINITY);
    for (const wake of [...this.#waiters, ...this.#receivers]) wake();
  }

  async #load(): Promise<void> {
    const { clock } = this.#options;
    const stored = await this.#findPosition();
    // After an unclean election, the offsets beyond the end of that epoch hold different records.
    const epochEnd =
      stored.scanEpoch === 0 ? undefined : this.#replica.reader.endOfEpoch(stored.scanEpoch);
    const scanOffset = offset(Math.min(stored.scanOffset, epochEnd?.offset ?? stored.scanOffset));
    const share = new SharePartition(scanOffset, this.#policy(), this.#now());
    const lane = schedulerOf(clock).background;
    for await (const block of this.#currentBlocks(stored)) {
      share.restore(block, stored.startOffset);
      if (lane.mustYield(150)) await lane.yield();
    }
    this.#storedDeadCount = stored.deadCount;
    this.#share = share;
    for (const wake of this.#waiters) wake();
    this.#scheduleStep();
  }

  /**
   * Yields the stored blocks as the queue's settings now require them. Revised ones are stored a few
   * at a time, so that an interrupted load does not start over.
   */
  async *#currentBlocks(stored: SharePosition): AsyncGenerator<StoredBlock> {
    const revised: StoredBlock[] = [];
    for await (const found of this.#session.blocks()) {
      const block = followsRules(found, this.#queue.settings) ? found : await this.#revise(found);
      if (block !== found && revised.push(block) === maxUnstoredBlocks)
        await this.#session.write(revised.splice(0), stored);
      yield block;
    }
    if (revised.length > 0) await this.#session.write(revised, stored);
  }

  async #revise(block: StoredBlock & BlockRules): Promise<StoredBlock> {
    const { name, settings } = this.#queue;
    const { reader, highWatermark } = this.#replica;
    const offsets = offsetsToRescan(block, settings).filter(
      (at) => at >= reader.logStartOffset && at < highWatermark,
    );
    const records = await this.source.rescan(offsets, name).catch((caught: unknown) => {
      this.#onTaskFailed('scan', HighwaterError.from(caught));
      throw caught;
    });
    return reviseBlock(block, settings, records);
  }

  /** Waits until a new leader can serve its whole log, opens the session, and returns where to continue. */
  async #findPosition(): Promise<SharePosition> {
    const { clock } = this.#options;
    const replica = this.#replica;
    await waitUntil(() => replica.reader.isHighWatermarkCurrent || !replica.isLeader, {
      clock,
      deadlineMs: clock.now() + 2 * queueCallTimeoutMs,
      signal: this.#closed.signal,
      subscribe: (wake) => replica.reader.onceChanged(wake),
    });
    const latest = await this.#log.findOffset(this.id, 'latest');
    const from = startInTopic(this.#queue, this.ref);
    // Other lookups may need the bucket, so a queue that has a position must do without them.
    const stored = await this.#openSession(
      from === 'latest' ? this.#positionAt(latest) : undefined,
    );
    if (stored !== undefined) return stored;
    const wanted =
      typeof from === 'string' ? from : Math.max(0, Math.floor(clock.wall() - from.agoMs));
    const initial = this.#positionAt(await this.#log.findOffset(this.id, wanted));
    return (await this.#openSession(initial)) ?? initial;
  }

  async #openSession(position: SharePosition | undefined): Promise<SharePosition | undefined> {
    const { metadata, queueCoordinators } = this.#options;
    // Creates `__queues` on first use.
    if (topicNamed(metadata.image, queuesTopic) === undefined) await queueCoordinators.findAll();
    return this.#session.open({
      leaderEpoch: this.#leadership.epoch,
      revision: metadata.image.revision,
      owner: this.#queue.charge.owner,
      position,
      partitionCount: metadata.image.topics.get(this.id.topicId)?.partitions.size ?? 0,
    });
  }

  #step(): void {
    this.refresh();
    const share = this.#share;
    if (share === undefined || this.isClosed) return;
    this.#advance(share);
    for (const offer of this.#receivers) {
      if (!this.offers('ready') && !this.offers('suspects') && this.failure === undefined) break;
      offer();
    }
    const { strandedOffset } = share;
    if (strandedOffset !== undefined)
      this.#start('bucket', () => this.source.probe(strandedOffset));
    if (share.dying(1).length > 0) this.#start('dead-letters', () => this.#writeDeadLetters(share));
    if (this.#shouldStore(share))
      void this.#store(share)
        .catch((caught: unknown) => this.#onTaskFailed('store', HighwaterError.from(caught)))
        .then(this.#scheduleStep);
    this.#memory.set(share.memoryBytes);
    if (this.#shouldScan(share)) this.#start('scan', () => this.#scan(share));
    if (share.wakeAtMs < this.#options.clock.now() + maxTimerMs)
      this.#timer.arm(Math.ceil(share.wakeAtMs) + 1);
    this.#unwatchReplica ??= this.#replica.reader.onceChanged(() => {
      this.#unwatchReplica = undefined;
      this.#scheduleStep();
    });
  }

  #advance(share: SharePartition): void {
    share.advance(this.#now(), this.#policy());
    share.setReadable(this.source.readableFrom, this.#endOffset);
    const dropped = share.dropBelow(this.#replica.reader.logStartOffset);
    if (dropped !== undefined) this.#options.onDropped(this, dropped);
  }

  #start(task: ShareTask, run: () => Promise<void>): void {
    if (this.#tasks.has(task)) return;
    this.#tasks.set(task, 'running');
    void run()
      .then(
        () => this.#tasks.delete(task),
        (caught: unknown) => this.#onTaskFailed(task, HighwaterError.from(caught)),
      )
      .then(this.#scheduleStep);
  }

  #onTaskFailed(task: ShareTask, error: HighwaterError): void {
    this.refresh();
    if (this.isClosed) return;
    this.#tasks.set(task, error);
    this.#options.onTaskFailed(this, task, error);
    // The state in memory is ahead of the stored one, and cannot be rolled back.
    if (task === 'store') this.close(error);
  }

  /** Delayed records do not count as read ahead, so any number of them is passed over. */
  #shouldScan(share: SharePartition): boolean {
    if (share.scanOffset >= this.#endOffset || share.changedBlockCount > maxUnstoredBlocks)
      return false;
    if (this.isFull) return false;
    if (share.scanOffset < this.#scanTarget) return true;
    const { ready, blocked } = share.counts;
    const readAhead = Math.min(readAheadRecords, readAheadBytes / this.source.recordBytes);
    return ready + blocked < readAhead || (share.isStarved && this.#receivers.size > 0);
  }

  async #scan(share: SharePartition): Promise<void> {
    const { records, end } = await this.source.scan(share.scanOffset, this.#queue);
    this.update(() => share.scan(records, end));
  }

  #shouldStore(share: SharePartition): boolean {
    const { wanted, started, committed } = this.#writes;
    if (wanted > started) return started - committed < maxWritesInFlight;
    return started === committed && share.changedBlockCount > 0;
  }

  async #store(share: SharePartition): Promise<void> {
    const number = ++this.#writes.started;
    const blocks = share.takeChanges();
    const position = this.#position(share);
    this.source.forgetBelow(position.startOffset);
    await this.#session.write(blocks, position);
    this.#writes.committed = number;
    for (const wake of this.#waiters) wake();
  }

  /** The intent is committed first, so that a record with a dead letter is never delivered again. */
  async #writeDeadLetters(share: SharePartition): Promise<void> {
    const dying = share.dying(deadLettersPerWrite);
    await this.commit();
    const written = await this.#deadLetters.write(this.#queue, dying);
    this.update(() => share.onDeadLettersWritten(written));
  }

  #position({ startOffset, scanOffset, counters }: SharePartition): SharePosition {
    return {
      ...this.#positionAt(scanOffset),
      startOffset,
      deadCount: this.#storedDeadCount + counters.dead,
    };
  }

  #positionAt(at: Offset): SharePosition {
    const epoch =
      at > 0 && at <= this.#replica.highWatermark
        ? this.#replica.reader.epochAt(offset(at - 1))
        : undefined;
    return { startOffset: at, scanOffset: at, scanEpoch: epoch ?? leaderEpoch(0), deadCount: 0 };
  }

  async #waitFor(condition: () => boolean): Promise<void> {
    const { clock } = this.#options;
    await waitUntil(() => condition() || this.isClosed, {
      clock,
      deadlineMs: clock.now() + 2 * queueCallTimeoutMs,
      subscribe: (wake) => {
        this.#waiters.add(wake);
        return () => this.#waiters.delete(wake);
      },
    });
    if (condition()) return;
    this.#closed.signal.throwIfAborted();
    throw new HighwaterError(
      'LEADER_NOT_AVAILABLE',
      `the coordinator in ${queuesTopic} did not respond in time`,
    );
  }

  #policy(): DeliveryPolicy {
    return deliveryPolicy(this.#options.metadata.image, this.#queue.settings, this.ref);
  }

  #now(): Instant {
    return { nowMs: this.#options.clock.now(), wallMs: this.#options.agreedTime() };
  }
}
