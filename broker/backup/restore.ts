/**
 * Rebuilds topics in a running cluster. This runs in the operator's process and with the operator's
 * access to the bucket, so no broker ever opens a URL that a client has supplied.
 *
 * Topics are created with a guard that keeps producers out, and a mark that names the recovery point.
 * They lose their guards only once all have their records, and all groups and queues their positions.
 * Each step can be repeated, so a restore that stops for any reason can be resumed.
 */
import type {
  Catalog,
  OffsetCopy,
  PointEntry,
} from '../../proto/generated/highwater/backup/v1/copies.ts';
import type { MetadataRecord } from '../../proto/metadata/records.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import {
  type ClusterId,
  partitionNumber,
  type TopicId,
  type TopicIdPartition,
} from '../../proto/model/ids.ts';
import { isOverStateQuota } from '../../proto/model/limits/client-state.ts';
import type { Offset } from '../../proto/model/offset.ts';
import {
  explicitTopicSetting,
  readTopicSetting,
} from '../../proto/model/settings/topic-settings.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import { type RestoredProgress, toRestoredParts } from '../queue/core/restored-progress.ts';
import {
  type ArchivedLog,
  type ArchivedObject,
  describeOffsets,
  downloadGroups,
  onDamage,
} from './archived-log.ts';
import type { BackupBucket } from './backup-bucket.ts';
import { restoredLockEpoch } from './core/catalog.ts';
import { Replay } from './core/replay.ts';
import { choosePoint } from './restore-choice.ts';
import {
  type ExistingTopic,
  isRebuilt,
  type NewTopic,
  planTopics,
  type TopicPlan,
} from './restore-plan.ts';
import {
  describePoint,
  hasBackup,
  offerEarlierPoint,
  openSource,
  type PointChoice,
  type RestoreSource,
  readCatalog,
} from './restore-source.ts';
import { checkOwnerIsGone, finishRestore, reopenManifest, takeOverBucket } from './takeover.ts';

/** The cluster that is being restored. Every call retries across leader changes. */
export interface RestoreTarget {
  readonly clusterId: ClusterId;
  readonly machineCount: number;
  listTopics(): Promise<ExistingTopic[]>;
  /** The cluster that owns the target's own bucket. Undefined if it has none. */
  bucketOwner(): Promise<string | undefined>;
  createTopic(topic: NewTopic, validateOnly: boolean): Promise<TopicId>;
  setGuard(topic: string, guard: string | undefined): Promise<void>;
  highWatermark(partition: TargetPartition): Promise<number>;
  append(partition: TargetPartition, batches: Buffer): Promise<void>;
  deleteRecords(partition: TargetPartition, before: Offset): Promise<void>;
  /** Resolves to false, without committing, if the group has members. */
  commitOffsets(group: string, offsets: readonly OffsetCopy[]): Promise<boolean>;
  /** Fails with GROUP_NOT_EMPTY while the queue has workers, and with UNKNOWN_QUEUE. */
  restoreQueue(queue: string, partition: TargetPartition, part: RestoredProgress): Promise<void>;
  /** Resolves once every active broker uses at least this epoch in lock tokens. */
  raiseLockEpoch(epoch: number): Promise<void>;
  restoreTopicDefaults(records: readonly MetadataRecord[], report: RestoreReport): Promise<void>;
  /** Restores users, quotas, queues and settings. */
  restoreSettings(records: readonly MetadataRecord[], report: RestoreReport): Promise<void>;
  restoreAcls(records: readonly MetadataRecord[]): Promise<void>;
}

export interface TargetPartition extends TopicIdPartition {
  readonly topic: string;
}

export interface RestoreReport {
  /** Something differs from the backup, but no data is lost. */
  readonly warn: (warning: string) => void;
  /** Something in the backup is not restored. */
  readonly miss: (loss: string) => void;
}

export interface RestoreOptions extends RestoreReport {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** The name or ID of one topic. Undefined restores the whole cluster. */
  readonly topic: string | undefined;
  /** Undefined selects the newest point, with the records that were uploaded after it. */
  readonly at: PointChoice | undefined;
  readonly rename: string | undefined;
  readonly overrides: ReadonlyMap<string, string>;
  /** Passes the bucket to the target, whose `remote-storage` it must be. */
  readonly takesOver: boolean;
  /** Takes over even from a cluster that is running. */
  readonly isForced: boolean;
  /** Moves the groups and queues of existing topics, and does nothing else. */
  readonly isProgressOnly: boolean;
  /** See `SourceQuery.usesNewestProgress`. */
  readonly usesNewestProgress: boolean;
  /** Finishes without whatever cannot be restored. */
  readonly acceptsLoss: boolean;
  readonly note: (line: string) => void;
  /** Called with the size of each object that needs no more work. */
  onProgress(bytes: number): void;
}

