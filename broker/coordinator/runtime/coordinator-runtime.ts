/**
 * Runs one coordinator for each partition of an internal topic that this broker leads, and routes
 * keys to them. A coordinator is loaded when leadership begins, closed when it ends, and reloaded
 * after a failure.
 */

import {
  type BrokerImage,
  type MetadataImage,
  type TopicImage,
  topicNamed,
} from '../../../proto/metadata/image.ts';
import {
  type CoordinatorFailure,
  describeCoordinatorFailure,
  describeStateLoss,
} from '../../../proto/model/cluster/coordinator-failure.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import {
  type NodeId,
  type PartitionNumber,
  partitionNumber,
  type TopicPartition,
} from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import type { StateKind } from '../../../proto/model/limits/client-state.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import type { LeaderEpoch } from '../../../proto/model/offset.ts';
import { type Steps } from '../../../proto/model/primitives/steps.ts';
import { encodeTopicConfig, type TopicConfig } from '../../../proto/model/settings/topic-config.ts';
import { internalPartition } from '../../../proto/records/internal-partition.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import { RateLimitedLogger } from '../../../proto/runtime/rate-limited-logger.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';
import { slicedJob } from '../../../proto/runtime/sliced-work.ts';
import { waitUntil } from '../../../proto/runtime/wait-until.ts';
import { addressDetails, viaListener } from '../../cluster/broker-addresses.ts';
import type { StatePools } from '../../cluster/state-pools.ts';
import type { Partition } from '../../replication/partition.ts';
import type { BatchRepairs } from '../../replication/repair/batch-repairs.ts';
import type { ReplicaManager } from '../../replication/replica-manager.ts';
import { describeOffsets } from '../../storage/core/damaged-ranges.ts';
import { logName } from '../../storage/log-key.ts';
import { type Coordinator, type CoordinatorOptions, coordinatorLoading } from './coordinator.ts';
import { PartitionCoordinatorLog } from './coordinator-log.ts';
import { whyNotSkip } from './core/skipping.ts';
import { Salvage } from './salvage.ts';
import { type UnreadableRecord } from './unreadable-records.ts';

/** What every runtime needs from its broker. */
export interface CoordinatorRuntimeOptions {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  readonly agreedTime: () => number;
  readonly logger: Logger;
  readonly statePools: StatePools;
  readonly image: () => MetadataImage;
  /** Calls `listener` after each metadata change. Returns a function that unsubscribes. */
  readonly watchImage: (listener: () => void) => () => void;
  /** Undefined until the broker has replayed the metadata up to its own registration. */
  readonly replicas: () =>
    | (Pick<ReplicaManager, 'find' | 'settled'> & {
        readonly batchRepairs: Pick<BatchRepairs, 'unrepaired'>;
      })
    | undefined;
  /** Asks the controller to create a topic with the default replication factor. */
  readonly createTopic: (topic: InternalTopic) => Promise<unknown>;
  /** Adds an event to the journal, if a controller can be reached. */
  readonly reportLostState: (partition: TopicPartition) => void;
}

/** The part that differs between kinds of coordinator. */
export interface CoordinatorDefinition<Kind> {
  readonly topic: InternalTopic;
  readonly stateKind: StateKind;
  create(options: CoordinatorOptions, partition: PartitionNumber): Kind;
  /** Makes the intact records of a damaged log safe to continue from. Returns what that means for clients. */
  correctSalvage?(salvage: Salvage, partition: PartitionNumber): Iterable<string>;
  /** Called after a topic, partition or ACL has changed, with the previous image. */
  onTopicsChanged?(before: MetadataImage): void;
  /** Called after the `onTimer` of every coordinator. */
  onTimer?(): void;
}

export interface InternalTopic {
  readonly name: string;
  /** Can never change, because keys are hashed to partitions. */
  readonly partitions: number;
  readonly config: ReadonlyMap<string, string>;
}

/** A coordinating broker and its client address. */
export interface CoordinatorAddress {
  readonly nodeId: NodeId;
  readonly host: string;
  readonly port: number;
}

/** The unreadable records or damaged ranges that keep a coordinator from loading. */
export interface UnreadableReport {
  readonly count: number;
  /** The first `maxListedRecords`. */
  readonly records: readonly UnreadableRecord[];
  /** What discarding them does, in sentences. */
  readonly consequences: readonly string[];
}

