/** The parts of one consumer, joined: membership, what is held, reads, commits, and a timer for both. */
import { HighwaterError } from '../../proto/model/errors.ts';
import { partitionNumber } from '../../proto/model/ids.ts';
import { offset } from '../../proto/model/offset.ts';
import type { Timer } from '../../proto/runtime/clock.ts';
import type { ClientContext } from '../client-context.ts';
import type { PartitionCursor } from '../reader/partition-cursor.ts';
import { PartitionReads } from '../reader/partition-reads.ts';
import { resolveStart } from '../reader/start-offsets.ts';
import { Session } from '../session.ts';
import type { ConsumerEvent, ConsumerSettings } from './consumer-options.ts';
import { CoordinatorClient } from './group-line.ts';
import { GroupMembership } from './group-membership.ts';
import type { HandlerLanes } from './handler-lanes.ts';
import { LostWork } from './lost-work.ts';
import { OffsetCommitter } from './offset-committer.ts';
import type { OwnedPartition } from './owned-partition.ts';
import { PartitionHolder } from './partition-holder.ts';
import { RecordSource } from './record-source.ts';

export class ConsumerParts {
  readonly settings: ConsumerSettings;
  readonly line: CoordinatorClient;
  readonly membership: GroupMembership;
  readonly committer: OffsetCommitter;
  readonly reads: PartitionReads;
  readonly holder: PartitionHolder;
  readonly source: RecordSource;
  readonly #parts: ClientContext;
  readonly #lostWork = new LostWork();
  readonly #stop = new AbortController();
  /** A run commits what its handlers have finished, whatever the option says. */
  #lanes: HandlerLanes | undefined;
  #timer: Timer | undefined;
  #committedMs: number;
  #isCommitting = false;
  #isClosing = false;

