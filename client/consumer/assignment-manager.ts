/**
 * Reconciles the partitions that a member owns with the assignments from its coordinator. A revoked
 * partition is reported as released only after its in-flight records are handled and committed. A
 * newly assigned partition starts at its committed offset.
 *
 * Invariant: a partition is never reported as released while one of its records is being handled,
 * unless `rebalanceTimeoutMs` has passed.
 */
import type { Assignment, TopicPartitions } from '../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import {
  type PartitionKey,
  parsePartitionKey,
  partitionKey,
  partitionNumber,
  type TopicId,
  type TopicPartition,
} from '../../proto/model/ids.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { oncePerTick } from '../../proto/runtime/tick.ts';
import { describeCause, stallMs } from '../client-log.ts';
import { formatPartition, leaderOf } from '../metadata/cluster-view.ts';
import type { Fetcher } from '../reader/fetcher.ts';
import type { PartitionCursor } from '../reader/partition-cursor.ts';
import type { ConsumerEvent } from './consumer-options.ts';
import { diffAssignment } from './core/assignment-change.ts';
import type { OwnedPartition } from './owned-partition.ts';
import { type AssignedPartition, type OpenOptions, openPartitions } from './start-positions.ts';

interface AssignmentManagerOptions extends OpenOptions {
  readonly fetcher: Fetcher;
  /** Whether to commit handled records before releasing a partition. */
  readonly isAutoCommitting: () => boolean;
  /** Called after a revocation or seek, when queued records must no longer be started. */
  readonly onDeliveriesCancelled: () => void;
  /** Called when the coordinator needs a new report of the owned partitions. */
  readonly onOwnershipChanged: () => void;
  readonly onCommitFailed: (error: HighwaterError) => void;
  /** Called when opening partitions fails with an error that an immediate retry cannot fix. */
  readonly onFailure: (error: HighwaterError, retry: () => void) => void;
}

const retryMs = 250;
/** Errors that a retry or the next assignment resolves, although they are not marked retriable. */
const transientCodes: ReadonlySet<string> = new Set([
  'CLOSED',
  'STALE_GENERATION',
  'UNKNOWN_MEMBER',
  'UNKNOWN_PARTITION',
  'UNKNOWN_TOPIC',
]);

export class AssignmentManager {
  #pausesNewPartitions = false;
  readonly #options: AssignmentManagerOptions;
  readonly #owned = new Map<string, OwnedPartition>();
  /** Owned partitions by topic name. If a topic was recreated, the newest wins. */
  readonly #ownedByName = new Map<string, OwnedPartition>();
  readonly #releasing = new Set<string>();
  /** Compared by identity: a partition that is revoked and restored keeps its generation. */
  readonly #opening = new Map<string, AssignedPartition>();
  /** The latest target assignment. */
  #assigned = new Map<string, AssignedPartition>();
  /** Incremented when all partitions are lost, to invalidate asynchronous work in progress. */
  #sessionEpoch = 0;
  /** At most once per tick, because reconciling scans every owned partition. */
  readonly #reconcileSoon: () => void;
  /** An open failure is waiting to be thrown to the user. Further ones are not queued. */
  #hasFailed = false;

  constructor(options: AssignmentManagerOptions) {
    this.#options = options;
    this.#reconcileSoon = oncePerTick(options.context.runtime.clock, () => this.#reconcile());
  }

  /** Sets whether partitions that are assigned from now on start paused. */
  pauseNewPartitions(isPaused: boolean): void {
    this.#pausesNewPartitions = isPaused;
  }

  /** Includes partitions that are being released. */
  owned(): IterableIterator<OwnedPartition> {
    return this.#owned.values();
  }

  /** Returns undefined if the cursor has been replaced or its partition closed. */
  findByCursor(cursor: PartitionCursor): OwnedPartition | undefined {
    const owned = this.findById(cursor.topic.topicId, cursor.partition);
    return owned?.cursor === cursor && !owned.isClosed ? owned : undefined;
  }

