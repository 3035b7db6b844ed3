/**
 * Owns the replicas on this broker and keeps them in line with the metadata image.
 *
 * Open replicas receive new metadata synchronously, because applying "no leader" must fence the old
 * leader at once (rule elections-compare-logs). The controller keeps such changes small. It cannot do that
 * for the deletion or the settings of a topic, so large ones reach the replicas over several ticks. Logs
 * are created and removed asynchronously, in metadata order.
 *
 * A log is deleted only if this process saw its topic deleted or its replica reassigned. Unknown
 * logs from an earlier process, and logs forgotten by a recovered quorum, are quarantined (rule explicit-deletion).
 */
import type { PartitionState } from '../../proto/generated/highwater/metadata/v1/records.ts';
import {
  type HostedPartition,
  type MetadataImage,
  partitionIdOf,
  partitionsOn,
  type TopicImage,
} from '../../proto/metadata/image.ts';
import { spansQuorumRecovery } from '../../proto/metadata/quorum-recovery.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { PartitionNumber, TopicId, TopicIdPartition } from '../../proto/model/ids.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { runToEnd, type Steps } from '../../proto/model/primitives/steps.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { slicedJob } from '../../proto/runtime/sliced-work.ts';
import type { FoundDamage } from '../storage/cleaner/log-scrubber.ts';
import type { PartitionLog } from '../storage/log/partition-log.ts';
import type { LogDirectory } from '../storage/log-directory.ts';
import { logName } from '../storage/log-key.ts';
import { parseSegmentFileName } from '../storage/segment/segment-files.ts';
import { decideNextStep, type UnrepairedRange } from './core/batch-repair.ts';
import { FormerReplicas } from './former-replicas.ts';
import { LeaderRefresher, type LeaderRefresherOptions } from './leader/leader-refresher.ts';
import { hasFailedLog, hasRepairSource, LogMaintenance } from './log-maintenance.ts';
import { LogProvisioner, maxLogsPerCommit, type Removal } from './log-provisioner.ts';
import { PartitionDriver, type ReplicaHost } from './partition-driver.ts';
import { brokersDiffer, partitionMetadata, topicLogConfig } from './partition-metadata.ts';
import { BatchRepairs, type BatchRepairsOptions } from './repair/batch-repairs.ts';
import { LogVerifier } from './repair/log-verifier.ts';
import { isOutdated } from './repair/repair-attempt.ts';
import { RepairTracker, type RepairVerdict, ReplicaRepair } from './replica-repair.ts';

export interface ReplicaManagerOptions
  extends ReplicaHost,
    BatchRepairsOptions,
    Pick<LeaderRefresherOptions, 'refreshBatchSize'> {
  readonly logs: LogDirectory;
  readonly logger: Logger;
  readonly tiers?: RemoteTiers;
  onLogsCreated?(): void;
}

/** Connects the replicas of tiered topics to remote storage. */
export interface RemoteTiers {
  /** Called whenever such a replica has received metadata, including the one that ends tiering. */
  update(replica: PartitionDriver, topic: TopicImage): void;
  remove(replica: PartitionDriver): void;
}

/** One image deletes or configures this many partitions at once, and the rest in the background. */
const maxPartitionsAtOnce = 1_000;

