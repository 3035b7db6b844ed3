/**
 * Connects the components of one consumer: membership feeds the assignment manager, which drives
 * the fetcher, whose buffer the record source delivers. Also owns what spans them: automatic
 * commits, slow-handler reports and recovery from fetch errors.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import { partitionNumber } from '../../proto/model/ids.ts';
import { offset } from '../../proto/model/offset.ts';
import type { Timer } from '../../proto/runtime/clock.ts';
import { withDistance } from '../connection/distance.ts';
import type { ClientContext } from '../context/client-context.ts';
import { GroupCoordinatorClient } from '../context/group-coordinator-client.ts';
import { Fetcher } from '../reader/fetcher.ts';
import { resolveStart } from '../reader/offset-resolver.ts';
import type { PartitionCursor } from '../reader/partition-cursor.ts';
import { Session } from '../session.ts';
import { waitForCallback } from '../waiting.ts';
import { AssignmentManager } from './assignment-manager.ts';
import { ConsumerMonitor } from './consumer-monitor.ts';
import type { ConsumerEvent, ConsumerSettings } from './consumer-options.ts';
import { GroupMembership } from './group-membership.ts';
import type { HandlerLanes } from './handler-lanes.ts';
import { OffsetCommitter } from './offset-committer.ts';
import type { OwnedPartition } from './owned-partition.ts';
import { RecordSource } from './record-source.ts';

/** An outage must not keep the error of a run from the application. */
const startCommitWaitMs = 1_000;

export class ConsumerPipeline {
  readonly settings: ConsumerSettings;
  readonly coordinator: GroupCoordinatorClient;
  readonly membership: GroupMembership;
  readonly committer: OffsetCommitter;
  readonly fetcher: Fetcher;
  readonly assignments: AssignmentManager;
  readonly source: RecordSource;
  readonly #context: ClientContext;
  readonly #monitor: ConsumerMonitor;
  readonly #uncommitted = new UncommittedWork();
  readonly #stop = new AbortController();
  /** Set during `run`. */
  #lanes: HandlerLanes | undefined;
  #timer: Timer | undefined;
  #committedMs: number;
  #isCommitting = false;
  /** How long the close may take, once it has begun. */
  #closingMs: number | undefined;

