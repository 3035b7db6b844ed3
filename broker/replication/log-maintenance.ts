/**
 * Schedules background work on the local logs: retention, compaction and scrubbing for corruption.
 * Leaders and followers run these independently, which is safe because records are removed only
 * below the high watermark. Retention and scrubbing each handle one log at a time.
 *
 * It also watches the disk space, and has replicas reopened once a full disk has space again.
 */

import type { PartitionNumber, TopicId, TopicIdPartition } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';
import type { Clock, Timer } from '../../proto/runtime/clock.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { TokenBucket } from '../../proto/runtime/token-bucket.ts';
import { type FoundDamage, mayScrub, type ScrubScope } from '../storage/cleaner/log-scrubber.ts';
import type { LogDirectory } from '../storage/log-directory.ts';
import { CompactionQueue } from './compaction-queue.ts';
import type { PartitionDriver } from './partition-driver.ts';

export interface LogMaintenanceOptions {
  readonly logs: LogDirectory;
  readonly clock: Clock;
  readonly logger: Logger;
  topicName(topicId: TopicId): string | undefined;
  readonly hosted: {
    replicas(): Iterable<PartitionDriver>;
    find(topicId: TopicId, partition: PartitionNumber): PartitionDriver | undefined;
  };
  /** Called after a scrub has found corruption. `isKnown` is set if a repair of it has already failed. */
  onDamage(driver: PartitionDriver, damage: FoundDamage, isKnown: boolean): void;
  /** Called when a failed replica can accept writes again, or is needed for an election. */
  onRecoverable(driver: PartitionDriver): void;
}

interface Task {
  /** Must be cheap: it runs for thousands of replicas, most of which have nothing to do. */
  isDue(driver: PartitionDriver): boolean;
  run(driver: PartitionDriver): Promise<unknown> | void;
}

/** Totals since start-up, for metrics. */
export interface MaintenanceCounts {
  scrubbedBytes: number;
  damagesFound: number;
}

/** The pause between scrub passes, so that a node with little data is not always reading it. */
const scrubPauseMs = 60_000;
/**
 * The throttle charge for opening a log. Thousands of small logs would otherwise be unthrottled.
 */
const scrubBytesPerLog = 512 * 1024;
/** A crash repeats this much of a scrub, and the segment that it was reading. */
const scrubSaveMs = 60_000;
const diskCheckMs = 1_000;
/** How often failed replicas and files with read errors are checked. */
const healthCheckMs = 5_000;
const deletionCheckMs = 10_000;
/** The space that a failed replica needs in order to be reopened. */
const minReopenBytes = 1024 * 1024;