  /** Also finds a partition of a deleted topic, until it has been released. */
  findById(topicId: TopicId, partition: number): OwnedPartition | undefined {
    return this.#owned.get(partitionKey(topicId, partition));
  }

  findByName(ref: TopicPartition): OwnedPartition | undefined {
    return this.#ownedByName.get(formatPartition(ref));
  }

  /** The owned and opening partitions, in wire format. */
  ownershipReport(): TopicPartitions[] {
    const keys = new Set([...this.#owned.keys(), ...this.#opening.keys()]);
    const refs = Array.from(keys, (key) => parsePartitionKey(key as PartitionKey));
    const byTopic = Map.groupBy(refs, ({ topicId }) => topicId);
    return Array.from(byTopic, ([topicId, partitions]) => ({
      topicId,
      topic: '',
      partitions: partitions.map(({ partition }) => partition),
      assignedGenerations: [],
    }));
  }

  /** Applies a new target assignment. */
  assign(assignment: Assignment): void {
    this.#assigned = new Map(
      assignment.partitions.flatMap(({ topicId, partitions, assignedGenerations }) =>
        partitions.map((partition, index): [string, AssignedPartition] => [
          partitionKey(topicId, partition),
          { topicId, partition, generation: assignedGenerations[index] ?? 0 },
        ]),
      ),
    );
    for (const owned of this.#owned.values())
      if ((this.#assigned.get(owned.key)?.generation ?? owned.generation) !== owned.generation)
        owned.markReassigned();
    this.#reconcile();
    this.#options.onOwnershipChanged();
  }

  /** Drops all partitions without committing, because other members may already own them. */
  loseAll(): void {
    const lost = [...this.#owned.values()];
    this.close();
    this.#options.committer.endSession();
    if (lost.length > 0) this.#emit('lost', lost);
  }

  close(): void {
    this.#sessionEpoch++;
    const lost = [...this.#owned.values()];
    for (const owned of lost) {
      this.#close(owned);
      owned.markReleased();
    }
    this.#owned.clear();
    this.#ownedByName.clear();
    this.#releasing.clear();
    this.#opening.clear();
    this.#assigned = new Map();
    this.#options.onDeliveriesCancelled();
  }

  startFetching(owned: OwnedPartition): void {
    const { context, fetcher } = this.#options;
    fetcher.add(owned.openCursor(context.runtime.random));
  }

  stopFetching(owned: OwnedPartition): void {
    const cursor = owned.closeCursor();
    if (cursor !== undefined) this.#options.fetcher.remove(cursor);
  }

  /** Calls `move` to change the position, discards prefetched records and fetches from there. */
  reposition(owned: OwnedPartition, move: () => void): void {
    this.stopFetching(owned);
    move();
    this.#options.onDeliveriesCancelled();
    if (!owned.isPaused) this.startFetching(owned);
  }

  #reconcile(): void {
    for (const [key, { generation }] of this.#opening)
      if (this.#assigned.get(key)?.generation !== generation) this.#opening.delete(key);
    const held = new Map<string, number>();
    for (const [key, { generation }] of [...this.#opening, ...this.#owned])
      held.set(key, generation);
    const assigned = new Map(
      Array.from(this.#assigned, ([key, { generation }]) => [key, generation]),
    );
    const { release, take } = diffAssignment(held, assigned);
    const revoked = release.flatMap((key) => {
      const owned = this.#owned.get(key);
      return owned === undefined || this.#releasing.has(key) ? [] : [owned];
    });
    if (revoked.length > 0) void this.#release(revoked);
    const added = take.flatMap((key) => this.#assigned.get(key) ?? []);
    // Open leaderless partitions separately, so that their offset lookups do not delay the others.
    const withLeader = added.filter((entry) => this.#hasLeader(entry));
    const leaderless = added.filter((entry) => !this.#hasLeader(entry));
    for (const group of [withLeader, leaderless]) if (group.length > 0) void this.#open(group);
  }

  #hasLeader({ topicId, partition }: AssignedPartition): boolean {
    const { view } = this.#options.context.metadata;
    return leaderOf(view, topicId, partitionNumber(partition)) !== undefined;
  }

  async #release(revoked: readonly OwnedPartition[]): Promise<void> {
    const sessionEpoch = this.#sessionEpoch;
    const { context, settings, signal, onOwnershipChanged: onHeld } = this.#options;
    for (const owned of revoked) {
      this.#releasing.add(owned.key);
      this.#close(owned);
    }
    this.#options.onDeliveriesCancelled();
    // Share one timeout, because adding an abort listener takes linear time.
    const timeout = sleep(context.runtime.clock, settings.rebalanceTimeoutMs, signal).catch(
      () => undefined,
    );
    await Promise.all(
      revoked.map(async (owned) => {
        await Promise.race([owned.idle(), timeout]);
        // If the session was lost meanwhile, the partition may have a new owner.
        if (sessionEpoch === this.#sessionEpoch) await this.#commitLast(owned);
        if (sessionEpoch !== this.#sessionEpoch) return;
        this.#releasing.delete(owned.key);
        this.#owned.delete(owned.key);
        owned.markReleased();
        if (this.findByName(owned.topicPartition) === owned)
          this.#ownedByName.delete(formatPartition(owned.topicPartition));
        this.#emit('revoked', [owned]);
        onHeld();
        // The partition may have been assigned again, and need not wait for slower releases.
        this.#reconcileSoon();
      }),
    );
  }

  /** Ownership errors are not reported: committing is then up to the new owner. */
  async #commitLast(owned: OwnedPartition): Promise<void> {
    const position = owned.tracker.commitPosition;
    const { committer, isAutoCommitting, onCommitFailed } = this.#options;
    if (position !== undefined && isAutoCommitting())
      await committer.commit(owned, position).catch((caught: unknown) => {
        const error = HighwaterError.from(caught);
        if (!transientCodes.has(error.code)) onCommitFailed(error);
      });
    await committer.flush(owned.key);
  }

  async #open(added: readonly AssignedPartition[]): Promise<void> {
    const sessionEpoch = this.#sessionEpoch;
    const { context, settings } = this.#options;
    const startedMs = context.runtime.clock.now();
    for (const entry of added)
      this.#opening.set(partitionKey(entry.topicId, entry.partition), entry);
    const isWanted = (entry: AssignedPartition): boolean =>
      this.#opening.get(partitionKey(entry.topicId, entry.partition)) === entry;
    try {
      const { taken, failure } = await openPartitions(this.#options, added, isWanted);
      for (const owned of taken) {
        this.#opening.delete(owned.key);
        this.#owned.set(owned.key, owned);
        this.#ownedByName.set(formatPartition(owned.topicPartition), owned);
        if (this.#pausesNewPartitions) owned.pause();
        else this.startFetching(owned);
      }
      if (taken.length > 0) this.#emit('assigned', taken);
      if (failure !== undefined) throw failure;
    } catch (caught) {
      const error = HighwaterError.from(caught);
      if (this.#options.signal.aborted || sessionEpoch !== this.#sessionEpoch) return;
      const wanted = added.filter(isWanted);
      for (const { topicId, partition } of wanted)
        this.#opening.delete(partitionKey(topicId, partition));
      if (!error.retriable && !transientCodes.has(error.code)) return this.#fail(error);
      if (wanted.length > 0 && context.runtime.clock.now() - startedMs >= stallMs)
        context.log.warnPeriodically(
          'HIGHWATER_GROUP_STALLED',
          `Group "${settings.group}" is still looking up where to start reading: ${describeCause(error)}`,
          { group: settings.group, err: error },
        );
      await sleep(this.#options.context.runtime.clock, retryMs, this.#options.signal).catch(
        () => undefined,
      );
    }
    if (sessionEpoch === this.#sessionEpoch && !this.#options.signal.aborted) this.#reconcile();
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
    owned.close();
    this.stopFetching(owned);
  }

  #emit(kind: 'assigned' | 'revoked' | 'lost', partitions: readonly OwnedPartition[]): void {
    const event: ConsumerEvent = {
      kind,
      partitions: partitions.map((owned) => owned.topicPartition),
    };
    this.#options.settings.onEvent(event);
  }
}