interface RepairPlan extends UnreadableReport {
  /** Discards them, and starts to load the coordinator again. */
  readonly apply: () => Promise<void>;
}

/** The coordinators of any one kind, as operators see it. */
export type AnyCoordinators = Pick<
  CoordinatorRuntime<never>,
  'topicName' | 'failures' | 'planRepair'
>;

const maxListedRecords = 1_000;
const timerMs = 200;
const reloadDelayMs = 200;
/** How long a request waits for a loading coordinator. Its client then retries, so a slow load fails nothing. */
const maxLoadWaitMs = 2_000;
const loadPollMs = 10;
/** How long a repair waits for the broker to examine the damage that a load has just met, which starts within 5 s. */
const maxSurveyWaitMs = 10_000;
/** How long `find` waits for a newly created internal topic to appear in the metadata. */
const topicCreationTimeoutMs = 8_000;

/** Describes a compacted topic without time or size retention. A failover replays all of it. */
export function internalTopic(
  name: string,
  partitions: number,
  segmentBytes: number,
  settings: TopicConfig = {},
): InternalTopic {
  const config = encodeTopicConfig({
    'cleanup.policy': 'compact',
    'retention.ms': -1,
    'retention.bytes': -1,
    'segment.bytes': segmentBytes,
    'max.message.bytes': limits.maxCoordinatorBatchBytes,
    ...settings,
  });
  return { name, partitions, config };
}

export class CoordinatorRuntime<Kind extends Coordinator<unknown, unknown>> {
  readonly #definition: CoordinatorDefinition<Kind>;
  readonly #options: CoordinatorRuntimeOptions;
  readonly #running = new Map<
    Partition,
    { readonly epoch: LeaderEpoch; readonly coordinator: Kind }
  >();
  /** Why the latest load of a coordinator failed. It stays set while the load is retried. */
  readonly #failures = new Map<Partition, CoordinatorFailure>();
  readonly #watched = new Set<Partition>();
  /** The logs that a repair is changing. Their coordinators are loaded when it ends. */
  readonly #repairing = new Set<Partition>();
  /** Corruption persists, and the load is retried several times a second. */
  readonly #logOnce: RateLimitedLogger;
  readonly #unwatchImage: () => void;
  readonly #onTimer: () => void;
  #lastImage: MetadataImage | undefined;
  #creatingTopic: Promise<unknown> | undefined;
  #isTimerArmed = false;
  #isClosed = false;