interface Preparation {
  readonly bucket: BackupBucket;
  readonly catalog: Catalog;
  readonly source: RestoreSource;
  readonly plans: readonly TopicPlan[];
}

const concurrentCopies = 4;
const concurrentCalls = 16;

export class Restore {
  readonly source: RestoreSource;
  readonly plans: readonly TopicPlan[];
  readonly #bucket: BackupBucket;
  readonly #catalog: Catalog;
  readonly #target: RestoreTarget;
  readonly #options: RestoreOptions;
  /** Losses keep the topics closed unless they are accepted. Omissions are only reported. */
  #lossCount = 0;
  #omissionCount = 0;

  private constructor(preparation: Preparation, target: RestoreTarget, options: RestoreOptions) {
    this.source = preparation.source;
    this.plans = preparation.plans;
    this.#bucket = preparation.bucket;
    this.#catalog = preparation.catalog;
    this.#target = target;
    this.#options = options;
  }

  /** Chooses a point, plans each topic, and has the cluster validate that. Changes nothing. */
  static async prepare(
    bucket: BackupBucket,
    target: RestoreTarget,
    options: RestoreOptions,
  ): Promise<Restore> {
    const { clusterId, machineCount } = target;
    if (options.takesOver && !options.isForced)
      await checkOwnerIsGone(bucket, { ...options, clusterId });
    const catalog = await readCatalog(bucket);
    const topics = await target.listTopics();
    const { entry, isExact } = await choosePoint(bucket, catalog, {
      ...options,
      clusterId,
      topics,
    });
    const source = await openSource(bucket, entry, { ...options, isExact }).catch(
      async (caught: unknown) => {
        const { code, message } = HighwaterError.from(caught);
        if (code !== 'CORRUPT_LOG') throw caught;
        const advice = await adviseOn(bucket, catalog, entry, options);
        throw new HighwaterError(code, `${describePoint(entry)} is damaged: ${message}; ${advice}`);
      },
    );
    const isLastOfOwner = !catalog.points.some(
      (later) => later.sequence > entry.sequence && later.clusterId !== clusterId,
    );
    const plans = planTopics(source, {
      ...options,
      clusterId,
      machineCount,
      isExact,
      existing: new Map(topics.map((topic) => [topic.name, topic])),
      mayContinue: options.takesOver && !isExact && entry.clusterId !== clusterId && isLastOfOwner,
    });
    await validate(plans, target, options);
    return new Restore({ bucket, catalog, source, plans }, target, options);
  }

  /** What is known to be missing before anything has been changed. */
  get losses(): string[] {
    const conflicts = this.plans.filter(({ action }) => action === 'conflict');
    // Only a whole cluster is expected to have topics that are not backed up.
    const empty = this.plans.filter(
      ({ action, source }) =>
        action === 'create' && !hasBackup(source) && this.#options.topic !== undefined,
    );
    return [
      ...this.source.damage,
      ...empty.map(
        ({ source }) =>
          `the records of "${source.name}", because its remote.storage.enable was off`,
      ),
      ...conflicts.map(
        ({ name }) =>
          `topic "${name}", because this cluster has another topic of that name; stop its applications and delete it, or restore it with "highwater topic restore --as"`,
      ),
    ];
  }

  /** The data that is known to be missing, but that the operator need not accept as a loss. */
  get omissions(): string[] {
    return this.source.gaps.flatMap(({ description, isOmission }) =>
      isOmission ? description : [],
    );
  }

