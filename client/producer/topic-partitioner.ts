/** Chooses the partition for each record, and holds the producer's per-topic state. */
import type { Acks } from '../../proto/model/acks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type NodeId, partitionNumber } from '../../proto/model/ids.ts';
import {
  effectiveMinIsr,
  readTopicSettings,
  type TopicSettings,
} from '../../proto/model/settings/topic-settings.ts';
import type { Random } from '../../proto/runtime/random.ts';
import type { TopicView } from '../metadata/cluster-view.ts';
import type { MetadataWatcher } from '../metadata/metadata-watcher.ts';
import type { ProducerRecord } from '../records/producer-record.ts';
import { partitionForKey, StickyPartition } from './core/partitioner.ts';
import { type OpenBatch, type PartitionHost, PartitionProducer } from './partition-producer.ts';
import type { Partitioner } from './producer-options.ts';
import type { LookupTarget } from './record-backlog.ts';

interface TopicPartitionerOptions {
  readonly host: PartitionHost;
  readonly random: Random;
  readonly partitioner: Partitioner | undefined;
  readonly canReach: (leader: NodeId) => boolean;
  readonly onAdded: (partition: PartitionProducer) => void;
}

export class TopicPartitioner {
  /**
   * The open batch of each partition, maintained by its `PartitionProducer`, for a one-step lookup.
   */
  readonly open: (OpenBatch | undefined)[] = [];
  readonly #options: TopicPartitionerOptions;
  readonly #partitions: (PartitionProducer | undefined)[] = [];
  readonly #sticky = new StickyPartition();
  readonly #randomInt: () => number;
  #view: TopicView;
  /** Computed lazily for the current view. */
  #cachedHealthiest: ReadonlySet<number> | undefined;
  #cachedSettings: TopicSettings | undefined;

  constructor(options: TopicPartitionerOptions, view: TopicView) {
    this.#options = options;
    this.#view = view;
    this.#randomInt = () => options.random.below(2 ** 31);
  }

  get view(): TopicView {
    return this.#view;
  }

  get settings(): TopicSettings {
    this.#cachedSettings ??= readTopicSettings(this.#view.config, this.#view.defaults);
    return this.#cachedSettings;
  }