  constructor(definition: CoordinatorDefinition<Kind>, options: CoordinatorRuntimeOptions) {
    this.#definition = definition;
    this.#options = options;
    this.#logOnce = new RateLimitedLogger(options.logger, options.clock, {
      windowMs: Number.POSITIVE_INFINITY,
      overflow: 'count',
    });
    const lane = schedulerOf(options.clock).background;
    this.#onTimer = slicedJob({ lane, operation: 'coordinator-timers' }, () => this.#runTimers());
    this.#unwatchImage = options.watchImage(() => this.#onImage());
  }

  get topicName(): string {
    return this.#definition.topic.name;
  }

  /** The number of coordinators in the whole cluster. */
  get partitionCount(): number {
    return this.#topic()?.partitions.size ?? this.#definition.topic.partitions;
  }

  /**
   * Finds the broker that coordinates `key`. The cluster's first call creates the internal topic.
   */
  async find(key: string, listener?: string): Promise<CoordinatorAddress> {
    this.#checkRegistered();
    if (this.#topic() === undefined) await this.#createTopic();
    const address = this.#leaderAddress(this.#partitionOf(key), listener);
    if (address === undefined) throw this.#noLeader();
    return address;
  }

  /** Like `find`, for every partition in order. A partition without a leader is undefined. */
  async findAll(listener?: string): Promise<(CoordinatorAddress | undefined)[]> {
    this.#checkRegistered();
    if (this.#topic() === undefined) await this.#createTopic();
    const length = this.#topic()?.partitions.size;
    if (length === undefined) throw this.#noLeader();
    return Array.from({ length }, (_, index) =>
      this.#leaderAddress(partitionNumber(index), listener),
    );
  }

  /** Waits briefly if this broker may be about to coordinate `key`, but cannot serve it yet. */
  async waitForLoad(key: string, signal: AbortSignal): Promise<void> {
    const { clock } = this.#options;
    await waitUntil(() => !this.#isLoading(this.#partitionOf(key)), {
      clock,
      signal,
      deadlineMs: clock.now() + maxLoadWaitMs,
      pollMs: loadPollMs,
    });
  }

  /** Returns the coordinator for `key`. Throws COORDINATOR_LOADING, or NOT_COORDINATOR with a hint. */
  of(key: string): Kind {
    return this.at(this.#partitionOf(key), `"${key}"`);
  }

  /** Like `of`, by partition. `subject` names what the client asked for, in errors. */
  at(partition: PartitionNumber, subject = `partition ${partition}`): Kind {
    const topic = this.#topic();
    if (topic === undefined) {
      const message = `this broker's metadata has no ${this.#definition.topic.name} topic yet`;
      throw new HighwaterError('NOT_COORDINATOR', message);
    }
    const replica = this.#options.replicas()?.find(topic.topicId, partition);
    if (replica !== undefined) this.#reconcile(replica);
    const coordinator = replica && this.#running.get(replica)?.coordinator;
    if (coordinator !== undefined) return coordinator;
    const state = topic.partitions.get(partition);
    // A replica that has yet to apply the metadata is about to lead. One that stepped down is not.
    if (state?.leader === this.#options.nodeId && (replica?.leaderEpoch ?? -1) < state.leaderEpoch)
      throw coordinatorLoading();
    const leader = this.#leaderOf(partition);
    throw new HighwaterError(
      'NOT_COORDINATOR',
      `this broker is not the coordinator for ${subject}`,
      {
        details: leader === undefined ? {} : { leader: leader.nodeId, ...addressDetails(leader) },
      },
    );
  }

  /** Returns every coordinator on this broker, for listings. Throws if one could be missing. */
  all(): Kind[] {
    this.#checkRegistered();
    const topic = this.#topic();
    if (topic === undefined) return [];
    const partitions = Array.from(topic.partitions.values());
    // This broker may be the next leader, and then no other broker would list that partition.
    if (partitions.some(({ leader }) => leader === undefined)) throw this.#noLeader();
    const led = partitions.filter(({ leader }) => leader === this.#options.nodeId);
    return led.map(({ partition }) => {
      const replica = this.#options.replicas()?.find(topic.topicId, partition);
      const coordinator = replica && this.#running.get(replica)?.coordinator;
      if (coordinator?.isReady !== true) throw coordinatorLoading();
      return coordinator;
    });
  }

  /** The partitions that this broker does not lead, and that `all` therefore leaves out. */
  ledElsewhere(): number[] {
    const partitions = Array.from(this.#topic()?.partitions.values() ?? []);
    return partitions
      .filter(({ leader }) => leader !== this.#options.nodeId)
      .map(({ partition }) => partition);
  }

  /** The coordinators that are serving requests now, for background work. */
  *ready(): Generator<Kind> {
    for (const { coordinator } of this.#running.values())
      if (coordinator.isReady) yield coordinator;
  }

  /** The partitions that this broker leads, but cannot load. */
  failures(): CoordinatorFailure[] {
    return [...this.#failures.values()];
  }

  /** Finds out what keeps a coordinator from loading. Throws unless it has loaded, or can be repaired. */
  async planRepair(partition: PartitionNumber): Promise<RepairPlan> {
    this.#checkRegistered();
    const name = `${this.topicName}/${partition}`;
    const topic = this.#topic();
    if (topic?.partitions.has(partition) !== true)
      throw new HighwaterError('INVALID_REQUEST', `${name} does not exist`);
    const coordinator = this.at(partition, name);
    const { unreadable, isReady } = coordinator;
    if (isReady) return { count: 0, records: [], consequences: [], apply: () => Promise.resolve() };
    const replica = this.#options.replicas()?.find(topic.topicId, partition);
    invariant(replica !== undefined, 'a coordinator runs on a replica');
    if (this.#repairing.has(replica)) throw coordinatorLoading();
    if (unreadable === undefined) return this.#planSalvage(replica);
    return {
      count: unreadable.count,
      records: unreadable.list(maxListedRecords),
      consequences: this.#consequences([
        'If this broker was downgraded, upgrade it again instead. That loses nothing.',
      ]),
      apply: this.#repairOf(replica, () => coordinator.discardUnreadable()),
    };
  }

  close(): void {
    this.#isClosed = true;
    this.#unwatchImage();
    for (const { coordinator } of this.#running.values()) coordinator.close();
    this.#running.clear();
  }

  /** Only ranges that every replica is known to have lost may be skipped (rule skip-only-lost-state). */
  async #planSalvage(replica: Partition): Promise<RepairPlan> {
    const { clock, agreedTime, replicas } = this.#options;
    const { topicId, partition } = replica;
    const name = `${this.topicName}/${partition}`;
    const findLost = () =>
      (replicas()?.batchRepairs.unrepaired() ?? [])
        .filter((range) => range.topicId === topicId && range.partition === partition)
        .sort((a, b) => a.from - b.from);
    const isExamined = () => findLost().length > 0 && findLost().every(({ obstacle }) => obstacle);
    await waitUntil(() => !this.#failures.has(replica) || isExamined(), {
      clock,
      deadlineMs: clock.now() + maxSurveyWaitMs,
      pollMs: loadPollMs,
    });
    const { leadership, logEndOffset } = replica;
    const failure = this.#failures.get(replica);
    if (failure === undefined || leadership === undefined) throw coordinatorLoading();
    const lost = findLost();
    const refusal = whyNotSkip(lost, leadership.epochStart);
    if (refusal !== undefined)
      throw new HighwaterError(
        'INVALID_REQUEST',
        `discarding records cannot repair ${name} now, because ${refusal}. ${failure.reason}`,
      );
    const log = new PartitionCoordinatorLog(replica, leadership.epoch, clock);
    const salvage = new Salvage(lost, agreedTime());
    const apply = this.#repairOf(replica, async () => {
      // A load that is under way must not start to serve.
      this.#running.get(replica)?.coordinator.close();
      // The deletion then removes every damaged file. Compaction would stop at one that remained.
      await replica.log.rewriter.roll();
      await salvage.appendTo(log);
      await replica.retention.deleteRecords(logEndOffset);
    });
    await log.load((record) => salvage.add(record), lost);
    const details = this.#definition.correctSalvage?.(salvage, partition) ?? [];
    return {
      count: lost.length,
      records: lost.slice(0, maxListedRecords).map((range) => ({
        offset: range.from,
        subject: `whatever was stored at ${describeOffsets(range)}`,
        reason: 'it is damaged, and no replica has an intact copy',
      })),
      consequences: this.#consequences(details),
      apply,
    };
  }

  #consequences(details: Iterable<string>): string[] {
    const general = describeStateLoss(this.topicName) ?? [];
    return [general, ...Iterator.from(details).take(maxListedRecords)].flat();
  }

  /**
   * Returns a function that changes the log, and then loads it again. It refuses to if the failure that it
   * was planned for has ended, because it would overwrite what has been decided since.
   */
  #repairOf(replica: Partition, change: () => Promise<void>): () => Promise<void> {
    const { leadership, logEndOffset } = replica;
    return async () => {
      const isOutdated = replica.leadership !== leadership || replica.logEndOffset !== logEndOffset;
      if (isOutdated || !this.#failures.has(replica) || this.#repairing.has(replica))
        throw coordinatorLoading();
      this.#repairing.add(replica);
      try {
        await change();
        this.#reportLostState(replica);
      } finally {
        this.#repairing.delete(replica);
        this.#failures.delete(replica);
        const current = this.#running.get(replica);
        if (current !== undefined) this.#reload(replica, current.coordinator);
      }
    };
  }

  #reportLostState({ partition }: Partition): void {
    const lost = { topic: this.topicName, partition };
    this.#options.logger.warn(
      'coordinator-state-lost',
      `${lost.topic}/${partition} continues without some of its records. ${describeStateLoss(lost.topic) ?? ''}`,
      lost,
    );
    this.#options.reportLostState(lost);
  }

  #topic(): TopicImage | undefined {
    return topicNamed(this.#options.image(), this.#definition.topic.name);
  }

  #isLoading(partition: PartitionNumber): boolean {
    const topic = this.#topic();
    // The broker that sent the client here may have seen the new topic first.
    if (topic === undefined) return true;
    if (topic.partitions.get(partition)?.leader !== this.#options.nodeId) return false;
    const replica = this.#options.replicas()?.find(topic.topicId, partition);
    return replica === undefined || this.#running.get(replica)?.coordinator.isReady !== true;
  }

  /** Until it has caught up with the metadata, a broker cannot know that a topic does not exist. */
  #checkRegistered(): void {
    if (this.#options.replicas() === undefined)
      throw new HighwaterError('LEADER_NOT_AVAILABLE', 'this broker is still starting');
  }

  #noLeader(): HighwaterError {
    const message = `no coordinator is available: a partition of ${this.#definition.topic.name} has no leader`;
    return new HighwaterError('LEADER_NOT_AVAILABLE', message);
  }

  #partitionOf(key: string): PartitionNumber {
    return internalPartition(key, this.partitionCount);
  }

  #leaderOf(partition: PartitionNumber): BrokerImage | undefined {
    const leader = this.#topic()?.partitions.get(partition)?.leader;
    return leader === undefined ? undefined : this.#options.image().brokers.get(leader);
  }

  #leaderAddress(
    partition: PartitionNumber,
    listener: string | undefined,
  ): CoordinatorAddress | undefined {
    const leader = this.#leaderOf(partition);
    const broker = leader && viaListener(leader, listener);
    return broker && { nodeId: broker.nodeId, host: broker.host, port: broker.port };
  }

  async #createTopic(): Promise<void> {
    const { clock, createTopic, watchImage } = this.#options;
    this.#creatingTopic ??= createTopic(this.#definition.topic)
      .catch((caught: unknown) => {
        const error = HighwaterError.from(caught);
        // Another broker may have created it first.
        if (error.code !== 'TOPIC_EXISTS') throw error;
      })
      .finally(() => {
        this.#creatingTopic = undefined;
      });
    await this.#creatingTopic;
    const deadlineMs = clock.now() + topicCreationTimeoutMs;
    await waitUntil(() => this.#topic() !== undefined, {
      clock,
      deadlineMs,
      subscribe: watchImage,
    });
  }

  #onImage(): void {
    const before = this.#lastImage;
    const image = this.#options.image();
    if (this.#isClosed || (image.topics === before?.topics && image.acls === before.acls)) return;
    this.#lastImage = image;
    // New replicas open asynchronously, so scan again once they have.
    void this.#options
      .replicas()
      ?.settled()
      .then(() => this.#scanReplicas());
    this.#scanReplicas();
    if (before !== undefined) this.#definition.onTopicsChanged?.(before);
  }

  #scanReplicas(): void {
    const topic = this.#topic();
    if (topic === undefined || this.#isClosed) return;
    for (const partition of topic.partitions.keys()) {
      const replica = this.#options.replicas()?.find(topic.topicId, partition);
      if (replica === undefined) continue;
      this.#watch(replica);
      this.#reconcile(replica);
    }
  }

  #watch(replica: Partition): void {
    // A stopped replica never changes again, so its entry would leak.
    if (this.#watched.has(replica) || replica.isStopped) return;
    this.#watched.add(replica);
    const onChange = (): void => {
      if (this.#isClosed || replica.isStopped) this.#watched.delete(replica);
      else replica.reader.onceChanged(onChange);
      this.#reconcile(replica);
    };
    replica.reader.onceChanged(onChange);
  }

  /** Closes or loads the replica's coordinator to match its leadership. */
  #reconcile(replica: Partition): void {
    const epoch = replica.leadership?.epoch;
    const current = this.#running.get(replica);
    if (current?.epoch === epoch) return;
    this.#running.delete(replica);
    this.#failures.delete(replica);
    if (current !== undefined) this.#unload(current.coordinator);
    if (epoch !== undefined && !this.#isClosed) this.#load(replica, epoch);
  }

  #unload(coordinator: Kind): void {
    coordinator.close();
    this.#options.statePools.close(coordinator.pool);
  }

  #load(replica: Partition, epoch: LeaderEpoch): void {
    const { clock, agreedTime, logger } = this.#options;
    const { stateKind, topic } = this.#definition;
    const coordinator = this.#definition.create(
      {
        pool: this.#options.statePools.open(
          stateKind,
          `${topic.name}/${replica.partition}`,
          this.partitionCount,
        ),
        log: new PartitionCoordinatorLog(replica, epoch, clock),
        clock,
        agreedTime,
        onFailed: (cause) =>
          this.#reloadLater(replica, coordinator, () => this.#logWriteFailure(replica, cause)),
      },
      replica.partition,
    );
    this.#running.set(replica, { epoch, coordinator });
    coordinator.load().then(
      () => {
        // Another attempt would find the same records.
        if (coordinator.unreadable !== undefined)
          this.#reportUnreadable(replica, coordinator.unreadable.count);
        if (!coordinator.isReady) return;
        this.#failures.delete(replica);
        this.#logOnce.reset(logName(replica));
        if (this.#topic()?.partitions.get(replica.partition)?.uncleanEpoch === epoch)
          this.#reportLostState(replica);
        const fields = { topic: this.#definition.topic.name, partition: replica.partition, epoch };
        logger.info(
          'coordinator-loaded',
          'This broker loaded a coordinator partition and is now its coordinator.',
          fields,
        );
      },
      (error: unknown) =>
        this.#reloadLater(replica, coordinator, () =>
          this.#reportLoadError(replica, HighwaterError.from(error)),
        ),
    );
    this.#armTimer();
  }

  #reloadLater(replica: Partition, coordinator: Kind, report: () => void): void {
    this.#unload(coordinator);
    if (this.#running.get(replica)?.coordinator !== coordinator) return;
    report();
    this.#options.clock.after(reloadDelayMs, () => this.#reload(replica, coordinator));
  }

  /** Replaces a coordinator, unless a change of leadership has already done so. */
  #reload(replica: Partition, coordinator: Kind): void {
    this.#unload(coordinator);
    this.#reconcile(replica);
    const current = this.#running.get(replica);
    if (current?.coordinator === coordinator && !this.#repairing.has(replica))
      this.#load(replica, current.epoch);
  }

  #logWriteFailure({ partition }: Partition, { code, message }: HighwaterError): void {
    this.#options.logger.warn(
      'coordinator-reloading',
      'Reloading the coordinator partition after a failed write.',
      { topic: this.topicName, partition, code, reason: message },
    );
  }

  #reportUnreadable(replica: Partition, count: number): void {
    const reason = `It cannot read ${count} of its records. Run "highwater cluster repair-coordinator ${this.topicName}/${replica.partition}".`;
    this.#report('coordinator-record-unreadable', replica, reason);
  }

  #reportLoadError(replica: Partition, { code, message }: HighwaterError): void {
    if (code === 'NOT_COORDINATOR') return;
    if (code !== 'CORRUPT_LOG') {
      const reason = `It failed with ${code}, and keeps trying. If this lasts, drain or restart the broker.`;
      return this.#report('coordinator-load-failed', replica, reason, message);
    }
    const name = logName(replica);
    const partition = `${this.topicName}/${replica.partition}`;
    const reason =
      'Its log is corrupt. Start any other replica that is down, so that it can supply the damaged records. ' +
      `If none has them, run "highwater cluster repair-coordinator ${partition}", which shows what skipping them would cost. ` +
      `Only if that cannot help, discard the whole partition: stop the node, move logs/${name} to quarantine/${name}-damaged ` +
      `in the data directory, start the node, and run "highwater cluster elect ${partition} --unclean". ` +
      (describeStateLoss(this.topicName) ?? '');
    this.#report('coordinator-log-corrupt', replica, reason, message);
  }

  #report(event: string, replica: Partition, reason: string, cause?: string): void {
    const { topicId, partition } = replica;
    const failure = { topic: this.topicName, partition, reason };
    this.#failures.set(replica, failure);
    const message = describeCoordinatorFailure(this.#options.nodeId, failure);
    this.#logOnce.error(event, message, { topicId, partition, cause }, logName(replica));
  }

  *#runTimers(): Steps {
    for (const coordinator of this.ready()) {
      coordinator.onTimer();
      yield 0;
    }
    this.#definition.onTimer?.();
  }

  #armTimer(): void {
    if (this.#isTimerArmed) return;
    this.#isTimerArmed = true;
    this.#options.clock.after(timerMs, () => {
      this.#isTimerArmed = false;
      this.#onTimer();
      if (this.#running.size > 0) this.#armTimer();
    });
  }
}
