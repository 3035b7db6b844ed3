/**
 * What is done to the logs of all replicas hosted here, leaders and followers alike, beside
 * everything else: retention, compaction, and the search for damage. One log at a time, each at its
 * pace; a replica decides for itself, since all three only touch what lies below its watermark. And it is
 * told when the disk is full; a replica that this has stopped is opened again once there is room.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import type { Clock, Timer } from '../../proto/runtime/clock.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { yieldToEventLoop } from '../../proto/runtime/time-slicing.ts';
import { TokenBucket } from '../../proto/runtime/token-bucket.ts';
import { tellDisk } from '../partitions/disk-news.ts';
import { RetentionTries } from '../partitions/retention-tries.ts';
import type { FoundDamage } from '../storage/cleaner/log-scrubber.ts';
import type { LogDirectory } from '../storage/log-directory.ts';
import type { PartitionDriver } from './partition-driver.ts';
import type { ReplicaNode } from './replica-node.ts';

export interface LogMaintenanceOptions {
  readonly logs: LogDirectory;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly hosted: {
    replicas(): Iterable<PartitionDriver>;
    find(topicId: TopicId, partition: PartitionNumber): PartitionDriver | undefined;
  };
  readonly troubled: ReplicaNode['troubled'];
  /** Bad bytes were found and copied aside. */
  onDamage(driver: PartitionDriver, damage: FoundDamage): void;
  /** The log of a replica that had failed would take something again, or has only to answer an election. */
  onRoom(driver: PartitionDriver): void;
}

/** One kind of work. */
interface Chore {
  /** Asked of thousands of replicas, of which most have nothing due: cheap, and at once. */
  isDue(driver: PartitionDriver): boolean;
  run(driver: PartitionDriver): Promise<unknown>;
}

/** What was done since the start, for metrics. */
export interface MaintenanceCounts {
  compactions: number;
  compactedBytes: number;
  recordsDropped: number;
  scrubbedBytes: number;
  damagesFound: number;
}

/** Pause between two rounds of the search: a node with little data does not read it all the time. */
const scrubPauseMs = 60_000;
/** What opening a log costs, in bytes of the search: thousands of small ones would otherwise have no pace. */
const scrubbedLogBytes = 512 * 1024;
/** How soon a full disk is told, and room made there. */
const diskCheckMs = 1_000;
/** How often replicas that it has stopped are looked at, and files in which readers met bad bytes. */
const roomCheckMs = 5_000;
/** What has to fit for a replica to take part again. */
const roomBytes = 1024 * 1024;
/** Replicas that one turn of the event loop looks at. */
const lookedAtPerTurn = 500;

