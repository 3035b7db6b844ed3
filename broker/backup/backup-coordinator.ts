/**
 * Runs on every broker that has a bucket. The active broker with the lowest ID makes the recovery
 * points, cleans the bucket and writes the heartbeat, and the others only follow the catalog. Two
 * brokers that both take that role do no harm, because the catalog accepts one point per sequence.
 */

import type { Catalog, PointEntry } from '../../proto/generated/highwater/backup/v1/copies.ts';
import type { RequestPointRequest } from '../../proto/generated/highwater/peer/v1/backup.ts';
import type {
  BackupBlocker,
  BackupStatus,
  CreateRecoveryPointResponse,
} from '../../proto/generated/highwater/v1/admin.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { spansQuorumRecovery } from '../../proto/metadata/quorum-recovery.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId, TopicId } from '../../proto/model/ids.ts';
import { Backoff } from '../../proto/runtime/backoff.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { RateLimitedLogger } from '../../proto/runtime/rate-limited-logger.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { waitUntil } from '../../proto/runtime/wait-until.ts';
import { onDamage } from './archived-log.ts';
import { cleanBucket } from './bucket-cleaner.ts';
import {
  anchorsOf,
  checkOwner,
  countPartialPoints,
  newestComplete,
  nextSequence,
  publishPoint,
} from './core/catalog.ts';
import { findLoss, Garbage, type Point, sequenceOf } from './core/recovery-point.ts';
import type { Ownership } from './ownership.ts';
import {
  type MadePoint,
  type Patience,
  PointMaker,
  type PointMakerOptions,
} from './point-maker.ts';
import { maxHeartbeatMs } from './takeover.ts';

export interface BackupCoordinatorOptions
  extends Pick<PointMakerOptions, 'clock' | 'calls' | 'metadata' | 'controller' | 'signal'> {
  readonly nodeId: NodeId;
  readonly logger: Logger;
  readonly ownership: Ownership;
  readonly intervalMs: number;
  readonly retentionMs: number;
  readonly cleanupMs: number;
  /** The wall-clock time that other nodes confirm, so that one wrong clock deletes nothing. */
  expiryTime(): number;
}

/** Requests cannot cause points more often than this, since each uploads every waiting record. */
const minGapMs = 500;
const minOverdueMs = 5_000;
const minWaitMs = 2_000;
/** The longest wait for a partition. It exceeds the longest transaction that the default settings allow. */
const maxWaitMs = 20 * 60_000;
const maxReportedHolds = 20;

export function backupCoordinatorOf({ brokers }: MetadataImage): NodeId | undefined {
  const active = brokers.values().filter(({ state }) => state === 'active');
  return active.toSorted((a, b) => a.nodeId - b.nodeId)[0]?.nodeId;
}

export class BackupCoordinator {
  readonly #options: BackupCoordinatorOptions;
  readonly #log: RateLimitedLogger;
  readonly #backoff: Backoff;
  readonly #createdAtMs: number;
  /** Woken by a request and by the end of an attempt. */
  readonly #waiters = new Set<() => void>();
  /** The newest point and the anchors, by page. */
  readonly #points = new Map<string, Point>();
  #maker: PointMaker | undefined;
  /** Why the last attempt failed, if it did. */
  #failure: BackupBlocker | undefined;
  /** The last complete point that this broker made. This and the other times are on the monotonic clock. */
  #last: { readonly entry: PointEntry; readonly startedMs: number } | undefined;
  #attemptedMs = -Infinity;
  /** When the first attempt began since this broker last published a point. */
  #tryingSinceMs: number | undefined;
  #dueMs = -Infinity;
  /** An operator is waiting for a point that begins after this. */
  #wantedMs = -Infinity;

