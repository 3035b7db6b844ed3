/**
 * Rebuilds topics in a running cluster. This runs in the operator's process and with the operator's
 * access to the bucket, so no broker ever opens a URL that a client has supplied.
 *
 * A topic is created with a guard that keeps producers out. It gets its records, then its groups'
 * offsets, and finally loses the guard. Each step can be repeated, so a restore can be resumed.
 */
import type { OffsetCopy } from '../../proto/generated/highwater/backup/v1/copies.ts';
import type { Takeover } from '../../proto/generated/highwater/v1/admin.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { groupBy } from '../../proto/model/group-by.ts';
import { partitionNumber, type TopicId, type TopicIdPartition } from '../../proto/model/ids.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { restoreGuard } from '../../proto/model/restore.ts';
import { encodeTopicConfig } from '../../proto/model/topic-config.ts';
import { explicitTopicSetting, readTopicSettings } from '../../proto/model/topic-settings.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import {
  type ArchivedLog,
  type ArchivedObject,
  describeOffsets,
  onDamage,
} from './archived-log.ts';
import { Replay } from './core/replay.ts';
import type { RestoreSource, SourceTopic } from './restore-source.ts';

/** The cluster that is being restored. Every call retries across leader changes. */
export interface RestoreTarget {
  readonly machineCount: number;
  findTopic(
    name: string,
  ): Promise<{ readonly topicId: TopicId; readonly guard: string } | undefined>;
  createTopic(topic: NewTopic, validateOnly: boolean): Promise<TopicId>;
  setGuard(topic: string, guard: string | undefined): Promise<void>;
  highWatermark(partition: TargetPartition): Promise<number>;
  append(partition: TargetPartition, batches: Buffer): Promise<void>;
  deleteRecords(partition: TargetPartition, before: Offset): Promise<void>;
  /** Resolves to false, without committing, if the group has members. */
  commitOffsets(group: string, offsets: readonly OffsetCopy[]): Promise<boolean>;
}

export interface NewTopic {
  readonly name: string;
  readonly partitions: number;
  readonly replicationFactor: number;
  readonly config: ReadonlyMap<string, string>;
  /** The defaults that the topic followed. Where the target's differ, it keeps these as its own. */
  readonly defaults: ReadonlyMap<string, string>;
  readonly takeover: Takeover | undefined;
}

export interface TargetPartition extends TopicIdPartition {
  readonly topic: string;
}

export interface RestoreOptions {
  /** A new name for the only topic. Its groups' offsets are then left out. */
  readonly rename: string | undefined;
  /** Topic settings that replace those in the backup. */
  readonly overrides: ReadonlyMap<string, string>;
  /** Leaves tiered records in place. The source must be the target's own bucket. */
  readonly takesOver: boolean;
  /** Skips missing and corrupt objects instead of failing. */
  readonly acceptsLoss: boolean;
  /** Called with the size of each object that needs no more work. */
  onProgress(bytes: number): void;
  /** Called with a description of something that could not be restored. */
  onMissing(description: string): void;
}

export interface TopicPlan extends NewTopic {
  readonly source: SourceTopic;
  /** `skip` leaves an existing topic alone, and `create` makes an empty one. */
  readonly action: 'copy' | 'take over' | 'create' | 'skip';
  /** The ID of the topic that an interrupted restore left behind. */
  readonly resumes: TopicId | undefined;
  readonly offsets: readonly OffsetCopy[];
  /** How many of the offsets were beyond the uploaded records, and are moved back to their end. */
  readonly rewound: number;
}

const concurrency = 4;
/** This many fit in one request even with the longest metadata. */
const offsetsPerCommit = 500;

export class Restore {
  readonly #source: RestoreSource;
  readonly #target: RestoreTarget;
  readonly #options: RestoreOptions;

  constructor(source: RestoreSource, target: RestoreTarget, options: RestoreOptions) {
    this.#source = source;
    this.#target = target;
    this.#options = options;
  }

  /** Decides how to restore each topic, and has the cluster validate that. Changes nothing. */
  async plan(): Promise<TopicPlan[]> {
    const plans: TopicPlan[] = [];
    for (const source of this.#source.topics) {
      const plan = await this.#planTopic(source);
      if (plan.action !== 'skip' && plan.resumes === undefined)
        await this.#target.createTopic(plan, true);
      plans.push(plan);
    }
    return plans;
  }

