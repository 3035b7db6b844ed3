/**
 * What this member holds, brought from one assignment to the next: what it is not to keep is let go once
 * the record under way is handled and committed, and only then is the coordinator told; what it is given
 * begins at the committed offset.
 *
 * Invariant: a partition is told as not held only when none of its records is being handled here, or the
 * time for that is over.
 */
import type { Assignment, TopicPartitions } from '../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { partitionNumber, type TopicId } from '../../proto/model/ids.ts';
import type { ClientContext } from '../client-context.ts';
import {
  type ClusterView,
  formatPartition,
  leaderOf,
  partitionKey,
} from '../metadata/cluster-view.ts';
import type { PartitionCursor } from '../reader/partition-cursor.ts';
import type { PartitionReads } from '../reader/partition-reads.ts';
import { sleep } from '../waiting.ts';
import type { ConsumerEvent, ConsumerSettings, TopicPartition } from './consumer-options.ts';
import { assignmentChange } from './core/assignment-change.ts';
import type { CoordinatorClient } from './group-line.ts';
import type { OffsetCommitter } from './offset-committer.ts';
import { type Given, openPartitions } from './open-partitions.ts';
import type { OwnedPartition } from './owned-partition.ts';

export interface PartitionHolderOptions {
  readonly parts: ClientContext;
  readonly settings: ConsumerSettings;
  readonly line: CoordinatorClient;
  readonly committer: OffsetCommitter;
  readonly reads: PartitionReads;
  readonly signal: AbortSignal;
  readonly generation: () => number;
  readonly topicsBefore: ClusterView['topicsById'];
  /** Commits what the loop has finished before a partition is let go. */
  readonly commitsFinished: () => boolean;
  /** Of some partitions nothing is to be begun any more that was handed out. */
  readonly onLeft: () => void;
  /** What is held has changed. */
  readonly onHeld: () => void;
  readonly onCommitFailed: (error: HighwaterError) => void;
  /** It is not found where some partitions begin, and to ask again at once would not help. */
  readonly onFailure: (error: HighwaterError, retry: () => void) => void;
}

const retryMs = 250;

export class PartitionHolder {
  /** Nothing is read, of what comes neither. */
  isPaused = false;
  readonly #options: PartitionHolderOptions;
  readonly #owned = new Map<string, OwnedPartition>();
  /** The same by the name of the topic: the last, where it was deleted and made again. */
  readonly #named = new Map<string, OwnedPartition>();
  readonly #releasing = new Set<string>();
  /** The very entry that is being opened: one that is taken back and given again bears the same generation. */
  readonly #taking = new Map<string, Given>();
  /** What this member is to hold, as it was told last. */
  #assigned = new Map<string, Given>();
  /** Counts losses: what was begun before one is void. */
  #life = 0;
  #isReconciling = false;
  /** A failure to begin waits for the next loop: one is enough, whatever is assigned meanwhile. */
  #hasFailed = false;

  constructor(options: PartitionHolderOptions) {
    this.#options = options;
  }

  /** The partitions that are held at present. */
  owned(): IterableIterator<OwnedPartition> {
    return this.#owned.values();
  }

  /** The partition that a cursor reads; undefined once it reads for nobody. */
  readBy(cursor: PartitionCursor): OwnedPartition | undefined {
    const owned = this.of(cursor.topic.topicId, cursor.partition);
    return owned?.cursor === cursor && !owned.isClosed ? owned : undefined;
  }

  /** Also of a topic that was deleted, as long as a record of it is being handled. */
  of(topicId: TopicId, partition: number): OwnedPartition | undefined {
    return this.#owned.get(partitionKey(topicId, partition));
  }

  named(place: TopicPartition): OwnedPartition | undefined {
    return this.#named.get(formatPartition(place));
  }