  constructor(context: ClientContext, settings: ConsumerSettings) {
    this.#context = context;
    this.settings = { ...settings, onEvent: (event) => void this.#emit(settings, event) };
    this.#committedMs = context.runtime.clock.now();
    this.coordinator = new GroupCoordinatorClient(context, settings.group, this.#stop.signal);
    this.membership = this.#createMembership();
    this.#monitor = new ConsumerMonitor(context, settings, this.membership);
    this.committer = new OffsetCommitter(this.coordinator, () => ({
      group: settings.group,
      memberId: this.membership.memberId,
      generation: this.membership.generation,
    }));
    this.fetcher = new Fetcher({
      context,
      // Stays empty: each cursor derives its token from the records it has received.
      session: new Session(),
      readFrom: settings.readFrom,
      rack: settings.rack,
      level: 'session',
      isolation: settings.isolation,
      maxPrefetchBytes: settings.maxPrefetchBytes,
      isOpenEnded: true,
    });
    this.assignments = this.#createAssignmentManager();
    this.source = new RecordSource({
      fetcher: this.fetcher,
      assignments: this.assignments,
      clock: context.runtime.clock,
      checkSession: (nowMs) => this.membership.checkSession(nowMs),
      onFetchFailed: (cursor, error) => this.#onFetchFailed(cursor, error),
    });
  }

  /** Aborted when the consumer is closed. */
  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  /** Joins the group. */
  start(): void {
    void this.membership.run();
    this.#armTimer();
  }

  /** True if handled records are committed automatically, as they always are during `run`. */
  isAutoCommitting(): boolean {
    return this.settings.autoCommit || this.#lanes !== undefined;
  }

  /** Called with the lanes when a run starts, and with undefined when it ends. */
  setLanes(lanes: HandlerLanes | undefined): void {
    this.#lanes = lanes;
  }

  /** Makes a run re-examine its queued records after a pause, resume, seek or revocation. */
  requeue(): void {
    this.#lanes?.requeue();
  }

  /** Rewinds each partition to its first unhandled record, for redelivery. */
  rewind(): void {
    for (const owned of this.assignments.owned()) {
      const { handled, inFlight, trackedCount: kept } = owned.tracker;
      // Restarting a failed partition needlessly would hit the same error again, and never recover.
      if (owned.isClosed || (inFlight === 0 && kept === 0)) continue;
      const start = { offset: handled?.offset ?? owned.from, epoch: handled?.leaderEpoch };
      this.assignments.reposition(owned, () => owned.rewindTo(start));
    }
  }

  /** Commits the handled records of the given partitions, or of all. */
  async commitHandled(
    partitions: Iterable<OwnedPartition> = this.assignments.owned(),
  ): Promise<void> {
    await Promise.all(
      Array.from(partitions, async (owned) => {
        const position = owned.tracker.commitPosition;
        if (position !== undefined) await this.committer.commit(owned, position);
      }),
    );
  }

  /** Like `commitHandled`, but reports a failure as a `commit-failed` event. */
  commitInBackground(): Promise<void> {
    return this.commitHandled().catch((caught: unknown) => this.#emitCommitFailed(caught));
  }

  /**
   * Commits offset 0 where the group has no commit. A group that fails on its first record would
   * otherwise have no lag to show once its members have left.
   */
  async commitMissingStarts(): Promise<void> {
    const missing = [...this.assignments.owned()].filter(
      (owned) => owned.isNewToGroup && !owned.isClosed && owned.next.offset === 0,
    );
    if (missing.length === 0) return;
    const commits = Promise.allSettled(missing.map((owned) => this.committer.commitStart(owned)));
    const { runtime } = this.#context;
    const deadlineMs = runtime.clock.now() + withDistance(runtime, startCommitWaitMs);
    await waitForCallback({ clock: runtime.clock, deadlineMs }, (end) => {
      void commits.then(end);
      return () => undefined;
    });
  }

  /**
   * Like `commitHandled`, but also throws if handled records were left uncommitted by a lost
   * session.
   */
  async commitAll(): Promise<void> {
    await this.commitHandled();
    this.#uncommitted.check(this.assignments.owned());
  }

  /**
   * Commits more often from now on, because a slow handler may leave no time for the final commit.
   */
  beginClose(deadlineMs: number): void {
    this.#closingMs = deadlineMs - this.#context.runtime.clock.now();
    this.#armTimer();
  }

  close(): void {
    if (this.isAutoCommitting() && this.committer.hasPendingCommits) {
      const text = 'the consumer was closed before its last commit was acknowledged';
      this.#emitCommitFailed(new HighwaterError('CLOSED', text, { outcome: 'maybe-written' }));
    }
    this.#timer?.cancel();
    this.#uncommitted.record(this.assignments.owned());
    this.assignments.close();
    this.#stop.abort();
    this.fetcher.close();
    this.coordinator.close();
  }

  /**
   * An error from the user's listener is thrown from their loop, and does not disturb this class.
   */
  async #emit({ onEvent }: ConsumerSettings, event: ConsumerEvent): Promise<void> {
    this.#monitor.onEvent(event);
    try {
      await onEvent(event);
    } catch (error) {
      this.source.fail(error);
    }
  }

  #createMembership(): GroupMembership {
    const { settings } = this;
    return new GroupMembership(this.#context, settings, this.coordinator, {
      signal: this.#stop.signal,
      listener: {
        onAssignment: (assignment) => this.assignments.assign(assignment),
        onLost: () => {
          this.#uncommitted.record(this.assignments.owned());
          this.assignments.loseAll();
        },
        onDisconnected: (error) => settings.onEvent({ kind: 'coordinator-lost', error }),
        onReconnected: () => settings.onEvent({ kind: 'coordinator-found' }),
        onFatalError: (error) => this.source.finish(error),
        ownedPartitions: () => this.assignments.ownershipReport(),
      },
    });
  }

