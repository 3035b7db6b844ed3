/**
 * Takes the logs that are due for compaction in turn, one pass at a time.
 *
 * A pass reads its whole log, which can take an hour. So there are two tracks, which run side by side
 * and share the rate limit: one for small logs, such as the coordinators', and one for the rest.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicId } from '../../proto/model/ids.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { TokenBucket } from '../../proto/runtime/token-bucket.ts';
import type { CompactionReport } from '../storage/cleaner/log-compactor.ts';
import type { LogDirectory } from '../storage/log-directory.ts';
import { logName } from '../storage/log-key.ts';
import type { PartitionDriver } from './partition-driver.ts';

interface CompactionQueueOptions {
  readonly logs: LogDirectory;
  readonly clock: Clock;
  readonly logger: Logger;
  topicName(topicId: TopicId): string | undefined;
}

/** A log that is due for compaction, or is being compacted. */
export interface DueLog {
  readonly topicId: TopicId;
  readonly dirtyBytes: number;
  readonly delayMs: number;
  /** The last pass failed, because of corruption, a full disk or another I/O error. */
  readonly isBlocked: boolean;
}

interface Entry {
  /** The latest replica of the log. A repair replaces it, possibly during a pass. */
  driver: PartitionDriver;
  readonly sinceMs: number;
  /** Whether the log is in a track. A blocked one is not, until it is offered again. */
  isScheduled: boolean;
  isBlocked: boolean;
  /** The outcome of the failure that was last logged. */
  loggedOutcome?: string;
}

interface Track {
  /** In order of arrival. The first is being compacted. */
  readonly entries: Set<Entry>;
  readonly maxMapBytes: number;
}

type TurnOutcome = 'finished' | 'partial' | 'blocked';

/** A log is small if the rate limit allows reading it in this time. */
const smallLogSeconds = 8;
const smallTrackMemoryShare = 1 / 8;

export class CompactionQueue {
  /** Totals since start-up, for metrics. */
  readonly counts = { passes: 0, bytes: 0, recordsDropped: 0 };
  readonly #options: CompactionQueueOptions;
  readonly #throttle: TokenBucket;
  /** By log name, so that two passes never work in one folder. */
  readonly #entries = new Map<string, Entry>();
  readonly #small: Track;
  readonly #large: Track;

  constructor(options: CompactionQueueOptions) {
    this.#options = options;
    const { compactionBytesPerSecond, maxCompactionMapBytes } = options.logs.limits;
    this.#throttle = new TokenBucket(options.clock, compactionBytesPerSecond);
    const smallMapBytes = maxCompactionMapBytes * smallTrackMemoryShare;
    this.#small = { entries: new Set(), maxMapBytes: smallMapBytes };
    this.#large = { entries: new Set(), maxMapBytes: maxCompactionMapBytes - smallMapBytes };
  }

  /** A cheap check of whether a pass may be due. */
  isDue(driver: PartitionDriver): boolean {
    return (
      driver.state.metadata?.settings.isCompacted !== false &&
      !driver.isStopped &&
      this.#options.logs.mayCompact(driver, isFullyReplicated(driver))
    );
  }

  /** Queues a log, unless it is queued already. */
  offer(driver: PartitionDriver): void {
    const { clock, logs } = this.#options;
    const fresh = { driver, sinceMs: clock.now(), isScheduled: false, isBlocked: false };
    const entry = this.#entries.getOrInsert(logName(driver), fresh);
    entry.driver = driver;
    if (entry.isScheduled) return;
    const isSmall =
      driver.log.files.bytes <= smallLogSeconds * logs.limits.compactionBytesPerSecond;
    this.#schedule(entry, isSmall ? this.#small : this.#large);
  }