  constructor(parts: ClientContext, settings: ConsumerSettings) {
    this.#parts = parts;
    this.settings = { ...settings, onEvent: (event) => void this.#tell(settings, event) };
    this.#committedMs = parts.runtime.clock.now();
    this.line = new CoordinatorClient(parts, settings.group, this.#stop.signal);
    this.membership = this.#createMembership();
    this.committer = new OffsetCommitter(this.line, () => ({
      group: settings.group,
      member: this.membership.member,
      generation: this.membership.generation,
    }));
    this.reads = new PartitionReads({
      parts,
      // Positions carry their epochs, and each cursor makes its token of what it has received.
      session: new Session(),
      readFrom: settings.readFrom,
      rack: settings.rack,
      level: 'session',
      prefetchBytesMax: settings.prefetchBytesMax,
      isOpenEnded: true,
    });
    this.holder = this.#createHolder();
    this.source = new RecordSource({
      reads: this.reads,
      holder: this.holder,
      clock: parts.runtime.clock,
      checkSession: (nowMs) => this.membership.checkSession(nowMs),
      onGivenUp: (cursor, error) => this.#onGivenUp(cursor, error),
    });
  }

  /** Aborted when the consumer is closed. */
  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  /** Joins the group. */
  begin(): void {
    void this.membership.run();
    this.#tickLater();
  }

  /** True if what is finished is committed without being asked. */
  commitsFinished(): boolean {
    return this.settings.autoCommit || this.#lanes !== undefined;
  }

  /** A run begins with these lanes, or has ended. */
  runs(lanes: HandlerLanes | undefined): void {
    this.#lanes = lanes;
  }

  /** Partitions were paused or resumed: a run holds back what it has of them, or goes on with it. */
  rearrange(): void {
    this.#lanes?.rearrange();
  }

  /** What was handed out and not handled is handed out again, from the first of it on. */
  rewind(): void {
    for (const owned of this.holder.owned()) {
      const { handled, inFlight, kept } = owned.tracker;
      // One that was given up, and is read anew for nothing, would meet the same failure and never get past it.
      if (owned.isClosed || (inFlight === 0 && kept === 0)) continue;
      const start = { offset: handled?.offset ?? owned.from, epoch: handled?.leaderEpoch };
      this.holder.readAnew(owned, () => owned.goBackTo(start));
    }
  }

  /** Commits what is handled of these partitions, or of every one. */
  async commitFinished(some: Iterable<OwnedPartition> = this.holder.owned()): Promise<void> {
    await Promise.all(
      Array.from(some, async (owned) => {
        const { handled } = owned.tracker;
        if (handled !== undefined) await this.committer.commit(owned, handled);
      }),
    );
  }

  /** The same of every one where no caller waits for it: a failure is told as an event. */
  commitUnasked(): Promise<void> {
    return this.commitFinished().catch((caught: unknown) => this.#tellFailed(caught));
  }

  /** The same of every one for the user, who is also told of what can be committed no more. */
  async commitAll(): Promise<void> {
    await this.commitFinished();
    this.#lostWork.check(this.holder.owned());
  }

  /** What is handled is committed at each tick from now on: a handler may outlast the time for the last commit. */
  beginClose(): void {
    this.#isClosing = true;
    this.#tickLater();
  }

  close(): void {
    if (this.commitsFinished() && this.committer.isUnderWay) {
      const text = 'the consumer was closed before its last commit was answered';
      this.#tellFailed(new HighwaterError('CLOSED', text, { outcome: 'maybe-written' }));
    }
    this.#timer?.cancel();
    this.#lostWork.keep(this.holder.owned());
    this.holder.close();
    this.#stop.abort();
    this.reads.close();
    this.line.close();
  }

  /** What the user's listener throws is thrown to the loop, and stops nothing here. */
  async #tell({ onEvent }: ConsumerSettings, event: ConsumerEvent): Promise<void> {
    try {
      await onEvent(event);
    } catch (error) {
      this.source.fail(error);
    }
  }

  #createMembership(): GroupMembership {
    const { settings } = this;
    return new GroupMembership(this.#parts, settings, this.line, {
      signal: this.#stop.signal,
      listener: {
        onAssignment: (assignment) => this.holder.assign(assignment),
        onLost: () => {
          this.#lostWork.keep(this.holder.owned());
          this.holder.lose();
        },
        onDisconnected: (error) => settings.onEvent({ kind: 'coordinator-lost', error }),
        onReconnected: () => settings.onEvent({ kind: 'coordinator-found' }),
        onRefused: (error) => this.source.finish(error),
        held: () => this.holder.held(),
      },
    });
  }