  async run(plans: readonly TopicPlan[], onRestored: (plan: TopicPlan) => void): Promise<void> {
    const [damage] = this.#source.damage;
    if (damage !== undefined) this.#checkLossAccepted(damage);
    // Creating all topics first keeps clients from taking their names, or producer IDs, during a long copy.
    const created = new Map<TopicPlan, TopicId>();
    for (const plan of plans)
      if (plan.action !== 'skip')
        created.set(plan, plan.resumes ?? (await this.#target.createTopic(plan, false)));
    for (const [plan, topicId] of created) {
      await forEachConcurrent(plan.source.logs.entries(), concurrency, ([index, log]) => {
        const partition = { topic: plan.name, topicId, partition: partitionNumber(index) };
        return plan.action === 'copy'
          ? this.#copy(log, partition)
          : this.#confirmTakeover(log, partition);
      });
      await this.#commitOffsets(plan, topicId);
      await this.#target.setGuard(
        plan.name,
        explicitTopicSetting(this.#options.overrides, 'guard.lock') ??
          explicitTopicSetting(plan.source.config, 'guard.lock'),
      );
      onRestored(plan);
    }
  }

  async #planTopic(source: SourceTopic): Promise<TopicPlan> {
    const { rename, overrides } = this.#options;
    const name = rename ?? source.name;
    const guard = restoreGuard(source.topicId);
    const existing = await this.#target.findTopic(name);
    const takeover = this.#planTakeover(source);
    let action: TopicPlan['action'] = source.logs.length === 0 ? 'create' : 'copy';
    if (existing === undefined ? takeover !== undefined : existing.topicId === source.topicId)
      action = 'take over';
    if (existing !== undefined && existing.guard !== guard) action = 'skip';
    const committed =
      rename === undefined && action !== 'skip'
        ? source.offsets.filter(({ partition }) => partition < source.partitions)
        : [];
    const endOf = ({ partition }: OffsetCopy): number => source.logs[partition]?.endOffset ?? 0;
    return {
      source,
      name,
      action,
      takeover,
      resumes: existing?.topicId,
      partitions: source.partitions,
      replicationFactor: Math.min(source.replicationFactor, this.#target.machineCount),
      defaults: source.defaults,
      config: new Map([
        ...source.config,
        ...overrides,
        ...encodeTopicConfig({ 'guard.lock': guard }),
      ]),
      // New records reuse the lost offsets, and a group that stayed beyond them would skip those records.
      offsets: committed.map((entry) => ({
        ...entry,
        offset: offset(Math.min(entry.offset, endOf(entry))),
      })),
      rewound: committed.filter((entry) => entry.offset > endOf(entry)).length,
    };
  }

  /** A topic is copied instead if its objects are damaged, about to be removed, or already taken over. */
  #planTakeover({
    topicId,
    config,
    defaults,
    logs,
    isDamaged,
    deletedAtMs,
  }: SourceTopic): Takeover | undefined {
    if (
      !this.#options.takesOver ||
      !readTopicSettings(config, defaults).isTiered ||
      isDamaged ||
      deletedAtMs !== undefined
    )
      return undefined;
    let leaderEpoch = 0;
    let { nextProducerId } = this.#source.metadata;
    for (const { manifest } of logs) {
      if (manifest === undefined) continue;
      if (manifest.clusterId !== this.#source.clusterId || manifest.deletedAtMs !== undefined)
        return undefined;
      leaderEpoch = Math.max(leaderEpoch, manifest.leaderEpoch);
      nextProducerId = Math.max(nextProducerId, manifest.nextProducerId);
    }
    return { topicId, leaderEpoch, nextProducerId };
  }

  async #copy(log: ArchivedLog, partition: TargetPartition): Promise<void> {
    const restoredEnd = await this.#target.highWatermark(partition);
    const replay = new Replay(restoredEnd);
    const append = async (buffers: readonly Buffer[], end: Offset): Promise<void> => {
      for (const batches of replay.requests(buffers, end))
        await this.#target.append(partition, batches);
    };
    for (const object of log.objects) {
      if (object.isPresent && object.endOffset > restoredEnd)
        await append(await this.#read(object, partition), object.endOffset);
      this.#options.onProgress(object.bytes);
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
      this.#checkLossAccepted(loss);
      this.#options.onMissing(loss);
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

  #commitOffsets({ name, offsets }: TopicPlan, topicId: TopicId): Promise<void> {
    const byGroup = groupBy(
      offsets.map((entry) => ({ ...entry, topicId })),
      ({ group }) => group,
    );
    return forEachConcurrent(byGroup, concurrency, async ([group, entries]) => {
      let isAccepted = true;
      for (let at = 0; isAccepted && at < entries.length; at += offsetsPerCommit)
        isAccepted = await this.#target.commitOffsets(
          group,
          entries.slice(at, at + offsetsPerCommit),
        );
      if (!isAccepted)
        this.#options.onMissing(
          `the offsets of group "${group}" in "${name}", because the group has members; stop them and run "highwater group reset"`,
        );
    });
  }

  #checkLossAccepted(loss: string): void {
    if (!this.#options.acceptsLoss)
      throw new HighwaterError(
        'CORRUPT_LOG',
        `cannot restore ${loss}; repair the bucket, or run again with --accept-loss to restore the rest`,
      );
  }
}