export class ReplicaManager {
  readonly #options: ReplicaManagerOptions;
  readonly #drivers = new Map<string, PartitionDriver>();
  #image: MetadataImage | undefined;
  readonly logs: LogDirectory;
  readonly maintenance: LogMaintenance;
  readonly batchRepairs: BatchRepairs;
  readonly #repair: ReplicaRepair;
  readonly #repairTracker: RepairTracker;
  readonly #verifier: LogVerifier;
  readonly #former: FormerReplicas;
  readonly #provisioner: LogProvisioner;
  readonly #refresher: LeaderRefresher;
  /** The remaining work for each topic whose replicas have yet to be closed or configured. */
  readonly #backlog = new Map<TopicId, Steps>();
  readonly #workOffBacklog: () => void;
  /** The tail of the serial queue of tasks that open, repair and remove logs. */
  #work: Promise<void> = Promise.resolve();
  readonly #onUnhealthy = (driver: PartitionDriver): void => {
    this.maintenance.markUnhealthy(driver);
    if (driver.log.integrity.isOutdated) this.#enqueue(() => this.#onOutdated(driver));
  };

  constructor(options: ReplicaManagerOptions) {
    this.#options = options;
    this.logs = options.logs;
    this.#workOffBacklog = slicedJob(
      { lane: schedulerOf(options.node.clock).background, operation: 'topic-changes' },
      () => this.#backlogSteps(),
    );
    this.#repair = new ReplicaRepair(options.nodeId);
    this.#repairTracker = new RepairTracker(options.node.clock, (replica) =>
      this.#refresh(replica),
    );
    const open = (keys: readonly TopicIdPartition[]): void => this.#enqueue(() => this.#open(keys));
    this.#former = new FormerReplicas(open);
    this.#provisioner = new LogProvisioner(options, open);
    this.#refresher = new LeaderRefresher(options, (driver) => this.#refresh(driver));
    this.batchRepairs = new BatchRepairs(options, {
      clock: options.node.clock,
      image: () => this.#image,
      remoteOf: ({ key }) => this.find(key.topicId, key.partition)?.reader.remote,
      whileClosed: (log, task) => this.#whileClosed(log.key, task),
      onAttempt: (log, unrepaired) => this.#enqueue(() => this.#afterRepair(log, unrepaired)),
    });
    this.maintenance = new LogMaintenance({
      logs: options.logs,
      clock: options.node.clock,
      logger: options.logger,
      topicName: (topicId) => this.#image?.topics.get(topicId)?.name,
      hosted: this,
      onDamage: (...found) => this.#enqueue(() => this.#onCorruption(...found)),
      onRecoverable: (driver) => this.#enqueue(() => this.#reopen(driver)),
    });
    this.#verifier = new LogVerifier(options.node, options.logger, this);
  }

  find(topicId: TopicId, partition: PartitionNumber): PartitionDriver | undefined {
    return this.#drivers.get(logName({ topicId, partition }));
  }

  replicas(): IterableIterator<PartitionDriver> {
    return this.#drivers.values();
  }

  /**
   * Opens the assigned replicas. `image` must contain this broker's registration.
   *
   * Logs from the abandoned side of a fork can have other records at the same offsets and epochs, so
   * they are quarantined and copied again. One stays if no other replica is eligible to lead.
   */
  async start(image: MetadataImage, wereAbandoned = false): Promise<void> {
    this.#image = image;
    this.#former.addEarlierProcess(image, this.#options.nodeId);
    const hosted = partitionsOn(image, this.#options.nodeId);
    const assigned = hosted.map(partitionIdOf);
    const isLastCopy = ({ partition }: HostedPartition) =>
      partition.isr.length + partition.elr.length === 0;
    const kept = wereAbandoned ? hosted.filter(isLastCopy).map(partitionIdOf) : assigned;
    const opened = this.#provisioner
      .quarantineUnassigned(kept, () => this.#image === undefined)
      .then(() => this.logs.replaceLost(assigned))
      .then(() => this.#open(assigned))
      .then(() => this.#image && this.batchRepairs.resume());
    // Shutdown must wait for this like any other task before it closes the logs.
    this.#work = opened.catch(() => undefined);
    await opened;
    await this.settled();
    // Catching up may load thousands of idle logs. Joining ISRs before that would stall writes.
    await this.logs.whenLoadQueueDrained();
    this.maintenance.start();
  }

  /** Applies the next metadata image to the local replicas. */
  apply(image: MetadataImage): void {
    const before = this.#image;
    if (before === undefined) return;
    this.#image = image;
    // A partition that a recovered quorum lacks was not deleted.
    const removal = spansQuorumRecovery(before, image) ? 'quarantine' : 'delete';
    const added: TopicIdPartition[] = [];
    let allowance = maxPartitionsAtOnce;
    for (const { key, before: previous, after: topic } of image.topics.changesSince(
      before.topics,
    )) {
      if (previous !== undefined && previous.settings !== topic?.settings) {
        this.#backlog.set(key, topic ? this.#configure(topic) : this.#dropTopic(previous, removal));
        allowance -= previous.partitions.size;
      }
      if (!mayWait(previous, topic, allowance < 0)) this.#finishBacklog(key);
      if (topic !== undefined) this.#drop(this.#applyTopic(previous, topic, added), removal);
    }
    if (this.#backlog.size > 0) this.#workOffBacklog();
    if (brokersDiffer(before, image)) {
      this.#refresher.onBrokersChanged(this.replicas());
      this.batchRepairs.retrySoon();
    }
    if (added.length > 0) this.#enqueue(() => this.#open(added));
  }

  /** Notifies every replica that the broker lease was granted or has expired. */
  leaseChanged(isHeld: boolean): void {
    for (const driver of this.#drivers.values()) driver.step({ kind: 'lease', isHeld });
  }

  /** Resolves when all currently queued tasks have finished. */
  settled(): Promise<void> {
    return this.#work;
  }

  stop(): void {
    this.maintenance.stop();
    this.batchRepairs.stop();
    // Prevents queued tasks from opening replicas that would never be stopped.
    this.#image = undefined;
    for (const topicId of this.#backlog.keys()) this.#finishBacklog(topicId);
    for (const driver of this.#drivers.values()) {
      driver.step({ kind: 'stop' });
      this.#verifier.cancel(driver);
    }
  }

  /** Returns the replicas that are no longer assigned here. */
  #applyTopic(
    previous: TopicImage | undefined,
    topic: TopicImage,
    added: TopicIdPartition[],
  ): TopicIdPartition[] {
    const { nodeId } = this.#options;
    const { topicId } = topic;
    const removed: TopicIdPartition[] = [];
    const changes =
      previous === undefined
        ? topic.partitions.values().map((after) => ({ before: undefined, after }))
        : topic.partitions.changesSince(previous.partitions);
    for (const { before, after: partition } of changes) {
      // The replica was reassigned, or a recovered quorum has forgotten the partition.
      if (partition?.replicas.includes(nodeId) !== true) {
        // Its log can exist without a driver, while it waits for repair.
        if (before?.replicas.includes(nodeId))
          removed.push({ topicId, partition: before.partition });
        continue;
      }
      const key = { topicId, partition: partition.partition };
      const driver = this.find(topicId, key.partition);
      if (driver === undefined) added.push(key);
      else {
        const verdict = this.#repairVerdict(driver, { topic, partition });
        if (verdict !== 'open') {
          this.#close(driver);
          added.push(key);
        }
        // Update even a replica that was just closed: it must resign if it was elected. Only an
        // unclean winner is truncated as the leader, and then leads.
        if (verdict !== 'truncate' || partition.leader !== nodeId)
          this.#applyMetadata(driver, topic, partition);
      }
    }
    return removed;
  }

  #applyMetadata(driver: PartitionDriver, topic: TopicImage, partition: PartitionState): void {
    if (this.#image === undefined) return;
    driver.step({ kind: 'metadata', metadata: partitionMetadata(this.#image, topic, partition) });
    driver.applyAssignment(partition);
    this.#verifier.update(driver, partition);
    const usesTier = topic.settings.isTiered || driver.reader.remote !== undefined;
    if (usesTier && this.#drivers.get(logName(driver)) === driver)
      this.#options.tiers?.update(driver, topic);
    if (this.#repairTracker.isCatchingUp(driver)) return this.#repairTracker.watch(driver);
    if (!this.#repair.finishIfRestored(driver, partition) || !driver.log.integrity.isDamaged)
      return;
    // The marker is cleared in memory at once, so the next image does not trigger another repair.
    driver.log.integrity.clearDamage().catch((error: unknown) => this.#options.node.fail(error));
  }

  /** Unless the result is `open`, the replica must be closed so that its log can be repaired. */
  #repairVerdict(driver: PartitionDriver, hosted: HostedPartition): RepairVerdict {
    if (!hosted.topic.settings.compacts && !driver.log.integrity.isDamaged) return 'open';
    return driver.log.isClosed ? 'open' : this.#repair.decide(driver.log, hosted.partition);
  }

  #close(driver: PartitionDriver, kind: 'log-failed' | 'stop' = 'log-failed'): void {
    driver.step({ kind });
    this.#verifier.cancel(driver);
    this.#options.tiers?.remove(driver);
    this.#former.add(driver);
    this.#drivers.delete(logName(driver));
  }

  /** Starts a repair. The intact records are still served. */
  #onCorruption(driver: PartitionDriver, damage: FoundDamage, isKnown: boolean): void {
    const { topicId, partition, log } = driver;
    if (!isKnown)
      this.#options.logger.error(
        'log-damaged',
        'Found corruption in a log; looking for an intact copy of the affected records.',
        { topic: this.#image?.topics.get(topicId)?.name, topicId, partition, ...damage },
      );
    if (this.#assignment(driver) === undefined || this.find(topicId, partition) !== driver) return;
    // Go by the file's name. Misplaced batches can lead a scan to offsets of another segment.
    const base = parseSegmentFileName(damage.path.slice(log.files.folder.length + 1)) ?? damage.at;
    this.batchRepairs.onFound(log, damage.at, offset(base));
  }

  /** Closes a follower until its records have been replaced with the leader's. */
  async #onOutdated(driver: PartitionDriver): Promise<void> {
    const { topicId, partition, state } = driver;
    const isCurrent = this.find(topicId, partition) === driver && state.role.kind === 'follower';
    if (!isCurrent || !driver.log.integrity.isOutdated) return;
    const message =
      'The leader has compacted records that this replica lacks. Its log is kept until a new copy is complete.';
    this.#options.logger.warn('compacted-log-outdated', message, { topicId, partition });
    await this.#replace(driver);
  }

  /** Makes the replica suspect, and opens it again if its damage allows that. */
  async #markDamaged(log: PartitionLog, at: Offset, awaitsBatches: boolean): Promise<void> {
    // Do this first, or the end of an earlier refill could clear the new marker.
    this.#repair.forget(log);
    await log.integrity.markDamage(at, awaitsBatches);
    await this.#replace(log.key);
  }

  async #afterRepair(log: PartitionLog, unrepaired: readonly UnrepairedRange[]): Promise<void> {
    // Without its last segment a log serves nothing, although only an append would stop its replica.
    const lacksEnd = unrepaired.length > 0 && !log.isClosed && (await isUnloadable(log));
    if (log.isClosed || this.#assignment(log.key) === undefined) return;
    const { damage, awaitsBatches } = log.integrity;
    const driver = this.find(log.key.topicId, log.key.partition);
    const replica = {
      isSuspended:
        awaitsBatches || (driver === undefined && log.integrity.origin?.kind === 'outdated'),
      hasFailed:
        lacksEnd || (driver !== undefined && hasFailedLog(driver) && log.truncation.isRunning),
      isReplaceable: driver !== undefined && hasRepairSource(driver),
    };
    const next = decideNextStep(replica, unrepaired);
    if (next.kind === 'truncate') return this.#markDamaged(log, next.at, false);
    if (next.kind === 'suspend' && (next.at !== damage?.at || !awaitsBatches))
      return this.#markDamaged(log, next.at, true);
    if (next.kind !== 'whole') return;
    driver?.corruptFiles.clear();
    if (replica.isSuspended)
      await this.#replace(log.key, async () => {
        // A log that has lost its end stays suspect until it has caught up.
        if (awaitsBatches)
          await (damage?.isRepairable
            ? log.integrity.clearDamage()
            : log.integrity.markDamage(log.logEndOffset));
      });
    else if (driver !== undefined && hasFailedLog(driver)) await this.#reopen(driver);
  }

  #whileClosed(key: TopicIdPartition, task: () => Promise<boolean>): Promise<boolean> {
    return new Promise((resolve, reject) =>
      this.#enqueue(() => this.#replace(key, () => task().then(resolve, reject))),
    );
  }

  /** Reopens a replica whose log had failed, typically on a full disk. */
  async #reopen(driver: PartitionDriver): Promise<void> {
    const { topicId, partition, log } = driver;
    if (log.isClosed || this.find(topicId, partition) !== driver) return;
    await log.checkpoints.flush().catch(() => undefined);
    // Some accepted batches are still not stored. The next health check tries again.
    if (log.storedEnd !== log.logEndOffset) return;
    await this.#replace(driver);
    const fields = { topicId, partition, logEndOffset: log.logEndOffset };
    this.#options.logger.info('log-reopened', 'Reopened a replica whose log had failed.', fields);
  }

  async #replace(
    { topicId, partition }: TopicIdPartition,
    meanwhile?: () => Promise<void>,
  ): Promise<void> {
    const driver = this.find(topicId, partition);
    if (driver !== undefined) this.#close(driver);
    if (meanwhile !== undefined) await meanwhile();
    await this.#open([{ topicId, partition }]);
  }

  /** Reapplies the current metadata, unless the replica has been closed or replaced. */
  #refresh(driver: PartitionDriver): void {
    const assignment = this.#drivers.get(logName(driver)) === driver && this.#assignment(driver);
    if (assignment) this.#applyMetadata(driver, assignment.topic, assignment.partition);
  }

  *#backlogSteps(): Steps {
    for (const topicId of this.#backlog.keys()) {
      // Look it up at every step, because a later image may have replaced or finished it.
      let step = this.#backlog.get(topicId)?.next();
      for (; step?.done === false; step = this.#backlog.get(topicId)?.next()) yield step.value;
      this.#backlog.delete(topicId);
    }
  }

  #finishBacklog(topicId: TopicId): void {
    const steps = this.#backlog.get(topicId);
    this.#backlog.delete(topicId);
    if (steps !== undefined) runToEnd(steps);
  }

  *#configure(topic: TopicImage): Steps {
    for (const { partition } of topic.partitions.values()) {
      const driver = this.find(topic.topicId, partition);
      if (driver === undefined) continue;
      driver.log.metadata.configure(topicLogConfig(topic));
      this.maintenance.scheduleRetention(driver);
      this.#refresh(driver);
      yield 20;
    }
  }

  *#dropTopic({ topicId, partitions }: TopicImage, removal: Removal): Steps {
    const local = partitions
      .values()
      .filter(({ replicas }) => replicas.includes(this.#options.nodeId))
      .map(({ partition }) => ({ topicId, partition }));
    while (local.length > 0) {
      const keys = local.splice(0, maxLogsPerCommit);
      this.#drop(keys, removal);
      yield 20 * keys.length;
    }
  }

  /** Closes replicas that are no longer assigned here and removes their logs, open or not. */
  #drop(keys: readonly TopicIdPartition[], removal: Removal): void {
    if (keys.length === 0) return;
    for (const key of keys) {
      this.#repair.forget({ key });
      const driver = this.find(key.topicId, key.partition);
      if (driver !== undefined) this.#close(driver, 'stop');
      this.#former.forget(key);
    }
    this.#enqueue(this.#provisioner.planRemoval(keys, removal));
  }

  /** Opens those replicas that are still assigned here, creating or repairing logs as needed. */
  async #open(keys: readonly TopicIdPartition[]): Promise<void> {
    for (let from = 0; from < keys.length; from += maxLogsPerCommit)
      await this.#openBatch(keys.slice(from, from + maxLogsPerCommit));
  }

  async #openBatch(keys: readonly TopicIdPartition[]): Promise<void> {
    const { logs } = this;
    const missing = keys.filter((key) => this.#assignment(key) && logs.get(key) === undefined);
    if (missing.length > 0) {
      await logs.create(missing);
      this.#options.onLogsCreated?.();
    }
    const lane = schedulerOf(this.#options.node.clock).background;
    for (const key of keys) {
      if (lane.mustYield(100)) await lane.yield();
      const assignment = this.#assignment(key);
      const log = assignment && logs.get(key);
      if (log === undefined || assignment === undefined || this.#former.isChanging(key)) continue;
      if (this.find(key.topicId, key.partition) !== undefined) continue;
      const verdict = this.#repair.decide(log, assignment.partition);
      if (
        (log.integrity.awaitsBatches || isOutdated(log, assignment.partition)) &&
        verdict !== 'truncate'
      ) {
        log.metadata.configure(topicLogConfig(assignment.topic));
        this.batchRepairs.retrySoon(log);
        this.batchRepairs.request(
          log,
          log.integrity.damage?.at ?? log.logEndOffset,
          log.logEndOffset,
        );
      }
      if (verdict === 'wait') continue;
      if (verdict === 'truncate') {
        this.#repairTracker.beforeTruncation(log);
        await this.#repair.truncate(log, assignment.partition);
        this.batchRepairs.retrySoon(log);
      }
      const latest = verdict === 'truncate' ? this.#assignment(key) : assignment;
      if (latest !== undefined) this.#createDriver(log, latest);
    }
  }

  /** The partition's current metadata, if it is assigned here and no old log is being removed. */
  #assignment(key: TopicIdPartition): HostedPartition | undefined {
    const topic = this.#image?.topics.get(key.topicId);
    const partition = topic?.partitions.get(key.partition);
    const isHere = partition?.replicas.includes(this.#options.nodeId) === true;
    if (topic === undefined || !isHere || this.#provisioner.isRemoving(key)) return undefined;
    return { topic, partition };
  }

  #createDriver(log: PartitionLog, { topic, partition }: HostedPartition): void {
    log.metadata.configure(topicLogConfig(topic));
    this.#repair.onOpened(log);
    const inherited = this.#former.takeInherited(log.key);
    const driver = new PartitionDriver(this.#options, log, partition, inherited, this.#onUnhealthy);
    this.#drivers.set(logName(log.key), driver);
    this.#applyMetadata(driver, topic, partition);
  }

  #enqueue(work: () => unknown): void {
    this.#work = this.#work.then(work).then(
      () => undefined,
      (error: unknown) => this.#options.node.fail(error),
    );
  }
}

function isUnloadable(log: PartitionLog): Promise<boolean> {
  return log.files.load().then(
    () => false,
    (error: unknown) => HighwaterError.from(error).code === 'CORRUPT_LOG',
  );
}

/**
 * Whether a topic's replicas may receive its change a few ticks late, as they do any new cluster-wide
 * default. A new min ISR never waits, because it also changes the partitions.
 */
function mayWait(
  previous: TopicImage | undefined,
  topic: TopicImage | undefined,
  isLarge: boolean,
): boolean {
  if (topic === undefined) return isLarge;
  return previous?.partitions === topic.partitions && (isLarge || previous.config === topic.config);
}