  /** Applies a metadata update, which may change leaders, settings or the partition count. */
  refresh(view: TopicView): void {
    if (view !== this.#view) {
      this.#cachedHealthiest = undefined;
      this.#cachedSettings = undefined;
    }
    this.#view = view;
    this.#sticky.keepIf((number) => this.#healthiest.has(number));
    // Quorum recovery can drop partitions. One that is added again must start with fresh state.
    this.#partitions.splice(view.partitions.length);
    for (const partition of this.#partitions)
      if (partition !== undefined) partition.updateTopic(view);
  }

  /**
   * Chooses a record's partition. Call once per record, because it may run a custom partitioner.
   */
  choose(record: ProducerRecord, acks: Acks): number {
    const count = this.#view.partitions.length;
    const { key } = record;
    const { partitioner } = this.#options;
    let chosen = record.partition;
    if (chosen === undefined && partitioner !== undefined)
      chosen = callPartitioner(partitioner, record, count);
    if (chosen === undefined) {
      return key === undefined || key === null
        ? this.#chooseSticky(count, acks)
        : partitionForKey(key, count);
    }
    if (Number.isInteger(chosen) && chosen >= 0 && chosen < count) return chosen;
    throw new HighwaterError(
      'UNKNOWN_PARTITION',
      `topic "${record.topic}" has partitions 0 to ${count - 1}, not ${chosen}`,
      { details: { partition: chosen } },
    );
  }

  partition(number: number): PartitionProducer {
    return this.#partitions[number] ?? this.#add(number);
  }

  /**
   * A cheap check that a record belongs to the partition, valid until a batch is closed. It neither
   * hashes keys nor calls the custom partitioner, so it has false negatives.
   */
  certainlyBelongsTo(number: number, record: ProducerRecord): boolean {
    const { name, partitions } = this.#view;
    if (record.topic !== name) return false;
    if (record.partition !== undefined) return record.partition === number;
    if (this.#options.partitioner !== undefined) return false;
    if (partitions.length === 1) return true;
    return (record.key === undefined || record.key === null) && this.#sticky.is(number);
  }

  /** Moves the sticky partition on after its batch was closed. */
  onBatchClosed(number: number): void {
    const count = this.#view.partitions.length;
    if (count === 1 || !this.#sticky.is(number)) return;
    // If no leader is reachable, keep spreading records: any of them may be the last to recover.
    const unreachableCost = this.#isReachable(number) ? Number.POSITIVE_INFINITY : Number.MAX_VALUE;
    this.#sticky.switchFrom(number, {
      count,
      randomInt: this.#randomInt,
      backlogBytes: (other) => {
        if (!this.#healthiest.has(other)) return Number.POSITIVE_INFINITY;
        return this.#isReachable(other)
          ? (this.#partitions[other]?.backlogBytes ?? 0)
          : unreachableCost;
      },
    });
  }

  /**
   * Returns the sticky partition, switching first if it has become unavailable and another is not.
   */
  #chooseSticky(count: number, acks: Acks): number {
    const number = this.#sticky.pick(count, this.#randomHealthy);
    if (count === 1) return number;
    const needsFollowers = acks === 'all' || acks === 'semi-sync';
    // The partition may have been chosen for a record with a weaker acks level.
    if (needsFollowers && !this.#healthiest.has(number))
      return this.#sticky.moveTo(this.#randomHealthy());
    if (this.open[number] !== undefined || this.#isReachable(number)) return number;
    const reachable = this.#view.partitions
      .filter(({ leader }) => leader !== undefined && this.#options.canReach(leader))
      .map(({ partition }) => partition);
    const healthy = reachable.filter((partition) => this.#healthiest.has(partition));
    const candidates = healthy.length > 0 || needsFollowers ? healthy : reachable;
    return this.#sticky.moveTo(candidates[this.#randomInt() % candidates.length] ?? number);
  }

  get #healthiest(): ReadonlySet<number> {
    this.#cachedHealthiest ??= healthiestPartitions(this.#view, this.settings);
    return this.#cachedHealthiest;
  }

  #isReachable(number: number): boolean {
    const leader = this.#view.partitions[number]?.leader;
    return leader === undefined || this.#options.canReach(leader);
  }

  readonly #randomHealthy = (): number =>
    [...this.#healthiest][this.#randomInt() % this.#healthiest.size] ?? 0;

  #add(number: number): PartitionProducer {
    const { host, onAdded } = this.#options;
    const partition = new PartitionProducer(host, this.#view, partitionNumber(number), this.open);
    this.#partitions[number] = partition;
    onAdded(partition);
    return partition;
  }
}

function callPartitioner(partitioner: Partitioner, record: ProducerRecord, count: number): number {
  try {
    return partitioner(record, count);
  } catch (cause) {
    const detail = cause instanceof Error ? cause.message : String(cause);
    throw new HighwaterError('INVALID_REQUEST', `the partitioner threw: ${detail}`, { cause });
  }
}

/** The topics that a producer has written to, by name. */
export class ProducerTopics {
  readonly #metadata: MetadataWatcher;
  readonly #options: TopicPartitionerOptions;
  readonly #topics = new Map<string, TopicPartitioner>();

  constructor(metadata: MetadataWatcher, options: TopicPartitionerOptions) {
    this.#metadata = metadata;
    this.#options = options;
  }

  /**
   * Returns the record's topic, or undefined if a metadata lookup is needed. That includes a
   * partition beyond the known count, which may have just been added.
   */
  find(record: ProducerRecord, isLookedUp = false): TopicPartitioner | undefined {
    const topic = this.#topics.get(record.topic) ?? this.#add(record.topic);
    if (topic === undefined || isLookedUp) return topic;
    return (record.partition ?? 0) < topic.view.partitions.length ? topic : undefined;
  }

  /** What to look up when `find` returns undefined. */
  lookupTarget({ topic, partition }: ProducerRecord): LookupTarget {
    return this.#topics.has(topic) ? { topic, partition } : { topic };
  }

  /** Applies a metadata update, forgetting topics that were deleted or recreated. */
  refresh(): void {
    for (const [name, topic] of this.#topics) {
      const current = this.#metadata.view.topicsByName.get(name);
      if (current?.topicId === topic.view.topicId) topic.refresh(current);
      else this.#topics.delete(name);
    }
  }

  onBatchSent({ topic, partition }: PartitionProducer): void {
    this.#topics.get(topic.name)?.onBatchClosed(partition);
  }

  #add(name: string): TopicPartitioner | undefined {
    const view = this.#metadata.view.topicsByName.get(name);
    if (view === undefined || view.partitions.length === 0) return undefined;
    const topic = new TopicPartitioner(this.#options, view);
    this.#topics.set(name, topic);
    return topic;
  }
}

/**
 * The best partitions for records without a key: those with at least min ISR, otherwise those with
 * a leader, otherwise all. On an unavailable partition a record would wait until it times out.
 */
function healthiestPartitions(
  { partitions }: TopicView,
  settings: TopicSettings,
): ReadonlySet<number> {
  const withLeader = partitions.filter(({ leader }) => leader !== undefined);
  const withMinIsr = withLeader.filter(
    ({ isr, replicas }) => isr.length >= effectiveMinIsr(settings, replicas.length),
  );
  const best = [withMinIsr, withLeader].find(({ length }) => length > 0) ?? partitions;
  return new Set(best.map(({ partition }) => partition));
}
