/**
 * One queue's progress through one partition, and every decision about delivery.
 *
 * ```text
 * scan ─▶ blocked ─▶ delayed ─▶ ready or suspect ─▶ reserved ─▶ acquired ─▶ (staged) ─▶ finished
 *                       ▲                                          │                       ▲
 *                       └────── release, timeout or abort ─────────┴───────▶ dying ────────┘
 * ```
 *
 * Changes take effect at once. The driver must commit `takeChanges` before it reveals any: before it
 * confirms an acknowledgement, before it writes a dead letter, and between `reserve` and `acquire`.
 *
 * Invariants:
 * 1. A record below the scan offset is finished unless it is in the table.
 * 2. A record has at most one holder.
 * 3. Of the records with one key hash, all but the first are blocked, or were delivered before key order
 *    was turned on.
 * 4. A numbered delivery is stored before it is made, so the next leader knows who may reclaim it.
 */
import {
  type Acknowledgement,
  type AcquiredRange,
  type DroppedRecords,
  type RefusedRange,
  reclaimGraceMs,
} from '../../../proto/model/coordination/delivery.ts';
import type { ProducerId } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import type { QueueSettings } from '../../../proto/model/settings/queue-settings.ts';
import type { ProducerIdentity } from '../../coordinator/transaction/core/transaction-state.ts';
import { type Holder, Holders } from './holders.ts';
import { RateLimiter, type RateShare } from './rate-limiter.ts';
import { blockOf, blockOffsets, RecordTable, type Row, Status } from './record-table.ts';
import { SuspectGroup } from './suspect-group.ts';

export type DeliveryPolicy = Pick<
  QueueSettings,
  'attempts' | 'lockMs' | 'maxInFlight' | 'retry' | 'deadLetter' | 'paused'
> & { readonly rateShare?: RateShare };

/** Locks run on the monotonic clock. Due times outlive a leader, and so use the wall clock. */
export interface Instant {
  readonly nowMs: number;
  readonly wallMs: number;
}

export interface ScannedRecord {
  readonly offset: Offset;
  /** 0 if the record has no delay. */
  readonly dueMs: number;
  /** 0 if the record needs no order. */
  readonly keyHash: number;
  readonly continuesBatch: boolean;
}

/** Consecutive unfinished records with the same durable state. */
export interface StoredRun {
  readonly index: number;
  count: number;
  readonly attempts: number;
  readonly abandonments: number;
  readonly dueMs: number;
  readonly keyHash: number;
  readonly deadReason?: string | undefined;
  deadStack?: string | undefined;
  readonly suspectLimit: number;
  /** Unless 0, a worker holds the records. */
  readonly delivery: number;
  /** That worker's member ID, unless it is the last one named in the block. */
  worker?: string | undefined;
  readonly producer?: ProducerIdentity | undefined;
  /** The delivery was made before key order was turned on. */
  readonly isOvertaking?: boolean | undefined;
}

export interface StoredBlock {
  readonly block: number;
  readonly runs: readonly StoredRun[];
}

export interface Demand {
  readonly memberId: string;
  readonly maxRecords: number;
  /** How many of `maxRecords` the worker cannot start yet. */
  readonly prefetch?: number | undefined;
  /** Lets the reservation exceed `maxRecords`, up to the end of a batch. */
  readonly wholeBatches?: boolean | undefined;
  /** Numbers the delivery, which lets the worker reclaim the records after a change of leader. */
  readonly delivery?: number | undefined;
}

export interface Acknowledger {
  readonly memberId: string;
  /** Stages the records until this producer's transaction ends. */
  readonly transaction?: ProducerIdentity | undefined;
  /** Applies none of a partition's acknowledgements if any is refused, as Kafka does. */
  readonly atomic?: boolean | undefined;
}

/** Why an attempt failed. */
interface Cause {
  readonly reason: string;
  readonly stack?: string | undefined;
}

export interface DyingRecord extends Cause {
  readonly offset: Offset;
  readonly attempts: number;
}

const listedStatuses = {
  waiting: [Status.blocked, Status.ready, Status.suspect, Status.reserved, Status.stranded],
  running: [Status.acquired, Status.staged],
  delayed: [Status.delayed],
} as const;
export type ListedState = keyof typeof listedStatuses;

/** An unfinished record, as an operator sees it. */
export interface ListedRecord {
  readonly offset: Offset;
  readonly attempts: number;
  /** Set for a delayed record. */
  readonly dueMs?: number | undefined;
  /** Set for a record that a worker holds. */
  readonly memberId?: string | undefined;
  /** Set if the worker has prefetched the record, and has not yet reported starting it. */
  readonly isPrefetched?: boolean | undefined;
}

/** The result of an operator's change to a record: `done`, or the state that prevents it. */
export type ChangeOutcome = 'done' | 'finished' | 'running' | 'staged';