  #createAssignmentManager(): AssignmentManager {
    return new AssignmentManager({
      context: this.#context,
      settings: this.settings,
      coordinator: this.coordinator,
      committer: this.committer,
      fetcher: this.fetcher,
      signal: this.#stop.signal,
      generation: () => this.membership.generation,
      topicsAtStart: this.#context.metadata.view.topicsById,
      isAutoCommitting: () => this.isAutoCommitting(),
      onDeliveriesCancelled: () => this.requeue(),
      onOwnershipChanged: () => this.membership.reportOwned(),
      onCommitFailed: (error) => this.#emitCommitFailed(error),
      onFailure: (error, retry) => this.source.fail(error, retry),
    });
  }

  /** Handles a fetch error that retries cannot fix, by resetting the offset or reporting it. */
  #onFetchFailed(cursor: PartitionCursor, error: HighwaterError): void {
    const owned = this.assignments.findByCursor(cursor);
    if (owned === undefined) return;
    this.assignments.stopFetching(owned);
    // The next assignment removes a deleted topic.
    const topic = this.#context.metadata.view.topicsById.get(owned.topic.topicId);
    if (topic === undefined) return;
    if (topic.partitions[owned.partition] === undefined) return this.#retryOnceAdded(owned, error);
    const { onOutOfRange } = this.settings;
    if (error.code === 'OFFSET_OUT_OF_RANGE' && onOutOfRange !== 'fail')
      void this.#resetOffset(owned, onOutOfRange);
    else this.source.fail(error, () => this.#retry(owned, error));
  }

  /**
   * A partition dropped by quorum recovery stays assigned if it is added back before the
   * coordinator notices.
   */
  #retryOnceAdded(owned: OwnedPartition, error: HighwaterError): void {
    const { metadata } = this.#context;
    const stop = metadata.onChange(() => {
      const topic = metadata.view.topicsById.get(owned.topic.topicId);
      if (!owned.isClosed && topic?.partitions[owned.partition] === undefined) return;
      stop();
      this.#retry(owned, error);
    });
  }

  /** Restarts a failed fetch. After a truncation, resumes where the log diverged. */
  #retry(owned: OwnedPartition, { details }: HighwaterError): void {
    if (owned.isClosed || owned.isPaused || owned.cursor !== undefined) return;
    const divergedAt = Number(details['divergedAt']);
    // Keep the epoch, so that a further truncation is detected even before anything is read.
    if (divergedAt < owned.next.offset)
      owned.moveTo({ offset: offset(divergedAt), epoch: owned.next.epoch });
    this.assignments.startFetching(owned);
  }

  async #resetOffset(owned: OwnedPartition, from: 'earliest' | 'latest'): Promise<void> {
    const { topic } = owned;
    let { seekId } = owned;
    /** True if the user has moved or restarted the partition, or it was revoked. */
    const isSuperseded = (): boolean =>
      owned.isClosed || owned.cursor !== undefined || owned.seekId !== seekId;
    const partition = partitionNumber(owned.partition);
    try {
      const target = { context: this.#context, topic, partition, signal: this.#stop.signal };
      const start = await resolveStart({ ...target, isolation: this.settings.isolation }, from);
      if (isSuperseded()) return;
      // Keep the tracker when skipping forward, because earlier records may still be in handlers.
      if (start.offset >= owned.next.offset) owned.skipTo(start);
      else owned.moveTo(start);
      ({ seekId } = owned);
      // Commit the new position, or the next owner would reset again and could skip more records.
      await this.committer
        .commitStart(owned)
        .catch((failure: unknown) => this.#emitCommitFailed(failure));
      if (!isSuperseded() && !owned.isPaused) this.assignments.startFetching(owned);
    } catch (caught) {
      const error = HighwaterError.from(caught);
      if (this.#stop.signal.aborted || isSuperseded()) return;
      this.source.fail(error, () => this.#retry(owned, error));
    }
  }

  #armTimer(): void {
    const { autoCommitIntervalMs, slowHandlerMs } = this.settings;
    const commitMs = this.#closingMs === undefined ? autoCommitIntervalMs : this.#closingMs / 10;
    const everyMs = Math.max(10, Math.min(commitMs, slowHandlerMs / 2, 1_000));
    this.#timer?.cancel();
    this.#timer = this.#context.runtime.clock.after(everyMs, () => {
      if (this.#stop.signal.aborted) return;
      this.#onTimer();
      this.#armTimer();
    });
  }

  #onTimer(): void {
    const nowMs = this.#context.runtime.clock.now();
    const { settings } = this;
    // There are no heartbeats to check the session during coordinator lookup, but a run continues.
    this.membership.checkSession(nowMs);
    if (!this.source.isFinished) this.#monitor.check(nowMs);
    for (const owned of this.assignments.owned()) {
      // Records that a run holds back for a paused partition have no handler yet.
      if (owned.isPaused && this.#lanes !== undefined) continue;
      const elapsedMs = owned.pollSlowHandler(nowMs, settings.slowHandlerMs);
      if (elapsedMs !== undefined)
        settings.onEvent({ kind: 'slow-handler', elapsedMs, ...owned.topicPartition });
    }
    const isDue =
      this.#closingMs !== undefined || nowMs - this.#committedMs >= settings.autoCommitIntervalMs;
    if (isDue && !this.#isCommitting && this.isAutoCommitting()) void this.#autoCommit(nowMs);
  }

  /** Only one runs at a time, because during a coordinator outage they would all fail alike. */
  async #autoCommit(nowMs: number): Promise<void> {
    this.#committedMs = nowMs;
    this.#isCommitting = true;
    await this.commitInBackground();
    this.#isCommitting = false;
  }

  #emitCommitFailed(caught: unknown): void {
    const error = HighwaterError.from(caught);
    if (!this.#stop.signal.aborted) this.settings.onEvent({ kind: 'commit-failed', error });
  }
}