  /** As it is told to the coordinator. */
  held(): TopicPartitions[] {
    const byTopic = new Map<TopicId, number[]>();
    const add = (key: string): void => {
      const slash = key.lastIndexOf('/');
      const topicId = key.slice(0, slash) as TopicId;
      const partitions = byTopic.get(topicId) ?? [];
      byTopic.set(topicId, partitions);
      partitions.push(Number(key.slice(slash + 1)));
    };
    for (const key of this.#owned.keys()) add(key);
    for (const key of this.#taking.keys()) if (!this.#owned.has(key)) add(key);
    return Array.from(byTopic, ([topicId, partitions]) => ({
      topicId,
      topic: '',
      partitions: partitions.map(partitionNumber),
      given: [],
    }));
  }

  /** The coordinator says what to hold. */
  assign(assignment: Assignment): void {
    this.#assigned = new Map(
      assignment.partitions.flatMap(({ topicId, partitions, given }) =>
        partitions.map((partition, index): [string, Given] => [
          partitionKey(topicId, partition),
          { topicId, partition, given: given[index] ?? 0 },
        ]),
      ),
    );
    for (const owned of this.#owned.values())
      owned.isGivenAnew ||= (this.#assigned.get(owned.key)?.given ?? owned.given) !== owned.given;
    this.#reconcile();
    this.#options.onHeld();
  }

  /** Everything is gone at once: others may hold it already. */
  lose(): void {
    const lost = [...this.#owned.values()];
    this.close();
    this.#options.committer.endSession();
    if (lost.length > 0) this.#tell('lost', lost);
  }

  /** Holds nothing any more. */
  close(): void {
    this.#life++;
    const lost = [...this.#owned.values()];
    for (const owned of lost) this.#close(owned);
    this.#owned.clear();
    this.#named.clear();
    this.#releasing.clear();
    this.#taking.clear();
    this.#assigned = new Map();
    this.#options.onLeft();
  }

  /** Begins to read from where the partition stands. */
  read(owned: OwnedPartition): void {
    const { parts, reads } = this.#options;
    const { clock, random } = parts.runtime;
    reads.add(owned.openCursor(clock.now(), random.below(1024)));
  }

  /** Reads the partition no longer. */
  stopReading(owned: OwnedPartition): void {
    const cursor = owned.closeCursor();
    if (cursor !== undefined) this.#options.reads.remove(cursor);
  }

  /** `move` gives it another place: what was asked for before is dropped, and it reads on from there. */
  readAnew(owned: OwnedPartition, move: () => void): void {
    this.stopReading(owned);
    move();
    this.#options.onLeft();
    if (!owned.isPaused) this.read(owned);
  }

  /** Once for all that is let go in one turn: each time everything that is held is looked through. */
  #reconcileSoon(): void {
    if (this.#isReconciling) return;
    this.#isReconciling = true;
    this.#options.parts.runtime.clock.soon(() => {
      this.#isReconciling = false;
      this.#reconcile();
    });
  }

  #reconcile(): void {
    for (const [key, { given }] of this.#taking)
      if (this.#assigned.get(key)?.given !== given) this.#taking.delete(key);
    const held = new Map<string, number>();
    for (const [key, { given }] of [...this.#taking, ...this.#owned]) held.set(key, given);
    const assigned = new Map(Array.from(this.#assigned, ([key, { given }]) => [key, given]));
    const { release, take } = assignmentChange(held, assigned);
    const leaving = release.flatMap((key) => {
      const owned = this.#owned.get(key);
      return owned === undefined || this.#releasing.has(key) ? [] : [owned];
    });
    if (leaving.length > 0) void this.#release(leaving);
    const coming = take.flatMap((key) => this.#assigned.get(key) ?? []);
    // Nobody can say where a partition without a leader begins: the others do not wait for it.
    const led = coming.filter((one) => this.#isLed(one));
    const leaderless = coming.filter((one) => !this.#isLed(one));
    for (const group of [led, leaderless]) if (group.length > 0) void this.#take(group);
  }

  #isLed({ topicId, partition }: Given): boolean {
    const { view } = this.#options.parts.metadata;
    return leaderOf(view, topicId, partitionNumber(partition)) !== undefined;
  }

  async #release(leaving: readonly OwnedPartition[]): Promise<void> {
    const life = this.#life;
    const { parts, settings, signal, onHeld } = this.#options;
    for (const owned of leaving) {
      this.#releasing.add(owned.key);
      this.#close(owned);
    }
    this.#options.onLeft();
    // One for all: a signal looks through all its listeners for each that is added.
    const late = sleep(parts.runtime.clock, settings.releaseTimeoutMs, signal).catch(
      () => undefined,
    );
    await Promise.all(
      leaving.map(async (owned) => {
        await Promise.race([owned.idle(), late]);
        // After a loss the partition may be somebody else's: nothing is committed of it any more.
        if (life === this.#life) await this.#commitLast(owned);
        if (life !== this.#life) return;
        this.#releasing.delete(owned.key);
        this.#owned.delete(owned.key);
        if (this.named(owned.place) === owned) this.#named.delete(formatPartition(owned.place));
        this.#tell('released', [owned]);
        onHeld();
        // It may have been given back meanwhile, and does not wait for what leaves more slowly.
        this.#reconcileSoon();
      }),
    );
  }

  /** A refusal says that the partition is somebody else's already: then it is theirs to commit. */
  async #commitLast(owned: OwnedPartition): Promise<void> {
    const { handled } = owned.tracker;
    const { committer, commitsFinished, onCommitFailed } = this.#options;
    if (handled !== undefined && commitsFinished())
      await committer.commit(owned, handled).catch((caught: unknown) => {
        const error = HighwaterError.from(caught);
        if (!passing.has(error.code)) onCommitFailed(error);
      });
    await committer.settled(owned.key);
  }

  async #take(coming: readonly Given[]): Promise<void> {
    const life = this.#life;
    for (const one of coming) this.#taking.set(partitionKey(one.topicId, one.partition), one);
    const isWanted = (one: Given): boolean =>
      this.#taking.get(partitionKey(one.topicId, one.partition)) === one;
    try {
      const { taken, failure } = await openPartitions(this.#options, coming, isWanted);
      for (const owned of taken) {
        this.#taking.delete(owned.key);
        this.#owned.set(owned.key, owned);
        this.#named.set(formatPartition(owned.place), owned);
        owned.isPaused = this.isPaused;
        if (!owned.isPaused) this.read(owned);
      }
      if (taken.length > 0) this.#tell('assigned', taken);
      if (failure !== undefined) throw failure;
    } catch (caught) {
      const error = HighwaterError.from(caught);
      if (this.#options.signal.aborted || life !== this.#life) return;
      const wanted = coming.filter(isWanted);
      for (const { topicId, partition } of wanted)
        this.#taking.delete(partitionKey(topicId, partition));
      if (!error.retriable && !passing.has(error.code)) return this.#fail(error);
      await sleep(this.#options.parts.runtime.clock, retryMs, this.#options.signal).catch(
        () => undefined,
      );
    }
    if (life === this.#life && !this.#options.signal.aborted) this.#reconcile();
  }

  #fail(error: HighwaterError): void {
    if (this.#hasFailed) return;
    this.#hasFailed = true;
    this.#options.onFailure(error, () => {
      this.#hasFailed = false;
      this.#reconcile();
    });
  }

  #close(owned: OwnedPartition): void {
    owned.isClosed = true;
    this.stopReading(owned);
  }

  #tell(kind: 'assigned' | 'released' | 'lost', partitions: readonly OwnedPartition[]): void {
    const event: ConsumerEvent = { kind, partitions: partitions.map((owned) => owned.place) };
    this.#options.settings.onEvent(event);
  }
}

/** What another attempt may mend, or what the next assignment will have settled. */
const passing: ReadonlySet<string> = new Set([
  'CLOSED',
  'STALE_GENERATION',
  'UNKNOWN_MEMBER',
  'UNKNOWN_PARTITION',
  'UNKNOWN_TOPIC',
]);