/** Delivery pauses at this many unwritten dead letters, because each holds its reason in memory. */
export const maxDying = 10_000;
/**
 * Limits on the characters of stack traces. Beyond the first, a dead letter has none. Beyond the
 * second, it has none if the leader changes before it is written.
 */
const maxStackChars = { inMemory: 16 * 1024 * 1024, perBlock: 16 * 1024, perWrite: 128 * 1024 };
/** The count is stored in one byte. */
const maxAbandonments = 255;
/** One lost worker is routine, and isolating all its records would be slow. Two are a pattern. */
const abandonmentsOfSuspect = 2;
/** The cost of an entry in `#lastOfKey`. */
const keyEntryBytes = 64;
/** Locks are checked at most this often, because a check visits every acquired record. */
const expiryIntervalMs = 10;
/** A wall clock that loses more than this between two calls was set back. */
const maxClockDriftMs = 1_000;
const droppable: readonly Status[] = [
  Status.delayed,
  Status.ready,
  Status.suspect,
  Status.dying,
  Status.stranded,
];

export class SharePartition {
  /** What has happened to records since this object was created. */
  readonly counters = {
    delivered: 0,
    prefetched: 0,
    returned: 0,
    accepted: 0,
    retried: 0,
    abandoned: 0,
    dead: 0,
    dropped: 0,
    cancelled: 0,
  };
  readonly #table = new RecordTable();
  readonly #holders = new Holders();
  readonly #lastOfKey = new Map<number, Offset>();
  readonly #deadReasons = new Map<Offset, string>();
  readonly #deadStacks = new Map<Offset, string>();
  readonly #changedBlocks = new Set<number>();
  /** The latest records that were removed while a worker held them. */
  readonly #revoked = new Set<Offset>();
  /** Records that were delivered before key order was turned on, and follow an unfinished one of their key. */
  readonly #overtaking = new Set<Offset>();
  /** The due times of records that were delivered before delays were turned on. A retry waits for them. */
  readonly #missedDueMs = new Map<Offset, number>();
  #limiter: RateLimiter | undefined;
  #policy: DeliveryPolicy;
  #time: Instant;
  #scanOffset: Offset;
  #stackChars = 0;
  #readableFrom = 0;
  #readableEnd = Number.POSITIVE_INFINITY;
  #nextDueMs = Number.POSITIVE_INFINITY;
  #nextExpiryMs = Number.POSITIVE_INFINITY;

  constructor(scanOffset: Offset, policy: DeliveryPolicy, time: Instant) {
    this.#scanOffset = scanOffset;
    this.#policy = policy;
    this.#time = time;
    this.#followRate();
  }

  /** The first offset that has not been examined. */
  get scanOffset(): Offset {
    return this.#scanOffset;
  }

  /** Every record below this offset is finished. */
  get startOffset(): Offset {
    const [first] = this.#table.below(this.#scanOffset);
    return first?.offset ?? this.#scanOffset;
  }

  get counts(): Readonly<
    Record<'ready' | 'suspects' | 'blocked' | 'delayed' | 'held' | 'dying' | 'stranded', number>
  > {
    const table = this.#table;
    return {
      ready: table.count(Status.ready),
      suspects: table.count(Status.suspect),
      blocked: table.count(Status.blocked),
      delayed: table.count(Status.delayed),
      held:
        table.count(Status.reserved) + table.count(Status.acquired) + table.count(Status.staged),
      dying: table.count(Status.dying),
      stranded: table.count(Status.stranded),
    };
  }