  /** Forgets the blocked logs that were deleted or are no longer due. */
  prune(): void {
    for (const [name, { driver, isScheduled }] of this.#entries)
      if (!isScheduled && !this.isDue(driver)) this.#entries.delete(name);
  }

  backlog(): DueLog[] {
    const { clock, logs } = this.#options;
    return Array.from(this.#entries.values(), ({ driver, sinceMs, isBlocked }) => ({
      topicId: driver.topicId,
      dirtyBytes: logs.dirtyBytes(driver),
      delayMs: clock.now() - sinceMs,
      isBlocked,
    }));
  }

  /** Ends the running passes after their current read or write. */
  stop(): void {
    this.#throttle.close();
  }

  #schedule(entry: Entry, track: Track): void {
    entry.isScheduled = true;
    track.entries.add(entry);
    if (track.entries.size === 1) void this.#runFirst(track);
  }

  async #runFirst(track: Track): Promise<void> {
    await schedulerOf(this.#options.clock).background.yield();
    const [entry] = track.entries;
    if (entry === undefined || this.#throttle.isClosed) return;
    const outcome = await this.#runPass(entry.driver, track);
    track.entries.delete(entry);
    if (track.entries.size > 0) void this.#runFirst(track);
    entry.isScheduled = false;
    entry.isBlocked = outcome === 'blocked';
    if (outcome === 'finished') this.#entries.delete(logName(entry.driver));
    // Its keys did not fit in the map, so even a small log continues with the larger one.
    if (outcome === 'partial') this.#schedule(entry, this.#large);
  }

  async #runPass(driver: PartitionDriver, track: Track): Promise<TurnOutcome> {
    try {
      if (!this.isDue(driver)) return 'finished';
      const report = await this.#options.logs.compact(driver, {
        throttle: this.#throttle,
        maxMapBytes: track.maxMapBytes,
        mayDropTombstones: isFullyReplicated(driver),
        hold: driver.retention.queueHold(),
      });
      if (report === undefined || report.kind === 'nothing-due') return 'finished';
      return this.#record(driver, report);
    } catch (error) {
      this.#warnBlocked(driver, { outcome: 'failed', error: String(error) });
      return 'blocked';
    }
  }

  #record(driver: PartitionDriver, report: CompactionReport): TurnOutcome {
    const { logs, logger } = this.#options;
    const { kind: outcome, damage, ...stats } = report;
    if (outcome === 'done' || outcome === 'partial') this.counts.passes++;
    this.counts.bytes += stats.bytesBefore;
    this.counts.recordsDropped += stats.recordsDropped;
    if (outcome !== 'damaged' && outcome !== 'no-space') {
      const { topicId, partition } = driver;
      const details = {
        topic: this.#options.topicName(topicId),
        topicId,
        partition,
        outcome,
        ...stats,
        dirtyBytes: logs.dirtyBytes(driver),
      };
      logger.info('log-compacted', 'A compaction pass ended.', details);
      return outcome === 'partial' ? 'partial' : 'finished';
    }
    this.#warnBlocked(driver, { outcome, ...damage });
    // Request a scrub as a reader would. Otherwise every compaction would stop at the same place.
    if (damage !== undefined)
      driver.corruptFiles.record(
        new HighwaterError('CORRUPT_LOG', damage.reason, { details: damage }),
      );
    return 'blocked';
  }

  /** Logs a failure once, although the log is tried again at every check. */
  #warnBlocked(driver: PartitionDriver, details: { outcome: string; error?: string }): void {
    const { topicId, partition } = driver;
    const entry = this.#entries.get(logName(driver));
    if (entry === undefined || entry.loggedOutcome === details.outcome || this.#throttle.isClosed)
      return;
    entry.loggedOutcome = details.outcome;
    const message =
      'Cannot compact a log, because of corruption, a full disk or an I/O error (see "outcome"); will retry.';
    const topic = this.#options.topicName(topicId);
    this.#options.logger.warn('compaction-blocked', message, {
      topic,
      topicId,
      partition,
      ...details,
    });
  }
}

/** True if every replica is in sync and so has all tombstones below the high watermark. */
function isFullyReplicated(driver: PartitionDriver): boolean {
  const { metadata } = driver.state;
  if (metadata?.leader === undefined) return false;
  return metadata.replicas.every(({ nodeId }) => metadata.isr.includes(nodeId));
}