  #createHolder(): PartitionHolder {
    return new PartitionHolder({
      parts: this.#parts,
      settings: this.settings,
      line: this.line,
      committer: this.committer,
      reads: this.reads,
      signal: this.#stop.signal,
      generation: () => this.membership.generation,
      topicsBefore: this.#parts.metadata.view.topicsById,
      commitsFinished: () => this.commitsFinished(),
      onLeft: () => this.rearrange(),
      onHeld: () => this.membership.tellHeld(),
      onCommitFailed: (error) => this.#tellFailed(error),
      onFailure: (error, retry) => this.source.fail(error, retry),
    });
  }

  /** No broker can mend the read of this partition: the user is told, or the option says what to do. */
  #onGivenUp(cursor: PartitionCursor, error: HighwaterError): void {
    const owned = this.holder.readBy(cursor);
    if (owned === undefined) return;
    this.holder.stopReading(owned);
    // A deleted topic leaves with the next assignment.
    const topic = this.#parts.metadata.view.topicsById.get(owned.topic.topicId);
    if (topic === undefined) return;
    if (topic.partitions[owned.partition] === undefined) return this.#retryOnceAdded(owned, error);
    const { onOutOfRange } = this.settings;
    if (error.code === 'OFFSET_OUT_OF_RANGE' && onOutOfRange !== 'fail')
      void this.#restart(owned, onOutOfRange);
    else this.source.fail(error, () => this.#retry(owned, error));
  }

  /** One that a lost quorum has forgotten stays assigned, if it is added again before a coordinator has missed it. */
  #retryOnceAdded(owned: OwnedPartition, error: HighwaterError): void {
    const { metadata } = this.#parts;
    const stop = metadata.onChange(() => {
      const topic = metadata.view.topicsById.get(owned.topic.topicId);
      if (!owned.isClosed && topic?.partitions[owned.partition] === undefined) return;
      stop();
      this.#retry(owned, error);
    });
  }

  /** Where records were lost that this member had read, it goes on at the place where the histories part. */
  #retry(owned: OwnedPartition, { facts }: HighwaterError): void {
    if (owned.isClosed || owned.isPaused || owned.cursor !== undefined) return;
    const divergedAt = Number(facts['divergedAt']);
    // The epoch ends there: with it a further cut is noticed also before anything is read.
    if (divergedAt < owned.next.offset)
      owned.moveTo({ offset: offset(divergedAt), epoch: owned.next.epoch });
    this.holder.read(owned);
  }

  async #restart(owned: OwnedPartition, from: 'earliest' | 'latest'): Promise<void> {
    const { topic } = owned;
    let { course } = owned;
    /** The user said meanwhile where to go on, or it is not read here any more. */
    const isOver = (): boolean =>
      owned.isClosed || owned.cursor !== undefined || owned.course !== course;
    const partition = partitionNumber(owned.partition);
    try {
      const target = { context: this.#parts, topic, partition, signal: this.#stop.signal };
      const start = await resolveStart(target, from);
      if (isOver()) return;
      // Handlers may still have what was read before it was deleted.
      if (start.offset >= owned.next.offset) owned.skipTo(start);
      else owned.moveTo(start);
      ({ course } = owned);
      // The next member would meet the same loss, and go on behind what is written until then.
      await this.committer.pin(owned).catch((failure: unknown) => this.#tellFailed(failure));
      if (!isOver() && !owned.isPaused) this.holder.read(owned);
    } catch (caught) {
      const error = HighwaterError.from(caught);
      if (this.#stop.signal.aborted || isOver()) return;
      this.source.fail(error, () => this.#retry(owned, error));
    }
  }

  #tickLater(): void {
    const { autoCommitIntervalMs, slowHandlerMs, closeTimeoutMs } = this.settings;
    const commitMs = this.#isClosing ? closeTimeoutMs / 10 : autoCommitIntervalMs;
    const everyMs = Math.max(10, Math.min(commitMs, slowHandlerMs / 2, 1_000));
    this.#timer?.cancel();
    this.#timer = this.#parts.runtime.clock.after(everyMs, () => {
      if (this.#stop.signal.aborted) return;
      this.#tick();
      this.#tickLater();
    });
  }

  #tick(): void {
    const nowMs = this.#parts.runtime.clock.now();
    const { settings } = this;
    // No heartbeat looks at the session while a coordinator is looked for, and a run goes on with what waits.
    this.membership.checkSession(nowMs);
    for (const owned of this.holder.owned()) {
      const beganMs = owned.tracker.oldestBeganMs;
      if (beganMs === undefined || beganMs === owned.reportedMs) continue;
      // What a run holds back has no handler yet.
      if (owned.isPaused && this.#lanes !== undefined) continue;
      const elapsedMs = nowMs - Math.max(beganMs, owned.resumedMs);
      if (elapsedMs < settings.slowHandlerMs) continue;
      owned.reportedMs = beganMs;
      settings.onEvent({ kind: 'slow-handler', elapsedMs, ...owned.place });
    }
    const isDue = this.#isClosing || nowMs - this.#committedMs >= settings.autoCommitIntervalMs;
    if (isDue && !this.#isCommitting && this.commitsFinished()) void this.#commit(nowMs);
  }

  /** One at a time: while the coordinator is away, each would fail for the same reason. */
  async #commit(nowMs: number): Promise<void> {
    this.#committedMs = nowMs;
    this.#isCommitting = true;
    await this.commitUnasked();
    this.#isCommitting = false;
  }

  #tellFailed(caught: unknown): void {
    const error = HighwaterError.from(caught);
    if (!this.#stop.signal.aborted) this.settings.onEvent({ kind: 'commit-failed', error });
  }
}