export class LogMaintenance {
  readonly counts: MaintenanceCounts = {
    scrubbedBytes: 0,
    damagesFound: 0,
  };
  readonly compaction: CompactionQueue;
  readonly #options: LogMaintenanceOptions;
  readonly #scrubThrottle: TokenBucket | undefined;
  readonly #unthrottled: TokenBucket;
  readonly #timers = new Set<Timer>();
  /** Replicas whose last retention run failed. They may have files that the log size omits. */
  readonly #retentionFailed = new WeakSet<PartitionDriver>();
  /** Replicas with a failed log or with read errors, so that checks need not scan all replicas. */
  readonly #unhealthy = new Set<PartitionDriver>();
  readonly #retention: Task = {
    isDue: (driver) => this.#mayExpire(driver),
    run: (driver) => this.#applyRetention(driver, { logRepeats: true }),
  };
  readonly #diskFullRetention: Task = {
    isDue: (driver) => this.#mayExpire(driver),
    // This runs every few seconds for every log, so leave repeated failures to the regular pass.
    run: (driver) => this.#applyRetention(driver, { logRepeats: false }),
  };
  readonly #compactionCheck: Task = {
    isDue: (driver) => this.compaction.isDue(driver),
    run: (driver) => this.compaction.offer(driver),
  };
  /** Readers of a corrupt file are stuck, and the regular scrub might reach it only days later. */
  readonly #urgentScrub: Task = {
    isDue: (driver) => driver.corruptFiles.hasQueued && (!driver.isStopped || hasFailedLog(driver)),
    run: (driver) => this.#scrubCorruptFile(driver),
  };
  /** Replicas that get a retention run ahead of the regular pass. */
  readonly #retentionDue = new Set<PartitionDriver>();
  #isDiskFull = false;
  #isStopped = false;

  constructor(options: LogMaintenanceOptions) {
    this.#options = options;
    const { scrubBytesPerSecond } = options.logs.limits;
    this.compaction = new CompactionQueue(options);
    this.#scrubThrottle =
      scrubBytesPerSecond > 0 ? new TokenBucket(options.clock, scrubBytesPerSecond) : undefined;
    this.#unthrottled = new TokenBucket(options.clock, Number.POSITIVE_INFINITY);
  }

  start(): void {
    const { retentionCheckMs, compactionCheckMs } = this.#options.logs.limits;
    this.#every(retentionCheckMs, () => this.#runTask(this.#retention));
    this.#every(compactionCheckMs, () => {
      this.compaction.prune();
      return this.#runTask(this.#compactionCheck);
    });
    this.#every(diskCheckMs, () => this.#checkDiskSpace());
    this.#every(healthCheckMs, () => this.#isDiskFull && this.#runTask(this.#diskFullRetention));
    this.#every(healthCheckMs, () => this.#reopenRecovered());
    const { logs } = this.#options;
    this.#every(healthCheckMs, () => logs.quarantined > 0 && logs.countQuarantined());
    this.#every(deletionCheckMs, () => this.#reopenForDeletions());
    this.#every(healthCheckMs, () => this.#runTask(this.#urgentScrub, this.#unhealthyReplicas()));
    const throttle = this.#scrubThrottle;
    if (throttle !== undefined)
      this.#every(Math.min(scrubPauseMs, 10 * compactionCheckMs), () => this.#scrubAll(throttle));
  }

  /** Checks the log for corruption, and starts to repair it. Resolves to true if it found any. */
  async scrub(driver: PartitionDriver, throttle: TokenBucket, scope: ScrubScope): Promise<boolean> {
    const onDamage = (damage: FoundDamage): void => {
      const isKnown = driver.log.integrity.damagedRanges.some(({ from }) => from === damage.at);
      if (!isKnown) this.counts.damagesFound++;
      this.#options.onDamage(driver, damage, isKnown);
    };
    const report = await this.#options.logs.scrub(driver, throttle, { ...scope, onDamage });
    this.counts.scrubbedBytes += report?.bytes ?? 0;
    return report?.damage !== undefined;
  }

  /** The replicas that refuse to remove committed records (rule never-truncate-committed). */
  haltedReplicas(): TopicIdPartition[] {
    return [...this.#options.hosted.replicas()].filter(
      ({ state: { role } }) => role.kind === 'stopped' && role.reason === 'halted',
    );
  }

  /** Adds a replica whose log has failed or has had read errors to the periodic health checks. */
  markUnhealthy(driver: PartitionDriver): void {
    this.#unhealthy.add(driver);
  }

  /** Schedules a retention run after the topic's settings have changed. */
  scheduleRetention(driver: PartitionDriver): void {
    this.#retentionDue.add(driver);
    if (this.#retentionDue.size > 1) return;
    this.#options.clock.soon(() => {
      const due = [...this.#retentionDue];
      this.#retentionDue.clear();
      void this.#runTask(this.#retention, due);
    });
  }

  /** Cancels all tasks. A running one ends after its current read or write. */
  stop(): void {
    this.#isStopped = true;
    this.compaction.stop();
    this.#scrubThrottle?.close();
    this.#unthrottled.close();
    for (const timer of this.#timers) timer.cancel();
    this.#timers.clear();
  }

  /** Runs `task` repeatedly, with `ms` between the end of one run and the start of the next. */
  #every(ms: number, task: () => unknown): void {
    if (this.#isStopped) return;
    const timer = this.#options.clock.after(ms, () => {
      this.#timers.delete(timer);
      void Promise.resolve(task()).finally(() => this.#every(ms, task));
    });
    this.#timers.add(timer);
  }

  /** Logs each change between full and not full once, however many writes are rejected. */
  #checkDiskSpace(): void {
    const { logs, logger } = this.#options;
    if (logs.space.isOutOfSpace === this.#isDiskFull) return;
    this.#isDiskFull = !this.#isDiskFull;
    const fields = { freeBytes: logs.space.freeBytes, reserveBytes: logs.limits.reserveBytes };
    if (logs.space.isFullDespiteFreeBytes) {
      const message =
        'The disk rejects writes although it has free bytes. Check for exhausted inodes (df -i) or a quota.';
      logger.warn('disk-full', message, fields);
    } else if (this.#isDiskFull) {
      logger.warn('disk-full', 'The disk is full; rejecting writes until space is freed.', fields);
    } else {
      logger.info(
        'disk-space-available',
        'The disk has free space again; accepting writes.',
        fields,
      );
    }
    if (this.#isDiskFull) void this.#runTask(this.#diskFullRetention);
  }

  /** Returns the unhealthy replicas, after dropping those that recovered or were closed. */
  #unhealthyReplicas(): PartitionDriver[] {
    for (const driver of this.#unhealthy) {
      const isUnhealthy = hasFailedLog(driver) || driver.corruptFiles.hasQueued;
      if (!isUnhealthy || !this.#isHosted(driver)) this.#unhealthy.delete(driver);
    }
    return [...this.#unhealthy];
  }

  /** False once the replica is closed, even if a new one has taken over its log. */
  #isHosted(driver: PartitionDriver): boolean {
    return this.#options.hosted.find(driver.topicId, driver.partition) === driver;
  }

  /** Only a full disk or scrubbed corruption is recoverable. Other failed logs keep rejecting. */
  #reopenRecovered(): void {
    for (const driver of this.#unhealthyReplicas()) {
      if (!hasFailedLog(driver)) continue;
      if (driver.corruptFiles.hasQueued && hasRepairSource(driver)) continue;
      const rejection = driver.log.capacity.checkAppend(minReopenBytes);
      // An election may be waiting for it, and without a leader nothing can be read or deleted.
      const isNeededForElection =
        rejection === 'DISK_FULL' && driver.state.metadata?.leader === undefined;
      if (rejection === undefined || isNeededForElection) this.#options.onRecoverable(driver);
    }
  }

  /**
   * Reopens the followers that a full disk has stopped, so that they learn of record deletions, which
   * may free that disk. Otherwise they stop again at their first append.
   */
  #reopenForDeletions(): void {
    for (const driver of this.#unhealthyReplicas()) {
      const { log, status, corruptFiles } = driver;
      if (
        !hasFailedLog(driver) ||
        status.isInIsr ||
        corruptFiles.hasQueued ||
        log.files.bytes === 0
      )
        continue;
      if (log.capacity.checkAppend(minReopenBytes) === 'DISK_FULL')
        this.#options.onRecoverable(driver);
    }
  }

  /** Runs a task on one replica after another. A failure is logged and does not stop the pass. */
  async #runTask(task: Task, drivers = [...this.#options.hosted.replicas()]): Promise<void> {
    const lane = schedulerOf(this.#options.clock).background;
    await lane.yield();
    for (const driver of drivers) {
      if (lane.mustYield(20)) await lane.yield();
      if (this.#isStopped) return;
      try {
        if (task.isDue(driver)) await task.run(driver);
      } catch (error) {
        const { topicId, partition } = driver;
        const message = 'Retention, compaction or scrubbing failed for a log and will be retried.';
        const details = { topicId, partition, error: String(error) };
        this.#options.logger.warn('log-maintenance-failed', message, details);
      }
    }
  }

  #mayExpire(driver: PartitionDriver): boolean {
    const isBusy = driver.isStopped
      ? !this.#isWaitingForSpace(driver)
      : driver.state.log.isTruncating;
    return !isBusy && (this.#retentionFailed.has(driver) || this.#options.logs.mayExpire(driver));
  }

  async #applyRetention(
    driver: PartitionDriver,
    { logRepeats }: { logRepeats: boolean },
  ): Promise<void> {
    const hadFailed = this.#retentionFailed.has(driver);
    try {
      await driver.retention.apply();
      this.#retentionFailed.delete(driver);
    } catch (error) {
      this.#retentionFailed.add(driver);
      if (logRepeats || !hadFailed) throw error;
    }
  }

  /** A replica stopped by a full disk has an intact log, and needs retention to free space. */
  #isWaitingForSpace(driver: PartitionDriver): boolean {
    if (!hasFailedLog(driver) || !this.#isHosted(driver)) return false;
    const rejection = driver.log.capacity.checkAppend(0);
    return rejection === undefined || rejection === 'DISK_FULL';
  }

  async #scrubCorruptFile(driver: PartitionDriver): Promise<void> {
    const { corruptFiles } = driver;
    const path = corruptFiles.take();
    if (path === undefined) return;
    try {
      if (!(await this.scrub(driver, this.#unthrottled, { path }))) corruptFiles.forget(path);
    } catch (caught) {
      corruptFiles.requeue(path);
      throw caught;
    }
  }

  /**
   * Runs one pass over all logs, or the rest of the pass that a restart interrupted. A pass can take
   * days, so a node that began again at every start might never reach its last logs.
   */
  async #scrubAll(throttle: TokenBucket): Promise<void> {
    const { logs, clock, hosted } = this.#options;
    const { key, offset: from } = logs.scrubPosition ?? {};
    const resumed = key && hosted.find(key.topicId, key.partition);
    // Every start opens the replicas in the same order.
    const drivers = [...hosted.replicas()];
    let saveAtMs = clock.now() + scrubSaveMs;
    const run = async (driver: PartitionDriver): Promise<void> => {
      const onChecked = (offset: Offset): void => {
        logs.scrubPosition = { key: driver.log.key, offset };
        if (clock.now() < saveAtMs) return;
        saveAtMs = clock.now() + scrubSaveMs;
        logs.saveScrubPosition().catch(() => undefined); // It reports a failure itself.
      };
      await this.scrub(driver, throttle, {
        from: driver === resumed ? from : undefined,
        onChecked,
      });
      await throttle.take(scrubBytesPerLog);
    };
    await this.#runTask(
      { isDue: (driver) => !driver.isStopped && mayScrub(driver.log), run },
      drivers.slice(resumed === undefined ? 0 : drivers.indexOf(resumed)),
    );
    if (!this.#isStopped) logs.scrubPosition = undefined;
  }
}

/**
 * Whether another replica can supply the committed records if this one becomes suspect. A sole
 * survivor has no such source, and keeps serving its intact records.
 *
 * A live ELR member counts, because the corruption may be what keeps it from joining the ISR.
 */
export function hasRepairSource(driver: PartitionDriver): boolean {
  const { self, metadata } = driver.state;
  if (metadata === undefined) return true;
  const { leader, replicas, isr, elr } = metadata;
  if (leader !== undefined && isr.some((node) => node !== self)) return true;
  // A running replica can await the election's outcome. A failed one sends no report until it is
  // reopened as suspect, and the election may be waiting for that report.
  if (leader === undefined && !hasFailedLog(driver)) return false;
  return replicas.some(
    ({ nodeId, isEligible }) =>
      nodeId !== self && isEligible && (isr.includes(nodeId) || elr.includes(nodeId)),
  );
}

export function hasFailedLog({ state: { role } }: PartitionDriver): boolean {
  return role.kind === 'stopped' && role.reason === 'log-failed';
}
