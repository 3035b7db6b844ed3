/** Decides what a restore does with each topic, and where its groups and queues continue. */

import type { OffsetCopy } from '../../proto/generated/highwater/backup/v1/copies.ts';
import type { Takeover } from '../../proto/generated/highwater/v1/admin.ts';
import { restoreOrigin } from '../../proto/model/cluster/restore.ts';
import {
  type ClusterId,
  type PartitionNumber,
  partitionNumber,
  type TopicId,
} from '../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../proto/model/offset.ts';
import { readQueueSettings } from '../../proto/model/settings/queue-settings.ts';
import { encodeTopicConfig } from '../../proto/model/settings/topic-config.ts';
import { guardLockFor, type TopicState } from '../../proto/model/settings/topic-state.ts';
import type { SharePosition } from '../queue/core/share-store.ts';
import { isClaimed } from '../tiering/core/manifest.ts';
import { emptyArchive } from './archived-log.ts';
import { rewind } from './core/rewind.ts';
import type { RestoreSource, SourceShare, SourceTopic } from './restore-source.ts';

export interface ExistingTopic {
  readonly topicId: TopicId;
  readonly name: string;
  readonly state: TopicState;
  /** The topic's `restored.from` setting, which names the recovery point that it was restored from. */
  readonly origin: string;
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

/**
 * - `create` makes an empty topic, and `progress` moves only the groups and queues of an existing one.
 * - `done` marks a topic that an earlier run has restored from the same point.
 * - `conflict` marks another topic of that name, and `absent` a missing one whose progress was wanted.
 */
export type TopicAction =
  'copy' | 'take over' | 'create' | 'progress' | 'done' | 'conflict' | 'absent';

export interface TopicPlan extends NewTopic {
  readonly source: SourceTopic;
  readonly action: TopicAction;
  /** The ID of the topic in the target, if it exists. */
  readonly existingId: TopicId | undefined;
  readonly offsets: readonly OffsetCopy[];
  readonly shares: readonly SharePlan[];
}

export interface SharePlan extends Pick<SourceShare, 'position' | 'blocks'> {
  readonly queue: string;
  readonly partition: PartitionNumber;
}

export interface PlanOptions {
  readonly clusterId: ClusterId;
  readonly machineCount: number;
  /** By name. */
  readonly existing: ReadonlyMap<string, ExistingTopic>;
  /** A new name for the only topic. Its groups and queues are then left out. */
  readonly rename: string | undefined;
  /** Topic settings that replace those in the backup. */
  readonly overrides: ReadonlyMap<string, string>;
  /** Leaves tiered records in the bucket where possible. */
  readonly mayContinue: boolean;
  readonly isExact: boolean;
  readonly isProgressOnly: boolean;
}

interface SourceQueue {
  readonly name: string;
  readonly queueId: string;
  readonly topics: readonly string[];
}

/** Whether the restore creates the topic, or has begun to. */
export function isRebuilt({ action }: TopicPlan): boolean {
  return action === 'copy' || action === 'take over' || action === 'create';
}

export function planTopics(source: RestoreSource, options: PlanOptions): TopicPlan[] {
  const queues = source.metadata.records.flatMap(({ body }) =>
    body?.kind === 'queueChanged'
      ? { ...body.value, topics: readQueueSettings(body.value.config).topics }
      : [],
  );
  return source.topics.map((topic) => planTopic(source, topic, queues, options));
}

function planTopic(
  { point }: RestoreSource,
  source: SourceTopic,
  queues: readonly SourceQueue[],
  options: PlanOptions,
): TopicPlan {
  const name = options.rename ?? source.name;
  const origin = restoreOrigin({
    ...options,
    topicId: source.topicId,
    sequence: point.entry.sequence,
  });
  const existing = options.existing.get(name);
  const takeover = options.mayContinue
    ? planTakeover(source, point.root.nextProducerId, options.clusterId)
    : undefined;
  const action = options.isProgressOnly
    ? chooseProgressAction(source, existing)
    : chooseAction(source, existing, { origin, takeover });
  const hasProgress =
    options.rename === undefined && !['done', 'conflict', 'absent'].includes(action);
  const isSameLog = action === 'progress';
  const marks = encodeTopicConfig({
    'guard.lock': guardLockFor({ kind: 'restoring', sourceId: source.topicId }),
    'restored.from': origin,
  });
  return {
    source,
    name,
    action,
    takeover,
    existingId: existing?.topicId,
    partitions: source.partitions,
    replicationFactor: Math.min(source.replicationFactor, options.machineCount),
    defaults: source.defaults,
    config: new Map([...source.config, ...options.overrides, ...marks]),
    offsets: hasProgress ? planOffsets(source, isSameLog) : [],
    shares: hasProgress ? planShares(source, queues, isSameLog) : [],
  };
}

function chooseAction(
  source: SourceTopic,
  existing: ExistingTopic | undefined,
  { origin, takeover }: { readonly origin: string; readonly takeover: Takeover | undefined },
): TopicAction {
  if (existing !== undefined && existing.origin !== origin) return 'conflict';
  const isUnfinished =
    existing?.state.kind === 'restoring' && existing.state.sourceId === source.topicId;
  if (existing !== undefined && !isUnfinished) return 'done';
  if (existing === undefined ? takeover !== undefined : existing.topicId === source.topicId)
    return 'take over';
  return source.logs.length === 0 ? 'create' : 'copy';
}

function chooseProgressAction(
  { topicId }: SourceTopic,
  existing: ExistingTopic | undefined,
): TopicAction {
  return existing?.topicId === topicId ? 'progress' : 'absent';
}

/** A topic is copied instead if it is damaged, or if this cluster has already used its ID. */
function planTakeover(
  source: SourceTopic,
  nextProducerId: number,
  clusterId: ClusterId,
): Takeover | undefined {
  const { topicId, tierEpoch, logs, isDamaged } = source;
  if (isDamaged || logs.length === 0) return undefined;
  const takeover = { topicId, tierEpoch, nextProducerId, leaderEpoch: 0 };
  for (const { manifest } of logs) {
    if (manifest === undefined || (manifest.clusterId === clusterId && isClaimed(manifest)))
      return undefined;
    takeover.leaderEpoch = Math.max(takeover.leaderEpoch, manifest.leaderEpoch);
    takeover.nextProducerId = Math.max(takeover.nextProducerId, manifest.nextProducerId);
  }
  return takeover;
}

/**
 * Plans the group offsets to restore. In the original log, an offset keeps its leader epoch, so that its
 * consumer can detect a truncation. In a restored log, its metadata is cleared if later records may be
 * missing, because metadata can mark such records as done, as a redrive's does (rule restore-skips-no-work).
 */
function planOffsets(source: SourceTopic, isSameLog: boolean): OffsetCopy[] {
  const { offsets, logs, partitions, isBehindProgress } = source;
  const known = offsets.filter(({ partition }) => partition < partitions);
  if (isSameLog) return known;
  return known.map((copy) => {
    const position = rewind(copy.offset, copy.leaderEpoch, logs[copy.partition] ?? emptyArchive);
    const metadata = isBehindProgress || position < copy.offset ? '' : copy.metadata;
    return { ...copy, metadata, offset: position, leaderEpoch: leaderEpoch(0) };
  });
}

/** A partition without saved progress starts at its first record, because `latest` would skip jobs. */
function planShares(
  source: SourceTopic,
  queues: readonly SourceQueue[],
  isSameLog: boolean,
): SharePlan[] {
  const byQueue = Map.groupBy(source.shares, ({ queueId }) => queueId);
  return queues.flatMap(({ name: queue, queueId, topics }) => {
    const saved = new Map(byQueue.get(queueId)?.map((share) => [share.partition, share]));
    if (isSameLog) return Array.from(saved.values(), (share) => ({ ...share, queue }));
    if (saved.size === 0 && !topics.includes(source.name)) return [];
    return Array.from({ length: source.partitions }).flatMap((_, index) => {
      const [log = emptyArchive, partition] = [source.logs[index], partitionNumber(index)];
      if (log.endOffset === 0)
        return saved.has(partition)
          ? { queue, partition, blocks: [], position: startingAt(log.endOffset) }
          : [];
      const { position = startingAt(log.startOffset), blocks = [] } = saved.get(partition) ?? {};
      const scanOffset = saved.has(partition)
        ? rewind(position.scanOffset, position.scanEpoch, log)
        : position.scanOffset;
      const startOffset = offset(Math.min(position.startOffset, scanOffset));
      return {
        queue,
        partition,
        blocks,
        position: { ...position, startOffset, scanOffset, scanEpoch: leaderEpoch(0) },
      };
    });
  });
}

function startingAt(start: SharePosition['startOffset']): SharePosition {
  return { startOffset: start, scanOffset: start, scanEpoch: leaderEpoch(0), deadCount: 0 };
}