  constructor(options: BackupCoordinatorOptions) {
    const { clock, intervalMs, cleanupMs } = options;
    this.#options = options;
    this.#log = new RateLimitedLogger(options.logger, clock, { windowMs: 60_000, burst: 5 });
    this.#backoff = new Backoff({ minMs: Math.min(minGapMs, intervalMs), maxMs: intervalMs });
    this.#createdAtMs = clock.now();
    const heartbeatMs = Math.min(maxHeartbeatMs, intervalMs);
    const loops = [
      this.#makePoints(),
      this.#repeat(cleanupMs, 'remove expired objects', () => this.#clean()),
      this.#repeat(intervalMs, 'copy the compacted topics', () => this.#storeCopies()),
      this.#repeat(heartbeatMs, 'write the heartbeat', () =>
        options.ownership.writeHeartbeat(heartbeatMs),
      ),
    ];
    // They end only when the signal aborts.
    void Promise.allSettled(loops);
  }

  get status(): BackupStatus {
    const { clock, ownership, intervalMs } = this.#options;
    const isCoordinator = this.#isCoordinator;
    const { catalog } = ownership;
    const isOwner = catalog !== undefined && catalog.owner === ownership.clusterId;
    const newest = newestComplete(catalog?.points ?? []);
    const ageMs =
      isOwner && newest?.clusterId === catalog.owner
        ? Math.max(0, Math.floor(clock.wall() - newest.startedAtMs))
        : undefined;
    // The other brokers read the catalog only once per interval.
    const overdueMs = Math.max(4 * intervalMs, minOverdueMs) + (isCoordinator ? 0 : intervalMs);
    const isOverdue = (ageMs ?? clock.now() - this.#createdAtMs) > overdueMs;
    const obstacle = catalog && this.#findObstacle(catalog);
    const held = isOwner ? catalog.points.filter(({ holdReason }) => holdReason !== undefined) : [];
    return {
      isCoordinator,
      ageMs,
      isFailing: isOverdue || (obstacle !== undefined && isCoordinator),
      blocker: obstacle ?? this.#failure ?? this.#maker?.blocker,
      held: held.slice(0, maxReportedHolds),
      delaysErasure: held.some(({ sequence }) => sequence < (catalog?.horizon ?? 0)),
    };
  }

  /** Waits for a point that began after the caller first asked. */
  async request({
    waitedMs,
    maxWaitMs,
    topicId,
    isRoutine,
  }: RequestPointRequest): Promise<CreateRecoveryPointResponse> {
    const { clock, nodeId } = this.#options;
    const sinceMs = clock.now() - waitedMs;
    const found = () =>
      this.#last !== undefined && this.#last.startedMs > sinceMs ? this.#last.entry : undefined;
    if (!isRoutine) this.#wantedMs = Math.max(this.#wantedMs, sinceMs);
    // A new request does not wait for the backoff. A repeated one does.
    if (sinceMs >= this.#attemptedMs)
      this.#dueMs = Math.min(this.#dueMs, Math.max(this.#attemptedMs + minGapMs, sinceMs + 1));
    this.#wake();
    if (topicId !== undefined && this.#maker !== undefined) void this.#storeTopic(topicId);
    await this.#waitUntil(
      () => found() !== undefined || !this.#isCoordinator,
      clock.now() + maxWaitMs,
    );
    const point = found();
    if (point !== undefined) return { point };
    if (this.#isCoordinator) return { blocker: this.status.blocker };
    throw new HighwaterError('NOT_LEADER', `broker ${nodeId} does not make the recovery points`);
  }

  /** Resolves to undefined if the catalog has no readable point. */
  async readNewest(catalog: Catalog): Promise<Point | undefined> {
    const entry = catalog.points.at(-1);
    return entry && this.#readPoint(entry);
  }

  get #isCoordinator(): boolean {
    const { metadata, nodeId } = this.#options;
    return backupCoordinatorOf(metadata.image) === nodeId;
  }

  /** Makes a point, or reads the catalog, whenever that is due or this broker's role changes. */
  async #makePoints(): Promise<never> {
    const { clock, intervalMs, ownership, metadata } = this.#options;
    const currentRole = () => metadata.image.clusterId && this.#isCoordinator;
    for (let role = currentRole(); ;) {
      this.#options.signal.throwIfAborted();
      const dueMs = this.#dueMs;
      await this.#waitUntil(() => this.#dueMs !== dueMs || currentRole() !== role, dueMs);
      if (clock.now() < this.#dueMs && currentRole() === role) continue;
      if (currentRole() !== role) this.#tryingSinceMs = undefined;
      role = currentRole();
      this.#attemptedMs = clock.now();
      this.#dueMs = this.#attemptedMs + intervalMs;
      if (role === true) await this.#attempt();
      else if (role === false) await ownership.read().catch(() => undefined);
    }
  }

  async #attempt(): Promise<void> {
    const { clock, signal } = this.#options;
    this.#tryingSinceMs ??= clock.now();
    this.#failure = await this.#makePoint().catch((caught: unknown) =>
      wholeCluster(HighwaterError.from(caught).message),
    );
    this.#maker = undefined;
    signal.throwIfAborted();
    this.#wake();
    if (this.#tryingSinceMs === undefined) this.#backoff.reset();
    else this.#dueMs = Math.min(this.#dueMs, clock.now() + this.#backoff.nextDelayMs());
    if (this.#failure === undefined) return;
    const { reason, ...partition } = this.#failure;
    const fields = partition.topic === '' ? {} : partition;
    // One failure is routine during a failover.
    const level = this.status.isFailing ? 'warn' : 'info';
    this.#log[level](
      'backup-failed',
      `Cannot make a complete recovery point, and will retry: ${reason}`,
      fields,
    );
  }

  /** Resolves to what has prevented a complete point, or to undefined once it is in the catalog. */
  async #makePoint(): Promise<BackupBlocker | undefined> {
    const { clock, ownership, retentionMs } = this.#options;
    const [startedMs, startedAtMs] = [clock.now(), Math.floor(clock.wall())];
    const isRequested = this.#wantedMs >= (this.#last?.startedMs ?? this.#createdAtMs);
    const catalog = await ownership.open();
    const obstacle = this.#findObstacle(catalog);
    if (obstacle !== undefined) return obstacle;
    const maker = await this.#createMaker(catalog, isRequested);
    this.#maker = maker;
    const made = await maker.make();
    if (made === undefined) return maker.blocker;
    const isComplete = made.root.gaps.length === 0;
    const entry: PointEntry = {
      sequence: nextSequence(catalog),
      page: made.page,
      clusterId: ownership.clusterId,
      startedAtMs,
      completedAtMs: Math.ceil(clock.wall()),
      metadataSequence: sequenceOf(made.root.metadata),
      isRequested: isRequested && isComplete,
      gapCount: isComplete ? undefined : made.root.gaps.length,
    };
    const lossReason = await this.#findLoss(catalog, made);
    const cutoffMs = this.#options.expiryTime() - retentionMs;
    const publication = { entry, lossReason, cutoffMs, lockEpoch: made.lockEpoch };
    const published = await ownership.change((current) => publishPoint(current, publication));
    this.#tryingSinceMs = undefined;
    if (isComplete) this.#last = { entry: published.points.at(-1) ?? entry, startedMs };
    this.#points.set(entry.page, { ...made, entry });
    const needed = new Set([entry, ...anchorsOf(published)].map(({ page }) => page));
    for (const page of this.#points.keys()) if (!needed.has(page)) this.#points.delete(page);
    return maker.blocker;
  }

  async #findLoss(catalog: Catalog, made: MadePoint): Promise<string | undefined> {
    const previous = await this.readNewest(catalog);
    const reason = previous && findLoss(previous, made);
    if (reason !== undefined)
      this.#options.logger.warn(
        'recovery-point-held',
        `Holding the last recovery point before ${reason}. Restore from it what was lost, then run "highwater backup release".`,
        { point: previous?.entry.sequence },
      );
    return reason;
  }

  #findObstacle(catalog: Catalog): BackupBlocker | undefined {
    try {
      checkOwner(catalog, this.#options.ownership.clusterId);
    } catch (caught) {
      return wholeCluster(HighwaterError.from(caught).message);
    }
    if (!catalog.isRestoring) return undefined;
    return wholeCluster(
      'the restore of this cluster is incomplete. Run "highwater cluster restore --take-over" again, or "highwater backup take-over" to give it up',
    );
  }

  async #createMaker(catalog: Catalog, isThorough: boolean): Promise<PointMaker> {
    const { bucket } = this.#options.ownership;
    const [previous, garbage] = [await this.readNewest(catalog), await this.#findGarbage(catalog)];
    const patience = previous && this.#patienceAfter(previous, countPartialPoints(catalog));
    const options = { bucket, catalog, previous, garbage, isThorough, patience };
    return new PointMaker({ ...this.#options, ...options });
  }

  /**
   * Decides how long the next point waits for a partition before it leaves a gap. Returns undefined if it
   * must be complete: gaps are filled from the previous point, which must share this cluster's history. Each
   * partial point doubles the wait, or overlapping long transactions could keep every point partial.
   */
  #patienceAfter({ entry, root }: Point, partialPoints: number): Patience | undefined {
    const { metadata, ownership, intervalMs } = this.#options;
    if (entry.clusterId !== ownership.clusterId) return undefined;
    if (spansQuorumRecovery(root, metadata.image)) return undefined;
    const firstMs = Math.max(intervalMs, minWaitMs);
    return {
      waitMs: Math.min(firstMs * 2 ** partialPoints, Math.max(firstMs, maxWaitMs)),
      partialFromMs: partialPoints > 0 ? 0 : (this.#tryingSinceMs ?? Infinity) + firstMs,
    };
  }

  /** The attempt in progress may wait for long, and has read the topic's ends before the request. */
  async #storeTopic(topicId: TopicId): Promise<void> {
    const store = async (): Promise<void> => {
      const maker = await this.#createMaker(await this.#options.ownership.confirm(), false);
      await maker.storeTopic(topicId);
    };
    // The caller learns that there is no point, and warns.
    await store().catch(() => undefined);
  }

  /** Compacted logs have no uploader of their own, so a point that waits must not hold them up. */
  async #storeCopies(): Promise<void> {
    const { clock, intervalMs, ownership } = this.#options;
    if (this.#maker === undefined || clock.now() - this.#attemptedMs < intervalMs) return;
    await (await this.#createMaker(await ownership.confirm(), false)).storeCopies();
  }

  /** While an anchor is unreadable, everything counts as needed. */
  async #findGarbage(catalog: Catalog): Promise<Garbage> {
    const anchors: Point[] = [];
    for (const entry of anchorsOf(catalog)) {
      const point = await this.#readPoint(entry);
      if (point === undefined) return new Garbage([]);
      anchors.push(point);
    }
    return new Garbage(anchors);
  }

  async #readPoint(entry: PointEntry): Promise<Point | undefined> {
    const report = (message: string): void =>
      this.#log.error('recovery-point-damaged', `A recovery point cannot be read: ${message}`, {
        point: entry.sequence,
      });
    const point =
      this.#points.get(entry.page) ??
      (await this.#options.ownership.bucket.readPoint(entry).catch(onDamage(report)));
    if (point !== undefined && this.#isCoordinator) this.#points.set(entry.page, point);
    return point;
  }

  async #clean(): Promise<void> {
    const { ownership, metadata, logger } = this.#options;
    const garbage = await this.#findGarbage(await ownership.confirm());
    await cleanBucket({ bucket: ownership.bucket, garbage, image: metadata.image, logger });
  }

  /** Runs a task of the coordinator, for as long as its cluster owns the bucket. */
  async #repeat(intervalMs: number, purpose: string, task: () => Promise<void>): Promise<never> {
    const { clock, signal, ownership } = this.#options;
    for (;;) {
      await sleep(clock, intervalMs, signal);
      if (!this.#isCoordinator || ownership.catalog?.owner !== ownership.clusterId) continue;
      await task().catch((caught: unknown) => {
        const { message } = HighwaterError.from(caught);
        if (!signal.aborted)
          this.#log.warn('backup-task-failed', `Cannot ${purpose}, and will retry: ${message}`);
      });
    }
  }

  #waitUntil(condition: () => boolean, deadlineMs: number): Promise<boolean> {
    const { clock, metadata, signal } = this.#options;
    const subscribe = (wake: () => void) => {
      const unwatch = metadata.watch(wake);
      this.#waiters.add(wake);
      return () => {
        unwatch();
        this.#waiters.delete(wake);
      };
    };
    return waitUntil(condition, { clock, deadlineMs, signal, subscribe });
  }

  #wake(): void {
    for (const wake of this.#waiters) wake();
  }
}

function wholeCluster(reason: string): BackupBlocker {
  return { reason, topic: '', partition: 0 };
}
