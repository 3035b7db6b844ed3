/** One topic as a producer writes it: which of its partitions a record goes to, and the batch that is open there. */
import type { Acks } from '../../proto/model/acks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type NodeId, partitionNumber } from '../../proto/model/ids.ts';
import type { Random } from '../../proto/runtime/random.ts';
import type { TopicView } from '../metadata/cluster-view.ts';
import { partitionOfKey, StickyPartition } from './core/partitioner.ts';
import { fittestPartitions } from './fittest-partitions.ts';
import type { OpenBatch } from './open-batch.ts';
import { type PartitionHost, PartitionProducer } from './partition-producer.ts';
import type { ProducerRecord } from './record.ts';

/** Chooses a partition from 0 to `count` - 1; for those who need another rule than murmur2. */
export type Partitioner = (record: ProducerRecord, count: number) => number;

export interface WrittenTopicOptions {
  readonly host: PartitionHost;
  readonly random: Random;
  readonly partitioner: Partitioner | undefined;
  readonly reaches: (leader: NodeId) => boolean;
  readonly onAdded: (partition: PartitionProducer) => void;
}

export class WrittenTopic {
  /** By partition, and kept by each: the batch that takes whatever comes. A record finds it in one step. */
  readonly open: (OpenBatch | undefined)[] = [];
  readonly #options: WrittenTopicOptions;
  readonly #partitions: (PartitionProducer | undefined)[] = [];
  readonly #sticky = new StickyPartition();
  readonly #draw: () => number;
  #view: TopicView;
  /** Of this view, once a record without a key has asked. */
  #knownFittest: ReadonlySet<number> | undefined;

  constructor(options: WrittenTopicOptions, view: TopicView) {
    this.#options = options;
    this.#view = view;
    this.#draw = () => options.random.below(2 ** 31);
  }

  get view(): TopicView {
    return this.#view;
  }

  /** The metadata has changed: the topic may have grown, or have other settings. */
  refresh(view: TopicView): void {
    if (view !== this.#view) this.#knownFittest = undefined;
    this.#view = view;
    this.#sticky.keepIf((number) => this.#fittest.has(number));
    // Those that a lost quorum has forgotten: one that is added in their place is another.
    this.#partitions.splice(view.partitions.length);
    for (const partition of this.#partitions) if (partition !== undefined) partition.topic = view;
  }

  /** The number of a record's partition; asked once for each. Throws if the record cannot go anywhere. */
  choose(record: ProducerRecord, acks: Acks): number {
    const count = this.#view.partitions.length;
    const { key } = record;
    const { partitioner } = this.#options;
    let chosen = record.partition;
    if (chosen === undefined && partitioner !== undefined)
      chosen = chosenBy(partitioner, record, count);
    if (chosen === undefined) {
      return key === undefined || key === null
        ? this.#anywhere(count, acks)
        : partitionOfKey(key, count);
    }
    if (Number.isInteger(chosen) && chosen >= 0 && chosen < count) return chosen;
    throw new HighwaterError(
      'UNKNOWN_PARTITION',
      `${record.topic} has partitions 0 to ${count - 1}, not ${chosen}`,
      { facts: { partition: chosen } },
    );
  }

  /** One that was chosen. */
  partition(number: number): PartitionProducer {
    return this.#partitions[number] ?? this.#add(number);
  }

  /**
   * Whether a record goes to that partition, as long as no batch is closed. It hashes no key and asks no
   * function of the user's, which is asked once for each record: it may say no of one that does go there.
   */
  certainlyTakes(number: number, record: ProducerRecord): boolean {
    const { name, partitions } = this.#view;
    if (record.topic !== name) return false;
    if (record.partition !== undefined) return record.partition === number;
    if (this.#options.partitioner !== undefined) return false;
    if (partitions.length === 1) return true;
    return (record.key === undefined || record.key === null) && this.#sticky.is(number);
  }

  /** A batch of the partition was closed: records without a key may go elsewhere. */
  batchClosed(number: number): void {
    const count = this.#view.partitions.length;
    if (count === 1 || !this.#sticky.is(number)) return;
    // Where nobody is reached, the records are spread as ever: any of the leaders may be the last to come back.
    const unreached = this.#isReached(number) ? Number.POSITIVE_INFINITY : Number.MAX_VALUE;
    this.#sticky.moveOn(number, {
      count,
      drawn: this.#draw,
      owed: (other) => {
        if (!this.#fittest.has(other)) return Number.POSITIVE_INFINITY;
        return this.#isReached(other) ? (this.#partitions[other]?.bytesOwed ?? 0) : unreached;
      },
    });
  }

  /** The choice may be older than the loss of its leader: no batch begins there while another takes the record. */
  #anywhere(count: number, acks: Acks): number {
    const number = this.#sticky.pick(count, this.#drawFit);
    if (count === 1) return number;
    const needsFollowers = acks === 'all' || acks === 'semi-sync';
    // It may have been chosen for a record at a weaker level.
    if (needsFollowers && !this.#fittest.has(number)) return this.#sticky.moveTo(this.#drawFit());
    if (this.open[number] !== undefined || this.#isReached(number)) return number;
    const reached = this.#view.partitions
      .filter(({ leader }) => leader !== undefined && this.#options.reaches(leader))
      .map(({ partition }) => partition);
    const fit = reached.filter((one) => this.#fittest.has(one));
    const taking = fit.length > 0 || needsFollowers ? fit : reached;
    return this.#sticky.moveTo(taking[this.#draw() % taking.length] ?? number);
  }

  get #fittest(): ReadonlySet<number> {
    this.#knownFittest ??= fittestPartitions(this.#view);
    return this.#knownFittest;
  }

  #isReached(number: number): boolean {
    const leader = this.#view.partitions[number]?.leader;
    return leader === undefined || this.#options.reaches(leader);
  }

  readonly #drawFit = (): number => [...this.#fittest][this.#draw() % this.#fittest.size] ?? 0;

  #add(number: number): PartitionProducer {
    const { host, onAdded } = this.#options;
    const partition = new PartitionProducer(host, this.#view, partitionNumber(number), this.open);
    this.#partitions[number] = partition;
    onAdded(partition);
    return partition;
  }
}

/** What the user's function throws is told to the sender: nothing was written. */
function chosenBy(partitioner: Partitioner, record: ProducerRecord, count: number): number {
  try {
    return partitioner(record, count);
  } catch (cause) {
    const why = cause instanceof Error ? cause.message : String(cause);
    throw new HighwaterError('INVALID_REQUEST', `the partitioner threw: ${why}`, { cause });
  }
}
