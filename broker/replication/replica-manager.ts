/**
 * The replicas that this broker hosts, kept equal to the metadata image.
 *
 * Committed facts reach a replica that is open in the same turn, since applying "no leader" is a promise
 * (rule 6.5). Logs are made and removed behind that, one change after the other. A log is deleted only when
 * the image shows that its topic was deleted or its replica moved away while this broker watched; what an
 * earlier process left and is not known, or was forgotten with a lost quorum, is set aside (rule 6.14).
 */
import type { PartitionState } from '../../proto/generated/highwater/metadata/v1/records.ts';
import {
  type HostedPartition,
  type MetadataImage,
  partitionsOn,
  type TopicImage,
} from '../../proto/metadata/image.ts';
import { spansQuorumRecovery } from '../../proto/metadata/quorum-recovery.ts';
import type { PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { inSlices } from '../../proto/runtime/time-slicing.ts';
import { BrokerNews, type BrokerNewsOptions } from '../partitions/broker-news.ts';
import { CutEnds } from '../partitions/cut-ends.ts';
import { FormerReplicas } from '../partitions/former-replicas.ts';
import { LeavingLogs } from '../partitions/leaving-logs.ts';
import { openReplica, type ReplicaHost } from '../partitions/open-replica.ts';
import { ReplicaRepair, repairedReplica } from '../partitions/replica-repair.ts';
import type { FoundDamage } from '../storage/cleaner/log-scrubber.ts';
import type { PartitionLog } from '../storage/log/partition-log.ts';
import type { LogDirectory } from '../storage/log-directory.ts';
import { type LogKey, logName } from '../storage/log-key.ts';
import { LogMaintenance, mayOthersHaveIt } from './log-maintenance.ts';
import type { PartitionDriver } from './partition-driver.ts';
import {
  brokersDiffer,
  partitionMetadata,
  toLogKey,
  topicLogConfig,
} from './partition-metadata.ts';

export interface ReplicaManagerOptions
  extends ReplicaHost,
    Pick<BrokerNewsOptions, 'refreshBatchSize'> {
  readonly logs: LogDirectory;
  readonly logger: Logger;
}

export class ReplicaManager {
  readonly #options: ReplicaManagerOptions;
  readonly #drivers = new Map<string, PartitionDriver>();
  #image: MetadataImage | undefined;
  /** What the image lacks of the one before it was not taken away, but forgotten. */
  #hasForgotten = false;
  readonly maintenance: LogMaintenance;
  readonly #repair: ReplicaRepair;
  readonly #cutEnds: CutEnds;
  readonly #former: FormerReplicas;
  readonly #leaving: LeavingLogs;
  readonly #news: BrokerNews;
  /** Makes and removes logs, in the order of the changes that ask for it. */
  #work: Promise<void> = Promise.resolve();

  constructor(options: ReplicaManagerOptions) {
    this.#options = options;
    this.#repair = new ReplicaRepair(options.nodeId);
    this.#cutEnds = new CutEnds(options.logs, options.node.clock, (one) => this.#tellAgain(one));
    const open = (keys: readonly LogKey[]): void => this.#enqueue(() => this.#open(keys));
    this.#former = new FormerReplicas(open);
    this.#leaving = new LeavingLogs(options, open);
    this.#news = new BrokerNews(options, (driver) => this.#tellAgain(driver));
    this.maintenance = new LogMaintenance({
      logs: options.logs,
      clock: options.node.clock,
      logger: options.logger,
      hosted: this,
      troubled: options.node.troubled,
      onDamage: (driver, damage) => this.#enqueue(() => this.#damaged(driver, damage)),
      onRoom: (driver) => this.#enqueue(() => this.#reopen(driver)),
    });
  }

  find(topicId: TopicId, partition: PartitionNumber): PartitionDriver | undefined {
    return this.#drivers.get(logName({ topicId, partition }));
  }

  replicas(): IterableIterator<PartitionDriver> {
    return this.#drivers.values();
  }

  /** The image at or after this broker's registration: what the start has left is sorted out. */
  async start(image: MetadataImage): Promise<void> {
    this.#image = image;
    this.#former.addEarlierProcess(image, this.#options.nodeId);
    const wanted = Array.from(partitionsOn(image, this.#options.nodeId), toLogKey);
    const sorted = this.#leaving.sortOut(wanted, () => this.#image === undefined);
    const opened = sorted.then(() => this.#open(wanted));
    // A stop waits for this as for other work: the logs are closed behind it.
    this.#work = opened.catch(() => undefined);
    await opened;
    await this.settled();
    // What it has missed may wake thousands of logs. Let in before that is over, it would keep every write waiting.
    await this.#options.logs.whenLoadQueueDrained();
    this.maintenance.start();
  }

  /** Brings everything hosted here up to the next image. */
  apply(image: MetadataImage): void {
    const before = this.#image;
    if (before === undefined) return;
    this.#image = image;
    this.#hasForgotten = spansQuorumRecovery(before, image);
    const added: LogKey[] = [];
    for (const { before: was, after: topic } of image.topics.changesSince(before.topics)) {
      if (topic !== undefined) {
        if (was?.config !== topic.config) this.#configure(topic);
        this.#applyTopic(was, topic, added);
      } else if (was !== undefined) this.#dropTopic(was);
    }
    if (brokersDiffer(before, image)) this.#news.changed(this.replicas());
    if (added.length > 0) this.#enqueue(() => this.#open(added));
  }

  /** The lease was granted or has run out. */
  leaseChanged(isHeld: boolean): void {
    for (const driver of this.#drivers.values()) driver.step({ kind: 'lease', isHeld });
  }

  /** Resolves when what the last image asked for has been made. */
  settled(): Promise<void> {
    return this.#work;
  }

  stop(): void {
    this.maintenance.stop();
    // The logs are closed next, and nobody would stop a replica that is opened from here on.
    this.#image = undefined;
    for (const driver of this.#drivers.values()) driver.step({ kind: 'stop' });
  }

  #applyTopic(was: TopicImage | undefined, topic: TopicImage, added: LogKey[]): void {
    const { nodeId } = this.#options;
    const { topicId } = topic;
    const gone: LogKey[] = [];
    const changes =
      was === undefined
        ? topic.partitions.values().map((after) => ({ before: undefined, after }))
        : topic.partitions.changesSince(was.partitions);
    for (const { before, after: partition } of changes) {
      // It was moved away, or a lost quorum has forgotten that the partition was added.
      if (partition?.replicas.includes(nodeId) !== true) {
        // Its log may be there without a driver, while it waits to be repaired.
        if (before?.replicas.includes(nodeId)) gone.push({ topicId, partition: before.partition });
        continue;
      }
      const key = { topicId, partition: partition.partition };
      const driver = this.find(topicId, key.partition);
      if (driver === undefined) added.push(key);
      else {
        if (this.#mustLeave(driver, { topic, partition })) {
          this.#takeOut(driver);
          added.push(key);
        }
        this.#tell(driver, topic, partition); // Also one that leaves: it resigns if it was elected.
      }
    }
    this.#drop(gone);
  }

  #tell(driver: PartitionDriver, topic: TopicImage, partition: PartitionState): void {
    if (this.#image === undefined) return;
    driver.step({ kind: 'metadata', metadata: partitionMetadata(this.#image, topic, partition) });
    driver.followMoves(partition);
    this.#repair.told(driver, { topic, partition });
    if (this.#cutEnds.awaits(driver)) return;
    if (!this.#repair.isWhole(driver, partition) || !driver.log.isDamaged) return;
    // The mark goes at once: the next change must not find a healthy replica with it.
    driver.log.clearDamage().catch((error: unknown) => this.#options.node.fail(error));
  }

  /** It is copied anew, or has bad bytes and was hosted only as long as nobody led. */
  #mustLeave(driver: PartitionDriver, hosted: HostedPartition): boolean {
    if (!hosted.topic.settings.compacts && !driver.log.isDamaged) return false;
    const log = this.#options.logs.get(driver);
    return log !== undefined && this.#repair.judge(repairedReplica(log, hosted)) !== 'host';
  }

  /** The replica takes no part until it is opened again. */
  #takeOut(driver: PartitionDriver, kind: 'log-failed' | 'stop' = 'log-failed'): void {
    driver.step({ kind });
    this.#former.add(driver);
    this.#drivers.delete(logName(driver));
  }

  /** Bad bytes were found. Where nobody else has the records, serving what is good is the best there is. */
  async #damaged(driver: PartitionDriver, damage: FoundDamage): Promise<void> {
    const { topicId, partition } = driver;
    const hasOthers = mayOthersHaveIt(driver);
    this.#options.logger.error(
      'log-damaged',
      hasOthers
        ? 'A log has bad bytes; what they held is copied from another replica.'
        : 'A log has bad bytes, and no other replica is in sync: it is served as far as it is good.',
      { topicId, partition, ...damage },
    );
    if (!hasOthers) return driver.log.badFiles.putBack(damage.path);
    if (this.find(topicId, partition) !== driver) return;
    this.#repair.forget({ key: driver }); // First: the end of a refill would take the mark away.
    await driver.log.markDamage(damage.at);
    await this.#openAgain(driver);
  }

  /** The disk was full and has room. */
  async #reopen(driver: PartitionDriver): Promise<void> {
    const { topicId, partition } = driver;
    const log = this.#options.logs.get(driver);
    if (log === undefined || this.find(topicId, partition) !== driver) return;
    await log.flush().catch(() => undefined);
    // What it has accepted may not be on the disk yet; the next look may find it there.
    if (log.storedEnd !== log.logEndOffset) return;
    await this.#openAgain(driver);
    const fields = { topicId, partition, logEndOffset: log.logEndOffset };
    this.#options.logger.info('log-reopened', 'A log that had no room takes part again.', fields);
  }

  async #openAgain(driver: PartitionDriver): Promise<void> {
    this.#takeOut(driver);
    await this.#open([{ topicId: driver.topicId, partition: driver.partition }]);
  }

  /** It may have left since, and another have its place. */
  #tellAgain(driver: PartitionDriver): void {
    const present = this.#drivers.get(logName(driver)) === driver && this.#present(driver);
    if (present) this.#tell(driver, present.topic, present.partition);
  }

  #configure(topic: TopicImage): void {
    for (const partition of topic.partitions.values()) {
      const driver = this.find(topic.topicId, partition.partition);
      if (driver === undefined) continue;
      driver.log.configure(topicLogConfig(topic));
      this.maintenance.retainSoon(driver);
      this.#tell(driver, topic, partition);
    }
  }

  #dropTopic({ topicId, partitions }: TopicImage): void {
    const own = partitions.values().filter((one) => one.replicas.includes(this.#options.nodeId));
    this.#drop(own.map(({ partition }) => ({ topicId, partition })));
  }

  /** The replicas are not to be here any more: their logs go, those too that nobody has opened. */
  #drop(keys: readonly LogKey[]): void {
    if (keys.length === 0) return;
    for (const key of keys) {
      this.#repair.forget({ key });
      const driver = this.find(key.topicId, key.partition);
      if (driver !== undefined) this.#takeOut(driver, 'stop');
      this.#former.forget(key);
    }
    this.#enqueue(this.#leaving.add(keys, this.#hasForgotten));
  }

  /** Those of them that are to be here by then; logs that are missing are made. */
  async #open(keys: readonly LogKey[]): Promise<void> {
    const { logs } = this.#options;
    const missing = keys.filter((key) => this.#present(key) && logs.get(key) === undefined);
    if (missing.length > 0) await this.#leaving.make(missing);
    for await (const key of inSlices(keys, this.#options.node.clock)) {
      const present = this.#present(key);
      const log = present && logs.get(key);
      if (log === undefined || present === undefined || this.#former.isChanging(key)) continue;
      if (this.find(key.topicId, key.partition) !== undefined) continue;
      const replica = repairedReplica(log, present);
      const verdict = this.#repair.judge(replica);
      if (verdict === 'wait') continue;
      if (verdict === 'cut') {
        this.#cutEnds.note(log);
        await this.#repair.cut(replica);
      }
      const now = verdict === 'cut' ? this.#present(key) : present;
      if (now !== undefined) this.#host(log, now);
    }
  }

  /** The replica as it is committed at this moment; undefined if it is not, or no more, to be here. */
  #present(key: LogKey): HostedPartition | undefined {
    const topic = this.#image?.topics.get(key.topicId);
    const partition = topic?.partitions.get(key.partition);
    const isHere = partition?.replicas.includes(this.#options.nodeId) === true;
    if (topic === undefined || !isHere || this.#leaving.has(key)) return undefined;
    return { topic, partition };
  }

  #host(log: PartitionLog, { topic, partition }: HostedPartition): void {
    log.configure(topicLogConfig(topic));
    this.#repair.hosted(repairedReplica(log, { topic, partition }));
    const driver = openReplica(this.#options, log, partition, this.#former.takePast(log.key));
    this.#drivers.set(logName(log.key), driver);
    this.#tell(driver, topic, partition);
  }

  #enqueue(work: () => Promise<unknown>): void {
    this.#work = this.#work.then(work).then(
      () => undefined,
      (error: unknown) => this.#options.node.fail(error),
    );
  }
}