  /** Says what to do about a damaged point. */
  advise(): Promise<string> {
    return adviseOn(this.#bucket, this.#catalog, this.source.point.entry, this.#options);
  }

  /** Resolves to the number of things that are missing. Rejects, leaving the topics guarded, at a loss that is not accepted. */
  async run(): Promise<number> {
    const { topic, isProgressOnly } = this.#options;
    const isWhole = topic === undefined && !isProgressOnly;
    const { records } = this.source.metadata;
    const report = { warn: this.#options.warn, miss: (loss: string) => this.#miss(loss) };
    this.#lossCount = this.losses.length;
    await this.#checkLosses(this.source.damage.length > 0);
    const lockEpoch = await this.#takeOver(isWhole);
    if (isWhole && this.source.point.entry.clusterId !== this.#target.clusterId)
      await this.#target.raiseLockEpoch(lockEpoch);
    if (isWhole) await this.#target.restoreTopicDefaults(records, report);
    const topicIds = await this.#createTopics();
    await this.#restoreRecords(topicIds);
    if (isWhole) await this.#target.restoreSettings(records, report);
    for (const [plan, topicId] of topicIds) await this.#restoreProgress(plan, topicId);
    await this.#checkLosses(false);
    for (const plan of this.plans.filter(isRebuilt)) {
      const guardIn = (config: ReadonlyMap<string, string>) =>
        explicitTopicSetting(config, 'guard.lock');
      await this.#target.setGuard(
        plan.name,
        guardIn(this.#options.overrides) ?? guardIn(plan.source.config),
      );
    }
    // ACLs come last, because they let applications in.
    if (isWhole) await this.#target.restoreAcls(records);
    if (isWhole && this.#options.takesOver)
      await finishRestore(this.#bucket, this.#target.clusterId);
    return this.#lossCount + this.#omissionCount + this.omissions.length;
  }

  /** Resolves to a lock epoch that no other cluster has used. */
  async #takeOver(isWhole: boolean): Promise<number> {
    const { clusterId } = this.#target;
    const { owner, isRestoring: wasRestoring } = this.#catalog;
    if (!this.#options.takesOver || (owner === clusterId && !isWhole))
      return restoredLockEpoch(this.#catalog);
    // A cluster that has been making its own points must not stop because of a later restore.
    const pauses = isWhole && (owner !== clusterId || wasRestoring);
    return (
      await takeOverBucket(this.#bucket, { ...this.#options, clusterId, isRestoring: pauses })
    ).lockEpoch;
  }

  /** Creating all topics first keeps clients from taking their names, or producer IDs, during a long copy. */
  async #createTopics(): Promise<Map<TopicPlan, TopicId>> {
    const topicIds = new Map<TopicPlan, TopicId>();
    for (const plan of this.plans.filter((each) => isRebuilt(each) || each.action === 'progress')) {
      const { topicId, tierEpoch, logs } = plan.source;
      if (plan.action === 'take over' && plan.existingId === undefined)
        await forEachConcurrent(logs.entries(), concurrentCalls, ([index, { startOffset }]) =>
          reopenManifest(
            this.#bucket,
            { topicId, tierEpoch, partition: partitionNumber(index) },
            startOffset,
          ),
        );
      topicIds.set(plan, plan.existingId ?? (await this.#target.createTopic(plan, false)));
    }
    return topicIds;
  }

  async #restoreRecords(topicIds: ReadonlyMap<TopicPlan, TopicId>): Promise<void> {
    const logsOf = (wanted: TopicPlan['action']) =>
      [...topicIds].flatMap(([{ action, name: topic, source }, topicId]) =>
        action === wanted
          ? source.logs.map((log, index) => ({
              log,
              target: { topic, topicId, partition: partitionNumber(index) },
            }))
          : [],
      );
    await forEachConcurrent(logsOf('take over'), concurrentCalls, ({ log, target }) =>
      this.#confirmTakeover(log, target),
    );
    await forEachConcurrent(logsOf('copy'), concurrentCopies, ({ log, target }) =>
      this.#copy(log, target),
    );
  }

  async #copy(log: ArchivedLog, partition: TargetPartition): Promise<void> {
    const restoredEnd = await this.#target.highWatermark(partition);
    const replay = new Replay(restoredEnd);
    const append = async (buffers: readonly Buffer[], end: number): Promise<void> => {
      for (const batches of replay.requests(buffers, Math.min(end, log.endOffset)))
        await this.#target.append(partition, batches);
    };
    for (const group of downloadGroups(log.objects)) {
      const wanted = group.filter(
        ({ isPresent, endOffset }) => isPresent && endOffset > restoredEnd,
      );
      const buffers = await Promise.all(wanted.map((object) => this.#read(object, partition)));
      await append(buffers.flat(), wanted.at(-1)?.endOffset ?? 0);
      for (const { bytes } of group) this.#options.onProgress(bytes);
    }
    await append([], log.endOffset);
    if (log.startOffset > 0) await this.#target.deleteRecords(partition, log.startOffset);
  }

  async #read(
    object: ArchivedObject,
    { topic, partition }: TargetPartition,
  ): Promise<readonly Buffer[]> {
    const skip = (message: string): void => {
      const loss = `${describeOffsets(object)} of ${topic}/${partition}: ${message}`;
      // A resumed restore could not fill the gap.
      this.#miss(loss);
      if (!this.#options.acceptsLoss)
        throw new HighwaterError(
          'CORRUPT_LOG',
          `cannot restore ${loss}; put the object back, or add --accept-loss to restore the rest. "highwater storage verify" looks for an intact recovery point`,
        );
    };
    return (await object.read().catch(onDamage(skip))) ?? [];
  }

  /** The new leader claims the manifest and continues at its end by itself. */
  async #confirmTakeover({ endOffset }: ArchivedLog, target: TargetPartition): Promise<void> {
    const end = await this.#target.highWatermark(target);
    if (end < endOffset)
      throw new HighwaterError(
        'INVALID_CONFIG',
        `${target.topic}/${target.partition} ends at offset ${end} instead of ${endOffset}, so its leader does not use this bucket; check remote-storage on every broker`,
      );
  }

  async #restoreProgress(
    { name: topic, offsets, shares }: TopicPlan,
    topicId: TopicId,
  ): Promise<void> {
    const byGroup = Map.groupBy(
      offsets.map((entry) => ({ ...entry, topicId })),
      ({ group }) => group,
    );
    await forEachConcurrent(byGroup, concurrentCalls, async ([group, entries]) => {
      if (!(await this.#target.commitOffsets(group, entries)))
        this.#miss(
          `the offsets of group "${group}" in "${topic}", because the group has members; stop them`,
        );
    });
    const refusals = new Map<string, HighwaterError>();
    await forEachConcurrent(
      shares,
      concurrentCalls,
      async ({ queue, partition, position, blocks }) => {
        try {
          for (const part of refusals.has(queue) ? [] : toRestoredParts(position, blocks))
            await this.#target.restoreQueue(queue, { topic, topicId, partition }, part);
        } catch (caught) {
          const error = HighwaterError.from(caught);
          if (
            error.code !== 'UNKNOWN_QUEUE' &&
            error.code !== 'GROUP_NOT_EMPTY' &&
            !isOverStateQuota(error)
          )
            throw caught;
          refusals.set(queue, error);
        }
      },
    );
    for (const [queue, { code, message }] of refusals) {
      const subject = `the progress of queue "${queue}" in "${topic}"`;
      if (code === 'UNKNOWN_QUEUE')
        this.#omit(
          `${subject}, because the queue does not exist in this cluster; if you create it again, it may repeat finished jobs`,
        );
      else this.#miss(`${subject}: ${message}`);
    }
  }

  #omit(omission: string): void {
    this.#omissionCount++;
    this.#options.miss(omission);
  }

  #miss(loss: string): void {
    this.#lossCount++;
    this.#options.miss(loss);
  }

  async #checkLosses(isDamaged: boolean): Promise<void> {
    if (this.#lossCount === 0 || this.#options.acceptsLoss) return;
    const fix = isDamaged ? await this.advise() : 'deal with that and run the command again';
    throw new HighwaterError(
      isDamaged ? 'CORRUPT_LOG' : 'INVALID_REQUEST',
      `what is listed as missing cannot be restored; ${fix}, or add --accept-loss to do without it`,
    );
  }
}

function adviseOn(
  bucket: BackupBucket,
  catalog: Catalog,
  damaged: PointEntry,
  { topic }: RestoreOptions,
): Promise<string> {
  return offerEarlierPoint(
    catalog,
    damaged,
    async (entry) => (await openSource(bucket, entry, { topic, isExact: true })).damage,
  );
}

async function validate(
  plans: readonly TopicPlan[],
  target: RestoreTarget,
  { takesOver }: RestoreOptions,
): Promise<void> {
  const missing = plans.filter((plan) => isRebuilt(plan) && plan.existingId === undefined);
  const usesBucket = missing.some(({ config }) =>
    readTopicSetting(config, 'remote.storage.enable'),
  );
  const owner = usesBucket && !takesOver ? await target.bucketOwner() : undefined;
  if (owner !== undefined && owner !== target.clusterId)
    throw new HighwaterError(
      'INVALID_CONFIG',
      `the remote-storage of this cluster belongs to cluster ${owner}, so restored topics could not upload to it. If that cluster is gone, add --take-over, or run "highwater backup take-over" first. Otherwise give this cluster its own bucket or prefix, or add --config remote.storage.enable=false`,
    );
  for (const plan of missing) await target.createTopic(plan, true);
}