  /** How many more records may be reserved now. */
  get capacity(): number {
    return Math.min(this.#room, this.#freeTurns);
  }

  /** How many more records the rate limit allows. Reserved ones use their turns when they are acquired. */
  get #freeTurns(): number {
    const turns = this.#limiter?.available(this.#time.nowMs) ?? Number.POSITIVE_INFINITY;
    return Math.max(0, turns - this.#table.count(Status.reserved));
  }

  /** How many more records workers may hold. */
  get #room(): number {
    if (this.#policy.paused) return 0;
    const { held, dying } = this.counts;
    return dying >= maxDying ? 0 : Math.max(0, this.#policy.maxInFlight - held);
  }

  /** Whether workers may hold more records, but none is ready. */
  get isStarved(): boolean {
    return this.#table.count(Status.ready) === 0 && this.#room > 0;
  }

  get memoryBytes(): number {
    return this.#table.memoryBytes + this.#lastOfKey.size * keyEntryBytes + this.#stackChars;
  }

  get changedBlockCount(): number {
    return this.#changedBlocks.size;
  }

  /** The monotonic time at which `advance` may next have work. */
  get wakeAtMs(): number {
    const { nowMs, wallMs } = this.#time;
    const { ready, suspects } = this.counts;
    const isThrottled = ready + suspects > 0 && this.#freeTurns === 0;
    const nextTurnMs = isThrottled ? this.#limiter?.nextTurnMs(nowMs) : undefined;
    return Math.min(
      this.#nextExpiryMs,
      nowMs + (this.#nextDueMs - wallMs),
      nextTurnMs ?? Number.POSITIVE_INFINITY,
    );
  }

  /** Sets the time and policy for the calls that follow, and ends the locks and delays that are over. */
  advance(time: Instant, policy = this.#policy): void {
    const setBackMs = this.#time.wallMs + (time.nowMs - this.#time.nowMs) - time.wallMs;
    this.#time = time;
    this.#policy = policy;
    this.#followRate();
    if (setBackMs > maxClockDriftMs) this.#hastenRetries(Math.floor(setBackMs));
    if (time.nowMs >= this.#nextExpiryMs) this.#expireLocks();
    if (time.wallMs >= this.#nextDueMs)
      this.#nextDueMs = this.#table.visitDue(time.wallMs, (row) => this.#schedule(row, 0));
  }

  /**
   * Sets aside the records outside a range, so that they do not hold up those that can be read. Records
   * at or above the last stable offset were scanned before the queue changed to `read_committed`.
   */
  setReadable(from: number, stableEnd: number): void {
    const end = stableEnd < this.#scanOffset ? stableEnd : Number.POSITIVE_INFINITY;
    if (from === this.#readableFrom && end === this.#readableEnd) return;
    this.#readableFrom = from;
    this.#readableEnd = end;
    for (const status of [Status.ready, Status.suspect, Status.stranded])
      for (const row of this.#table.having(status))
        if (this.#isReadable(row) === (status === Status.stranded)) this.#schedule(row, 0);
  }

  /** A record below the readable range whose delivery or dead letter is due. */
  get strandedOffset(): Offset | undefined {
    if (this.#readableFrom === 0) return undefined;
    const row = this.#table
      .having(Status.stranded)
      .find((each) => each.offset < this.#readableFrom);
    return row?.offset ?? this.#deadReasons.keys().find((at) => at < this.#readableFrom);
  }

  /** Adds the records up to `end`. Other offsets, such as markers and aborted records, are finished. */
  scan(records: readonly ScannedRecord[], end: Offset): void {
    for (const record of records) {
      if (record.offset < this.#scanOffset) continue;
      const row = this.#table.append(record.offset);
      row.continuesBatch = record.continuesBatch;
      this.#enqueue(row, record);
      this.#markChanged(row.offset);
    }
    this.#skipTo(end);
  }

  /**
   * Chooses ready records, in offset order. Pass each of them to `acquire`, `cancel` or `discard`.
   * `rivals` is the number of other workers that wait.
   */
  reserve(demand: Demand, rivals = 0): Offset[] {
    const { wholeBatches } = demand;
    const needed = neededOf(demand);
    const maxRecords = Math.min(demand.maxRecords, Math.max(needed, this.#prefetchLimit(rivals)));
    const { capacity } = this;
    const offsets: Offset[] = [];
    for (const row of this.#table.having(Status.ready)) {
      const isWanted =
        offsets.length < maxRecords ||
        (wholeBatches && row.continuesBatch && offsets.at(-1) === row.offset - 1);
      if (!isWanted || offsets.length >= capacity) break;
      this.#reserve(row, demand, offsets.length >= needed);
      offsets.push(row.offset);
    }
    return offsets.sort((a, b) => a - b);
  }

  /**
   * The most records that a prefetching worker gets: an equal share with the other waiting workers, and
   * within half of `maxInFlight`, so that one stalled worker cannot stall the partition. One record is
   * always allowed, because a handler may have become free while the request waited.
   */
  #prefetchLimit(rivals: number): number {
    const { ready, held } = this.counts;
    const spareLocks = Math.floor(this.#policy.maxInFlight / 2) - held;
    return Math.max(1, Math.min(Math.ceil(ready / (rivals + 1)), spareLocks));
  }

  /** Like `reserve`, for the suspects that fit into `group`. Those without a limit use `firstLimit`. */
  reserveSuspects(demand: Demand, group: SuspectGroup, firstLimit: number): Offset[] {
    const wanted = Math.min(neededOf(demand), this.capacity);
    const offsets: Offset[] = [];
    for (const row of this.#table.having(Status.suspect)) {
      const limit = row.suspectLimit || firstLimit;
      if (offsets.length >= wanted || !group.admits(limit)) break;
      this.#reserve(row, demand, false).suspects.set(row.offset, group.join(limit));
      offsets.push(row.offset);
    }
    return offsets.sort((a, b) => a - b);
  }

  /** Whether the next suspect fits into `group`. */
  hasSuspectFor(group: SuspectGroup, firstLimit: number): boolean {
    const [row] = this.#table.having(Status.suspect);
    return row !== undefined && group.admits(row.suspectLimit || firstLimit);
  }

  /** How many records a worker holds, and the group of the suspects among them. */
  holdingsOf(memberId: string): { count: number; group: SuspectGroup | undefined } {
    const holder = this.#holders.named(memberId);
    const [seat] = holder?.suspects.values() ?? [];
    return { count: holder?.count ?? 0, group: seat?.group };
  }

  /** Counts an attempt and starts the lock. Until now, a slow disk or coordinator has cost neither. */
  acquire(reserved: readonly Offset[]): AcquiredRange[] {
    // The pause may have begun since the records were reserved.
    if (this.#policy.paused) return [];
    const ranges: { firstOffset: Offset; lastOffset: Offset; attempt: number }[] = [];
    for (const row of this.#rows(reserved, Status.reserved)) {
      row.status = Status.acquired;
      this.#lock(row);
      const attempt = ++row.attempts;
      const last = ranges.at(-1);
      if (last?.attempt === attempt && last.lastOffset + 1 === row.offset)
        last.lastOffset = row.offset;
      else ranges.push({ firstOffset: row.offset, lastOffset: row.offset, attempt });
      this.#limiter?.use(this.#time.nowMs);
      this.counters.delivered++;
      if (this.#holders.deliveryOf(row)?.isPrefetched) this.counters.prefetched++;
    }
    return ranges;
  }

  cancel(reserved: readonly Offset[]): void {
    for (const row of this.#rows(reserved, Status.reserved)) this.#schedule(row, 0);
  }

  /** Finishes reserved records that compaction has removed since they were scanned. */
  discard(reserved: readonly Offset[]): void {
    for (const row of this.#rows(reserved, Status.reserved)) this.#finish(row);
  }

  /** Applies ascending, disjoint acknowledgements. Returns the records that the worker did not hold. */
  acknowledge(sender: Acknowledger, acknowledgements: readonly Acknowledgement[]): RefusedRange[] {
    const { memberId, transaction, atomic } = sender;
    const worker = this.#holders.named(memberId);
    const stager = transaction && this.#holders.named(transaction.producerId);
    const refused: RefusedRange[] = [];
    const valid = acknowledgements.map((ack) => {
      const rows: Row[] = [];
      for (let at = ack.firstOffset; at <= ack.lastOffset; at++) {
        // Refusing it would make the worker's other records run again.
        if (atomic && this.#revoked.has(at)) continue;
        const row = this.#table.find(at);
        const isHeld = row?.status === Status.acquired && row.holder === worker?.id;
        const isAlreadyStaged = row !== undefined && row.holder === stager?.id;
        if (isHeld && this.#isCurrent(row, ack)) rows.push(row);
        else if (!isAlreadyStaged) this.#refuse(refused, at, row);
      }
      return { ack, rows };
    });
    if (atomic && refused.length > 0) return refused;
    for (const { ack, rows } of valid)
      for (const row of rows) {
        if (transaction === undefined) this.#apply(row, ack);
        else this.#stage(row, transaction);
      }
    return refused;
  }

  /** Ends the locks of a worker that has left. */
  releaseWorker(memberId: string): void {
    for (const row of this.#heldBy(memberId, Status.acquired))
      this.#abandon(row, 'the worker left without acknowledging the record');
  }

  /** Takes back the records of deliveries that never reached their worker. */
  undoDeliveries(memberId: string, numbers: readonly number[]): void {
    const lost = [...(this.#holders.named(memberId)?.deliveries ?? [])]
      .filter(([, { number }]) => numbers.includes(number))
      .map(([at]) => at);
    for (const row of this.#rows(lost, Status.acquired)) this.#takeBack(row);
  }

  /** The transactions with staged records. Each is the same object until it ends. */
  transactions(): ProducerIdentity[] {
    return [...this.#holders.all()].flatMap(({ producer }) => producer ?? []);
  }

  endTransaction(producer: ProducerId, isCommit: boolean): void {
    for (const row of this.#heldBy(producer, Status.staged)) {
      if (isCommit) this.#accept(row);
      else this.#fail(row, { reason: 'the transaction that acknowledged the record was aborted' });
    }
  }

  /** Up to `limit` readable records that need a dead letter, in offset order. */
  dying(limit: number): DyingRecord[] {
    const records: DyingRecord[] = [];
    let stackChars = 0;
    for (const [at, reason] of this.#deadReasons) {
      if (records.length === limit || stackChars >= maxStackChars.perWrite) break;
      if (at < this.#readableFrom) continue;
      const stack = this.#deadStacks.get(at);
      stackChars += stack?.length ?? 0;
      records.push({ offset: at, reason, stack, attempts: this.#table.find(at)?.attempts ?? 0 });
    }
    return records.sort((a, b) => a.offset - b.offset);
  }

  onDeadLettersWritten(offsets: readonly Offset[]): void {
    for (const row of this.#rows(offsets, Status.dying)) this.#finishDead(row);
  }

  /** Up to `limit` scanned records in a state, in offset order. */
  list(state: ListedState, from: Offset, limit: number): ListedRecord[] {
    return this.#table.page(listedStatuses[state], from, limit).map((row) => {
      const holder = this.#holders.of(row)?.name;
      return {
        offset: row.offset,
        attempts: row.attempts,
        dueMs: state === 'delayed' ? row.timeMs : undefined,
        memberId: state === 'running' && typeof holder === 'string' ? holder : undefined,
        isPrefetched:
          (row.status === Status.acquired && this.#holders.deliveryOf(row)?.isPrefetched) ||
          undefined,
      };
    });
  }

  /** Like `list`, for records beyond the scan offset: selects those that a scan would put in `state`. */
  listUnscanned(state: ListedState, records: readonly ScannedRecord[]): ListedRecord[] {
    return records
      .filter(({ dueMs }) => state === (dueMs > this.#time.wallMs ? 'delayed' : 'waiting'))
      .map(({ offset: at, dueMs }) => ({
        offset: at,
        attempts: 0,
        dueMs: state === 'delayed' ? dueMs : undefined,
      }));
  }

  /** Finishes a scanned record without a dead letter. A worker that holds it loses it. */
  remove(at: Offset): ChangeOutcome {
    const row = this.#table.find(at);
    if (row === undefined || row.status === Status.dying) return 'finished';
    if (row.status === Status.staged) return 'staged';
    if (row.status === Status.blocked) this.#unlink(row);
    if (row.status === Status.acquired) this.#revoked.add(at);
    const [oldest = at] = this.#revoked;
    if (this.#revoked.size > this.#policy.maxInFlight) this.#revoked.delete(oldest);
    this.counters.cancelled++;
    this.#finish(row);
    return 'done';
  }

  /** Ends a scanned record's delay or backoff. It still waits for the previous record of its key. */
  promote(at: Offset): ChangeOutcome {
    const row = this.#table.find(at);
    if (row === undefined || row.status === Status.dying) return 'finished';
    if (row.status === Status.acquired || row.status === Status.staged) return 'running';
    if (row.status === Status.blocked) row.timeMs = 0;
    if (row.status === Status.delayed) this.#schedule(row, 0);
    this.#markChanged(at);
    return 'done';
  }

  /** Gives up the records that the log no longer has. A worker may still finish those that it holds. */
  dropBelow(logStart: Offset): DroppedRecords | undefined {
    let firstOffset = this.#scanOffset;
    let lastOffset = firstOffset;
    let count = 0;
    for (const row of this.#table.below(logStart)) {
      if (!droppable.includes(row.status)) continue;
      if (count++ === 0) firstOffset = row.offset;
      lastOffset = row.offset;
      this.#finish(row);
    }
    if (this.#scanOffset < logStart) {
      count += logStart - this.#scanOffset;
      lastOffset = offset(logStart - 1);
      this.#skipTo(logStart);
    }
    this.counters.dropped += count;
    return count === 0 ? undefined : { firstOffset, lastOffset, count };
  }

  /** The blocks whose durable state has changed since the last call. */
  takeChanges(): StoredBlock[] {
    const blocks = Array.from(this.#changedBlocks, (block) => {
      this.#table.shrink(block);
      return { block, runs: abridge(this.#runsOf(block)) };
    });
    this.#changedBlocks.clear();
    return blocks;
  }

  /**
   * Loads a stored block; call it in ascending order. Records at or above the scan offset are
   * forgotten: they come from an incomplete write, or were lost in an unclean election. So are those
   * below the stored start, which come from an interrupted reset or a replica that missed a tombstone.
   */
  restore({ block, runs }: StoredBlock, startOffset: Offset): void {
    let worker = '';
    for (const run of runs) {
      worker = run.worker ?? worker;
      const first = block * blockOffsets + run.index;
      const from = Math.max(first, startOffset);
      const end = Math.min(first + run.count, this.#scanOffset);
      if (end - from < run.count) this.#changedBlocks.add(block);
      for (let at = from; at < end; at++) {
        const row = this.#table.append(at);
        row.attempts = run.attempts;
        row.abandonments = run.abandonments;
        row.suspectLimit = run.suspectLimit;
        this.#enqueue(row, run);
        const followsAnother = row.status === Status.blocked;
        // Any other held record behind another of its key comes from an incomplete write, and was not delivered.
        if (run.delivery !== 0 && (!followsAnother || run.isOvertaking))
          this.#inherit(row, worker, run.delivery);
        if (run.producer !== undefined) this.#stage(row, run.producer);
        if (row.holder !== 0 && run.dueMs > 0) this.#missedDueMs.set(row.offset, run.dueMs);
        if (followsAnother && (row.holder !== 0 || run.deadReason !== undefined))
          this.#overtaking.add(row.offset);
        if (run.deadReason !== undefined)
          this.#kill(row, { reason: run.deadReason, stack: run.deadStack });
      }
    }
    this.#table.shrink(block);
  }

  /** Keeps a record for the worker that an earlier leader chose, until the grace period ends. */
  #inherit(row: Row, memberId: string, number: number): void {
    const holder = this.#holders.hold(row, memberId);
    holder.deliveries.set(row.offset, { number, isUnclaimed: true });
    if (row.status === Status.suspect) {
      const { group = new SuspectGroup() } = this.holdingsOf(memberId);
      holder.suspects.set(row.offset, group.inherit());
    }
    row.status = Status.acquired;
    row.attempts++;
    this.#lock(row, Math.min(this.#policy.lockMs, reclaimGraceMs));
  }

  /** Returns a block's durable state. A running attempt is left out, and counts only if it is reclaimed. */
  #runsOf(block: number): StoredRun[] {
    const runs: StoredRun[] = [];
    for (const row of this.#table.inBlock(block)) {
      const { status } = row;
      const delivery = this.#holders.deliveryOf(row);
      const isWaiting = status === Status.delayed || status === Status.blocked;
      appendRun(runs, {
        index: row.offset % blockOffsets,
        count: 1,
        attempts: row.attempts - (status === Status.acquired ? 1 : 0),
        abandonments: row.abandonments,
        dueMs: isWaiting ? row.timeMs : (this.#missedDueMs.get(row.offset) ?? 0),
        keyHash: row.keyHash,
        deadReason: status === Status.dying ? this.#deadReasons.get(row.offset) : undefined,
        deadStack: status === Status.dying ? this.#deadStacks.get(row.offset) : undefined,
        suspectLimit: row.suspectLimit,
        delivery: delivery?.number ?? 0,
        worker: delivery && String(this.#holders.of(row)?.name),
        producer: status === Status.staged ? this.#holders.of(row)?.producer : undefined,
        isOvertaking: this.#overtaking.has(row.offset) || undefined,
      });
    }
    return runs;
  }

  #enqueue(row: Row, { keyHash, dueMs }: Pick<ScannedRecord, 'keyHash' | 'dueMs'>): void {
    if (keyHash === 0) return this.#schedule(row, dueMs);
    const previous = this.#table.find(this.#lastOfKey.get(keyHash) ?? -1);
    row.keyHash = keyHash;
    this.#lastOfKey.set(keyHash, row.offset);
    if (previous === undefined) return this.#schedule(row, dueMs);
    previous.successor = row.offset;
    row.timeMs = dueMs;
    row.status = Status.blocked;
  }

  /** Takes a record that follows another out of its key's chain, so that finishing it unblocks nothing. */
  #unlink(row: Row): void {
    const previous = this.#table.predecessorOf(row.offset);
    invariant(previous !== undefined, 'a blocked record follows another of its key');
    previous.successor = row.successor;
    if (row.successor === 0) this.#lastOfKey.set(row.keyHash, previous.offset);
    row.keyHash = 0;
  }

  /** A backoff is a duration, so it must not grow when the wall clock is set back. */
  #hastenRetries(byMs: number): void {
    const retries: Row[] = [];
    for (const row of this.#table.having(Status.delayed)) if (row.attempts > 0) retries.push(row);
    for (const row of retries) this.#retryAfter(row, row.timeMs - byMs - this.#time.wallMs);
  }

  #followRate(): void {
    const { rateShare } = this.#policy;
    if (rateShare === undefined) this.#limiter = undefined;
    else if (!this.#limiter?.enforces(rateShare))
      this.#limiter = new RateLimiter(rateShare, this.#time.nowMs, this.#time.wallMs);
  }

  #isReadable({ offset: at }: Row): boolean {
    return at >= this.#readableFrom && at < this.#readableEnd;
  }

  #schedule(row: Row, wantedMs: number): void {
    if (this.#holders.deliveryOf(row) !== undefined) this.#markChanged(row.offset);
    this.#holders.release(row);
    const dueMs = Math.max(wantedMs, this.#missedDueMs.get(row.offset) ?? 0);
    this.#missedDueMs.delete(row.offset);
    if (this.#overtaking.delete(row.offset)) {
      row.timeMs = dueMs;
      row.status = Status.blocked;
      return;
    }
    if (dueMs > this.#time.wallMs) {
      row.timeMs = dueMs;
      row.status = Status.delayed;
      this.#nextDueMs = Math.min(this.#nextDueMs, dueMs);
      return;
    }
    if (!this.#isReadable(row)) {
      row.status = Status.stranded;
      return;
    }
    const isLastChance = row.attempts + 1 >= this.#policy.attempts;
    row.status =
      row.abandonments >= (isLastChance ? 1 : abandonmentsOfSuspect)
        ? Status.suspect
        : Status.ready;
  }

  #reserve(row: Row, { memberId, delivery }: Demand, isPrefetched: boolean): Holder {
    row.status = Status.reserved;
    const holder = this.#holders.hold(row, memberId);
    if (!delivery) return holder;
    holder.deliveries.set(row.offset, { number: delivery, isPrefetched, isUnclaimed: false });
    this.#markChanged(row.offset);
    return holder;
  }

  /** Whether an acknowledgement by the record's holder is about its latest delivery. */
  #isCurrent(row: Row, { attempt, delivery }: Acknowledgement): boolean {
    const latest = this.#holders.deliveryOf(row);
    if (delivery) return delivery === latest?.number;
    return latest?.isUnclaimed !== true && (!attempt || attempt === row.attempts);
  }

  #apply(
    row: Row,
    { type, reason, stack, delayMs, delivery, isPrefetched }: Acknowledgement,
  ): void {
    switch (type) {
      case 'accept':
        return this.#accept(row);
      case 'release':
        return this.#fail(
          row,
          { reason: reason || 'the worker released the record', stack },
          delayMs,
        );
      case 'reject':
        return this.#kill(row, { reason: reason || 'the worker rejected the record', stack });
      case 'renew':
        if (delivery)
          this.#holders.of(row)?.deliveries.set(row.offset, {
            number: delivery,
            isPrefetched,
            isUnclaimed: false,
            isRenewed: true,
          });
        return this.#lock(row);
      case 'return':
        if (delayMs === undefined) this.counters.returned++;
        return this.#takeBack(row, delayMs);
    }
  }

  /** Ends an acquisition without counting its attempt. */
  #takeBack(row: Row, delayMs = 0): void {
    row.attempts--;
    this.#retryAfter(row, delayMs);
  }

  #refuse(refused: RefusedRange[], at: Offset, row: Row | undefined): void {
    const isFinished = row === undefined ? at < this.#scanOffset : row.status === Status.dying;
    const code = isFinished ? 'RECORD_FINISHED' : 'RECORD_NOT_ACQUIRED';
    const last = refused.at(-1);
    if (last?.code === code && last.lastOffset + 1 === at)
      refused[refused.length - 1] = { ...last, lastOffset: at };
    else refused.push({ firstOffset: at, lastOffset: at, code });
  }

  #lock(row: Row, lockMs = this.#policy.lockMs): void {
    row.timeMs = this.#time.nowMs + lockMs;
    this.#nextExpiryMs = Math.min(this.#nextExpiryMs, row.timeMs);
  }

  #expireLocks(): void {
    const { nowMs } = this.#time;
    let nextMs = Number.POSITIVE_INFINITY;
    for (const row of this.#table.having(Status.acquired)) {
      if (row.timeMs > nowMs) nextMs = Math.min(nextMs, row.timeMs);
      else this.#abandon(row, 'the lock expired before the worker acknowledged the record');
    }
    this.#nextExpiryMs = Math.max(nextMs, nowMs + expiryIntervalMs);
  }

  /** Ends the acquisition of a worker that has vanished. An unclaimed record may never have reached it. */
  #abandon(row: Row, reason: string): void {
    if (this.#holders.deliveryOf(row)?.isUnclaimed) return this.#takeBack(row);
    const group = this.#holders.of(row)?.suspects.get(row.offset)?.group;
    if (group !== undefined)
      row.suspectLimit = Math.min(group.narrowedLimit, row.suspectLimit || Infinity);
    row.abandonments = Math.min(row.abandonments + 1, maxAbandonments);
    row.attempts = this.#attemptsAfterCrash(row, group);
    this.counters.abandoned++;
    this.#fail(row, { reason });
  }

  /**
   * Decides how many attempts a record has used after its worker vanished. The record keeps its last attempt
   * if another record may have caused the crash. A suspect (see `SuspectGroup`) is not charged if it was
   * held with other suspects; held alone, it is charged for every crash so far. A prefetched record may
   * never have started, so it is not charged either, but the crash still counts towards making it a suspect.
   *
   * Until its first renewal, a record may be waiting behind one from another partition, or may have finished
   * just before that one ran. So it keeps its last attempt even if its worker held no other record here.
   */
  #attemptsAfterCrash(row: Row, group: SuspectGroup | undefined): number {
    const limit = this.#policy.attempts;
    const delivery = this.#holders.deliveryOf(row);
    if (delivery?.isPrefetched) return Math.min(row.attempts, limit) - 1;
    if (group?.wasShared) return Math.min(row.attempts, limit) - 1;
    if (group !== undefined) return Math.max(row.attempts, Math.min(row.abandonments, limit));
    const isUnreported = delivery !== undefined && !delivery.isRenewed;
    const mayBeBystander = isUnreported || this.#holders.of(row)?.hasHeldSeveral;
    return mayBeBystander ? Math.min(row.attempts, limit - 1) : row.attempts;
  }

  #fail(row: Row, cause: Cause, delayMs?: number): void {
    const { attempts, retry } = this.#policy;
    if (row.attempts >= attempts) return this.#kill(row, cause);
    const waitMs =
      delayMs ??
      Math.min(retry.maxDelayMs, retry.initialDelayMs * 2 ** Math.max(0, row.attempts - 1));
    this.#retryAfter(row, waitMs);
    this.counters.retried++;
  }

  #retryAfter(row: Row, waitMs: number): void {
    this.#schedule(
      row,
      waitMs === 0 ? 0 : Math.min(Math.ceil(this.#time.wallMs + waitMs), Number.MAX_SAFE_INTEGER),
    );
    this.#markChanged(row.offset);
  }

  #stage(row: Row, { producerId, producerEpoch }: ProducerIdentity): void {
    this.#holders.hold(row, producerId).producer ??= { producerId, producerEpoch };
    row.status = Status.staged;
    this.#markChanged(row.offset);
  }

  #kill(row: Row, { reason, stack }: Cause): void {
    if (this.#policy.deadLetter === undefined) return this.#finishDead(row);
    this.#holders.release(row);
    row.status = Status.dying;
    this.#deadReasons.set(row.offset, reason);
    this.#markChanged(row.offset);
    if (!stack || this.#stackChars >= maxStackChars.inMemory) return;
    this.#deadStacks.set(row.offset, stack);
    this.#stackChars += stack.length;
  }

  #forgetCause(at: Offset): void {
    this.#stackChars -= this.#deadStacks.get(at)?.length ?? 0;
    this.#deadStacks.delete(at);
    this.#deadReasons.delete(at);
  }

  #accept(row: Row): void {
    this.counters.accepted++;
    this.#finish(row);
  }

  #finishDead(row: Row): void {
    this.counters.dead++;
    this.#finish(row);
  }

  #finish(row: Row): void {
    this.#holders.release(row);
    if (row.status === Status.dying) this.#forgetCause(row.offset);
    this.#missedDueMs.delete(row.offset);
    if (this.#overtaking.delete(row.offset)) this.#unlink(row);
    row.status = Status.finished;
    this.#markChanged(row.offset);
    if (row.keyHash === 0) return;
    const next = row.successor === 0 ? undefined : this.#table.find(row.successor);
    if (next === undefined) this.#lastOfKey.delete(row.keyHash);
    else if (!this.#overtaking.delete(next.offset)) this.#schedule(next, next.timeMs);
  }

  #skipTo(end: Offset): void {
    if (end <= this.#scanOffset) return;
    this.#markChanged(this.#scanOffset);
    this.#scanOffset = end;
  }

  #markChanged(at: Offset): void {
    this.#changedBlocks.add(blockOf(at));
  }

  #rows(offsets: readonly Offset[], status: Status): Row[] {
    return offsets
      .map((at) => this.#table.find(at))
      .filter((row): row is Row => row?.status === status);
  }

  #heldBy(name: string | ProducerId, status: Status): Row[] {
    const holder = this.#holders.named(name);
    return holder === undefined
      ? []
      : [...this.#table.having(status)].filter((row) => row.holder === holder.id);
  }
}

/** How many records the worker can start at once. */
export function neededOf({ maxRecords, prefetch = 0 }: Demand): number {
  return Math.max(0, maxRecords - prefetch);
}

/** Keeps a stored block small, by leaving out repeated member IDs and excess stack traces. */
function abridge(runs: StoredRun[]): StoredRun[] {
  let lastWorker: string | undefined;
  let stackChars = 0;
  for (const run of runs) {
    if (run.worker === lastWorker) run.worker = undefined;
    lastWorker = run.worker ?? lastWorker;
    stackChars += run.deadStack?.length ?? 0;
    if (stackChars > maxStackChars.perBlock) run.deadStack = undefined;
  }
  return runs;
}

/** Adds one record to the last run if it has the same state, and otherwise as a new run. */
export function appendRun(runs: StoredRun[], record: StoredRun): void {
  const last = runs.at(-1);
  if (last !== undefined && continuesRun(last, record)) last.count++;
  else runs.push(record);
}

function continuesRun(run: StoredRun, next: StoredRun): boolean {
  return (
    run.index + run.count === next.index &&
    run.attempts === next.attempts &&
    run.abandonments === next.abandonments &&
    run.dueMs === next.dueMs &&
    run.keyHash === next.keyHash &&
    run.deadReason === next.deadReason &&
    run.deadStack === next.deadStack &&
    run.suspectLimit === next.suspectLimit &&
    run.delivery === next.delivery &&
    run.worker === next.worker &&
    run.producer === next.producer &&
    run.isOvertaking === next.isOvertaking
  );
}