export class LogMaintenance {
  readonly counts: MaintenanceCounts = {
    compactions: 0,
    compactedBytes: 0,
    recordsDropped: 0,
    scrubbedBytes: 0,
    damagesFound: 0,
  };
  readonly #options: LogMaintenanceOptions;
  readonly #compactionPace: TokenBucket;
  readonly #scrubPace: TokenBucket | undefined;
  readonly #promptPace: TokenBucket;
  readonly #timers = new Set<Timer>();
  readonly #tries = new RetentionTries();
  readonly #retention: Chore = {
    isDue: (driver) => this.#mayExpire(driver),
    run: (driver) => this.#tries.retain(driver),
  };
  readonly #makingRoom: Chore = {
    isDue: (driver) => this.#mayExpire(driver),
    run: (driver) => this.#tries.makeRoom(driver),
  };
  readonly #compaction: Chore = {
    isDue: (driver) =>
      driver.state.metadata?.settings.isCompacted !== false &&
      !isStopped(driver) &&
      this.#options.logs.mayCompact(driver, isEverywhere(driver)),
    run: (driver) => this.#compact(driver),
  };
  /** Their readers ask again until another replica leads: the search may come there only after days. */
  readonly #badFiles: Chore = {
    isDue: (driver) =>
      driver.log.badFiles.hasNew &&
      (!isStopped(driver) || isStoppedByLog(driver)) &&
      mayOthersHaveIt(driver),
    run: (driver) => this.#scrubBadFile(driver),
  };
  /** Retention looks at these before its next round. */
  readonly #due = new Set<PartitionDriver>();
  #lacksRoom = false;
  #isStopped = false;

  constructor(options: LogMaintenanceOptions) {
    this.#options = options;
    const { compactionBytesPerSecond, scrubBytesPerSecond } = options.logs.limits;
    this.#compactionPace = new TokenBucket(options.clock, compactionBytesPerSecond);
    this.#scrubPace =
      scrubBytesPerSecond > 0 ? new TokenBucket(options.clock, scrubBytesPerSecond) : undefined;
    this.#promptPace = new TokenBucket(options.clock, Number.POSITIVE_INFINITY);
  }

  start(): void {
    const { retentionCheckMs, compactionCheckMs } = this.#options.logs.limits;
    this.#every(retentionCheckMs, () => this.#each(this.#retention));
    this.#every(compactionCheckMs, () => this.#each(this.#compaction));
    this.#every(diskCheckMs, () => this.#tellRoom());
    this.#every(roomCheckMs, () => this.#lacksRoom && this.#each(this.#makingRoom));
    this.#every(roomCheckMs, () => this.#lookForRoom());
    this.#every(roomCheckMs, () => this.#each(this.#badFiles, this.#troubled()));
    const pace = this.#scrubPace;
    if (pace === undefined) return;
    const search: Chore = {
      isDue: (driver) => !isStopped(driver) && this.#options.logs.mayScrub(driver),
      run: async (driver) => {
        await this.#scrub(driver, pace);
        await pace.take(scrubbedLogBytes);
      },
    };
    this.#every(Math.min(scrubPauseMs, 10 * compactionCheckMs), () => this.#each(search));
  }

  /** Retention looks at the replica at once: its settings have changed. */
  retainSoon(driver: PartitionDriver): void {
    this.#due.add(driver);
    if (this.#due.size > 1) return;
    this.#options.clock.soon(() => {
      const due = [...this.#due];
      this.#due.clear();
      void this.#each(this.#retention, due);
    });
  }

  /** Room on the disk of the logs. */
  get space(): LogDirectory['space'] {
    return this.#options.logs.space;
  }

  /** Ends what goes on within one read or write. */
  stop(): void {
    this.#isStopped = true;
    this.#compactionPace.close();
    this.#scrubPace?.close();
    this.#promptPace.close();
    for (const timer of this.#timers) timer.cancel();
    this.#timers.clear();
  }

  /** Again and again, with a pause between the end of one round and the beginning of the next. */
  #every(ms: number, round: () => unknown): void {
    if (this.#isStopped) return;
    const timer = this.#options.clock.after(ms, () => {
      this.#timers.delete(timer);
      void Promise.resolve(round()).finally(() => this.#every(ms, round));
    });
    this.#timers.add(timer);
  }

  /** Once for the node, however many writes are refused. */
  #tellRoom(): void {
    if (this.space.isOutOfSpace === this.#lacksRoom) return;
    this.#lacksRoom = !this.#lacksRoom;
    tellDisk(this.#options.logs, this.#options.logger);
    if (this.#lacksRoom) void this.#each(this.#makingRoom);
  }

  /** Those that still are, and still are hosted; the others are forgotten. */
  #troubled(): PartitionDriver[] {
    const { troubled } = this.#options;
    for (const driver of troubled) {
      const isTroubled = isStoppedByLog(driver) || driver.log.badFiles.hasNew;
      if (!isTroubled || !this.#isHosted(driver)) troubled.delete(driver);
    }
    return [...troubled];
  }

  /** Another may have taken its place, and the log with it. */
  #isHosted(driver: PartitionDriver): boolean {
    return this.#options.hosted.find(driver.topicId, driver.partition) === driver;
  }

  /** Only a full disk passes, and damage that was looked at: a log that failed otherwise refuses from then on. */
  #lookForRoom(): void {
    for (const driver of this.#troubled()) {
      if (!isStoppedByLog(driver)) continue;
      if (driver.log.badFiles.hasNew && mayOthersHaveIt(driver)) continue;
      const refusal = driver.log.checkAppend(roomBytes);
      // An election may wait for it, and nothing is read or deleted without a leader.
      const isAsked = refusal === 'DISK_FULL' && driver.state.metadata?.leader === undefined;
      if (refusal === undefined || isAsked) this.#options.onRoom(driver);
    }
  }

  /** One after the other; what fails in one log is told, and does not keep the others waiting. */
  async #each(chore: Chore, drivers = [...this.#options.hosted.replicas()]): Promise<void> {
    let looked = 0;
    for (const driver of drivers) {
      if (looked++ % lookedAtPerTurn === 0) await yieldToEventLoop(this.#options.clock);
      if (this.#isStopped) return;
      try {
        if (chore.isDue(driver)) await chore.run(driver);
      } catch (error) {
        const { topicId, partition } = driver;
        const message = 'Work on a log in the background failed; it is tried again.';
        const facts = { topicId, partition, error: String(error) };
        this.#options.logger.warn('log-maintenance-failed', message, facts);
      }
    }
  }

  #mayExpire(driver: PartitionDriver): boolean {
    const isBusy = isStopped(driver) ? !this.#waitsForRoom(driver) : driver.state.log.isCutting;
    return !isBusy && (this.#tries.hasFailed(driver) || this.#options.logs.mayExpire(driver));
  }

  /** A full disk has stopped the replica. Its log is whole, and nobody else could make room there. */
  #waitsForRoom(driver: PartitionDriver): boolean {
    if (!isStoppedByLog(driver) || !this.#isHosted(driver)) return false;
    const refusal = driver.log.checkAppend(0);
    return refusal === undefined || refusal === 'DISK_FULL';
  }

  async #compact(driver: PartitionDriver): Promise<void> {
    const { logs, logger } = this.#options;
    const { topicId, partition } = driver;
    const report = await logs.compact(driver, {
      throttle: this.#compactionPace,
      maxMapBytes: logs.limits.maxCompactionMapBytes,
      mayDropTombstones: isEverywhere(driver),
    });
    if (report === undefined || report.kind === 'nothing-due') return;
    const { kind, passes, bytesBefore, bytesAfter, recordsDropped, damage } = report;
    this.counts.compactions += passes;
    this.counts.compactedBytes += bytesBefore;
    this.counts.recordsDropped += recordsDropped;
    const facts = { topicId, partition, outcome: kind, passes, bytesBefore, bytesAfter };
    if (kind !== 'damaged' && kind !== 'no-space')
      return logger.info('log-compacted', 'A log was compacted.', { ...facts, recordsDropped });
    const message = 'A log cannot be compacted: it has bad bytes, or the disk has no room for it.';
    logger.warn('compaction-held-up', message, { ...facts, recordsDropped, ...damage });
    if (damage === undefined) return;
    // As a reader tells it: every pass would end there until the search comes by, which may be never.
    driver.log.badFiles.note(new HighwaterError('DAMAGED_LOG', damage.reason, { facts: damage }));
  }

  async #scrubBadFile(driver: PartitionDriver): Promise<void> {
    const { badFiles } = driver.log;
    const path = badFiles.take();
    if (path === undefined) return;
    try {
      if (!(await this.#scrub(driver, this.#promptPace, path))) badFiles.forget(path);
    } catch (caught) {
      badFiles.putBack(path);
      throw caught;
    }
  }

  /** True if damage was found. */
  async #scrub(driver: PartitionDriver, pace: TokenBucket, path?: string): Promise<boolean> {
    const report = await this.#options.logs.scrub(driver, pace, path);
    this.counts.scrubbedBytes += report?.bytes ?? 0;
    if (report?.damage === undefined) return false;
    this.counts.damagesFound++;
    this.#options.onDamage(driver, report.damage);
    return true;
  }
}

/** While nobody leads or nobody else is in sync, as during a restart of the others, nothing could come of it. */
export function mayOthersHaveIt({ state: { self, metadata } }: PartitionDriver): boolean {
  if (metadata === undefined) return true;
  return metadata.leader !== undefined && metadata.isr.some((node) => node !== self);
}

/** Every replica is in sync, so each has what lies below the watermark, deletions included. */
function isEverywhere(driver: PartitionDriver): boolean {
  const { metadata } = driver.state;
  if (metadata?.leader === undefined) return false;
  return metadata.replicas.every(({ nodeId }) => metadata.isr.includes(nodeId));
}

function isStopped({ state: { role } }: PartitionDriver): boolean {
  return role.kind === 'stopped';
}

function isStoppedByLog({ state: { role } }: PartitionDriver): boolean {
  return role.kind === 'stopped' && role.why === 'log-failed';
}