/**
 * Remembers records that were handled but not committed when a session ended, so that the next
 * `commit()` fails instead of silently skipping them.
 */
class UncommittedWork {
  /** The most recently lost ownership of each partition that had something to commit. */
  readonly #lost = new Map<string, OwnedPartition>();

  /** Includes partitions with in-flight records, which may still finish. */
  record(partitions: Iterable<OwnedPartition>): void {
    for (const owned of partitions)
      if (owned.tracker.inFlight > 0 || isAhead(owned, owned)) this.#lost.set(owned.key, owned);
  }

  /**
   * Throws STALE_GENERATION once, unless the partition was regained and committed at least as far.
   */
  check(partitions: Iterable<OwnedPartition>): void {
    if (this.#lost.size === 0) return;
    const current = new Map(Array.from(partitions, (owned) => [owned.key, owned]));
    const missed = this.#lost
      .values()
      .find((lost) => isAhead(lost, lost) && isAhead(lost, current.get(lost.key)));
    for (const [key, { tracker }] of this.#lost) if (tracker.inFlight === 0) this.#lost.delete(key);
    if (missed === undefined) return;
    this.#lost.delete(missed.key);
    const { topic, partition } = missed.topicPartition;
    const text = `cannot commit ${topic}/${partition}: the group session in which its records were handled has ended`;
    throw new HighwaterError('STALE_GENERATION', text, { details: { topic, partition } });
  }
}

/** True if the first ownership has handled more than `other` has committed. */
function isAhead(
  { tracker: { handled } }: OwnedPartition,
  other: OwnedPartition | undefined,
): boolean {
  return handled !== undefined && handled.offset > (other?.committed ?? -1);
}
