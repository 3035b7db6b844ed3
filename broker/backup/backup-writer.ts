/**
 * Periodically copies to the bucket what a restore needs besides tiered records. One broker copies the
 * metadata, each coordinator its groups' offsets, and each leader its compacted partitions.
 */

import {
  type OffsetCopy,
  type OffsetsCopy,
} from '../../proto/generated/highwater/backup/v1/copies.ts';
import type { MetadataImage, TopicImage } from '../../proto/metadata/image.ts';
import { groupsTopic } from '../../proto/metadata/topic-name.ts';
import { type ErrorCode, HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';
import { isRestoring } from '../../proto/model/restore.ts';
import type { Clock, Timer } from '../../proto/runtime/clock.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { ObjectStoreError } from '../../proto/runtime/object-store.ts';
import { TimeSlice } from '../../proto/runtime/time-slicing.ts';
import { parsePartitionKey } from '../coordinator/group/core/group-state.ts';
import type { GroupCoordinator } from '../coordinator/group/group-coordinator.ts';
import { type GroupShard } from '../coordinator/group/group-shard.ts';
import type { Leadership, Partition } from '../replication/partition.ts';
import type { ClusterBackup } from './cluster-backup.ts';
import { planTopics, portableRecords } from './core/metadata-copy.ts';
import { LogCopier } from './log-copier.ts';

export interface BackupWriterOptions {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly backup: ClusterBackup;
  readonly intervalMs: number;
  readonly image: () => MetadataImage;
  readonly replicas: () => Iterable<Partition>;
  readonly groups: Pick<GroupCoordinator, 'shardAt'>;
}

/** Lists the copies to attempt in one round. */
type Round = (image: MetadataImage) => Iterable<() => Promise<unknown>>;

/** Expected while leadership moves. The next round, here or on another broker, makes the copy. */
const handoverCodes: ReadonlySet<ErrorCode> = new Set([
  'NOT_LEADER',
  'NOT_COORDINATOR',
  'COORDINATOR_LOADING',
] as const);

export class BackupWriter {
  readonly #options: BackupWriterOptions;
  /** Each kind has its own schedule, so that a large compacted topic does not delay the others. */
  readonly #schedules = new Map<string, { readonly timer: Timer; readonly completedMs: number }>();
  readonly #copiers = new WeakMap<Leadership, LogCopier>();
  /** The high watermark of each `__groups` partition at its last copy. */
  readonly #copiedEnds = new WeakMap<Leadership, Offset>();
  #isClosed = false;

  constructor(options: BackupWriterOptions) {
    this.#options = options;
    const nowMs = options.clock.now();
    this.#schedule('metadata', (image) => this.#metadataRound(image), nowMs);
    this.#schedule('offsets', (image) => this.#offsetsRound(image), nowMs);
    this.#schedule('compacted', (image) => this.#compactedRound(image), nowMs);
  }

  /** By kind, how long a round without failures is overdue. */
  lags(): (readonly [kind: string, lagMs: number])[] {
    const { clock, intervalMs } = this.#options;
    return Array.from(this.#schedules, ([kind, { completedMs }]) => [
      kind,
      Math.max(0, clock.now() - completedMs - intervalMs),
    ]);
  }

  close(): void {
    this.#isClosed = true;
    for (const { timer } of this.#schedules.values()) timer.cancel();
  }

  #schedule(kind: string, round: Round, completedMs: number): void {
    if (this.#isClosed) return;
    const { clock, intervalMs } = this.#options;
    const timer = clock.after(intervalMs, () => {
      void this.#run(kind, round).then((isComplete) =>
        this.#schedule(kind, round, isComplete ? clock.now() : completedMs),
      );
    });
    this.#schedules.set(kind, { timer, completedMs });
  }

  /** Returns whether every copy succeeded. Never rejects. */
  async #run(kind: string, round: Round): Promise<boolean> {
    const image = this.#options.image();
    if (image.clusterId === undefined) return false;
    const failures: HighwaterError[] = [];
    for (const copy of round(image)) {
      try {
        if (!this.#isClosed) await copy();
      } catch (caught) {
        failures.push(HighwaterError.from(caught));
        // The remaining copies would each wait for the same timeout.
        if (caught instanceof ObjectStoreError) break;
      }
    }
    const failure = failures.find(({ code }) => !handoverCodes.has(code));
    if (failure !== undefined && !this.#isClosed)
      this.#options.logger.warn(
        'backup-failed',
        `The backup is not current, and will be retried: ${failure.message}`,
        { kind },
      );
    return failures.length === 0;
  }

  /**
   * The active broker with the lowest ID writes. It may lack a working bucket, so the others step in
   * when the copy is stale. Between two writers, the revision decides.
   */
  *#metadataRound(image: MetadataImage): ReturnType<Round> {
    const { nodeId, backup, clock, intervalMs } = this.#options;
    const active = image.brokers
      .values()
      .filter(({ state }) => state === 'active')
      .map((broker) => broker.nodeId);
    if (!active.includes(nodeId)) return;
    yield async () => {
      if (
        nodeId !== Math.min(...active) &&
        (await backup.hasMetadataSince(clock.wall() - 2 * intervalMs))
      )
        return;
      await backup.metadata.update(image.revision, async (previous) => {
        const copiedAtMs = Math.floor(clock.wall());
        const { topics, expired } = planTopics(image, previous, copiedAtMs);
        for (const { topicId } of expired) await backup.removeLogs(topicId);
        return {
          copiedAtMs,
          topics,
          records: portableRecords(image),
          nextProducerId: image.nextProducerId,
        };
      });
    };
  }

  *#offsetsRound(image: MetadataImage): ReturnType<Round> {
    const { groups, backup, clock } = this.#options;
    for (const { replica, leadership } of this.#led(image, ({ name }) => name === groupsTopic)) {
      const { partition, highWatermark } = replica;
      if (this.#copiedEnds.get(leadership) === highWatermark) continue;
      yield async () => {
        const copy = await copyOffsets(groups.shardAt(partition), clock);
        await backup.offsets(partition).update(leadership.epoch, () => copy);
        this.#copiedEnds.set(leadership, highWatermark);
      };
    }
  }

  *#compactedRound(image: MetadataImage): ReturnType<Round> {
    const { backup, clock } = this.#options;
    const isCopied = ({ settings }: TopicImage): boolean =>
      settings.remoteStorage && !settings.isTiered && !isRestoring(settings);
    for (const { replica, leadership, topic } of this.#led(image, isCopied)) {
      const copier =
        this.#copiers.get(leadership) ??
        new LogCopier(replica, leadership.epoch, backup.log(replica), clock);
      this.#copiers.set(leadership, copier);
      yield () => copier.copyIfDue(topic.settings);
    }
  }

  #led(image: MetadataImage, isWanted: (topic: TopicImage) => boolean) {
    return [...this.#options.replicas()].flatMap((replica) => {
      const { leadership, topicId } = replica;
      const topic = image.topics.get(topicId);
      return leadership !== undefined && topic !== undefined && isWanted(topic)
        ? { replica, leadership, topic }
        : [];
    });
  }
}

/** Takes references to a shard's offsets at one instant, and converts them in slices. */
async function copyOffsets(shard: GroupShard, clock: Clock): Promise<Omit<OffsetsCopy, 'fence'>> {
  const groups = await shard.readAll(({ group, owner, offsets }) => ({
    group,
    owner,
    entries: [...offsets],
  }));
  const copiedAtMs = Math.floor(clock.wall());
  const slice = new TimeSlice(clock, { maxItems: 5_000 });
  const offsets: OffsetCopy[] = [];
  for (const { entries, ...shared } of groups)
    for (const [key, { offset, metadata }] of entries) {
      offsets.push({ ...shared, ...parsePartitionKey(key), offset, metadata });
      slice.spend(1);
      if (slice.isExhausted) await slice.yield();
    }
  return { copiedAtMs, offsets };
}
