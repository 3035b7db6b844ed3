/**
 * Runs one replica: feeds inputs to the state machine in `core/` one at a time, and carries out its
 * effects on the log, the replication streams and the controller channel. The core makes the
 * protocol decisions. All work here is per batch, never per record.
 */

import type { PartitionState as CommittedState } from '../../proto/metadata/records.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId, PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import { invariant } from '../../proto/model/invariant.ts';
import {
  type BrokerEpoch,
  type LeaderEpoch,
  type Offset,
  offset,
} from '../../proto/model/offset.ts';
import { SequenceMap } from '../../proto/model/primitives/queue.ts';
import { type BatchHeader, batchHeaders, stampBatch } from '../../proto/records/batch-header.ts';
import {
  encodeMarker,
  isMarkerBatch,
  type TransactionMarker,
} from '../../proto/records/control-batch.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { epochAt } from '../storage/core/epoch-history.ts';
import type { QueueHold } from '../storage/core/log-policies.ts';
import { missesMarker } from '../storage/core/transaction-index.ts';
import type { LogFailure, PartitionLog } from '../storage/log/partition-log.ts';
import type { ControllerChannel } from './controller-channel.ts';
import type { AppendProduced, Effect, PartitionEvent, ProduceResult } from './core/effects.ts';
import { hasCopiedBacklog } from './core/follower.ts';
import type { Input, ProducerVerdict } from './core/inputs.ts';
import { isFollowerBehindLogStart, joinWindowMs } from './core/joining.ts';
import { needsTimer } from './core/leader.ts';
import { isCoveredByLease } from './core/leadership-transfer.ts';
import { isBelowMinIsr } from './core/produce.ts';
import {
  decideRead,
  isWatermarkCurrent,
  latestOffset,
  type Position,
  type ReadRequest,
  type ReadVerdict,
} from './core/reading.ts';
import { waitsToLead } from './core/roles.ts';
import { isFallingBack } from './core/semi-sync.ts';
import type { PartitionState } from './core/state.ts';
import { createPartition, step } from './core/state-machine.ts';
import { decideRemoteRead, endOfEpochWithUploaded } from './core/uploaded-log.ts';
import { validateBatches } from './follower/batch-validation.ts';
import {
  type FollowerLag,
  followerLags,
  type ReplicaProgress,
  replicaProgress,
} from './lag-measurement.ts';
import { TransferTracker } from './leader/transfer-tracker.ts';
import type { Leadership, Partition, ProduceOptions } from './partition.ts';
import type { Additions, LogSubscriber, Replica, ReplicatedBatches } from './replica.ts';
import { duplicateBelow, ReplicaLog, type ReplicaLogListener } from './replica-log.ts';
import type { ReplicationStreams } from './replication-streams.ts';

/** The broker-wide services that a replica uses. `ReplicaRuntime` implements them. */
export interface ReplicaNode {
  readonly clock: Clock;
  readonly streams: ReplicationStreams;
  readonly controller: Omit<ControllerChannel, 'activeChanged' | 'close'>;
  /** Returns undefined if no queue reads the partition. */
  readonly queueHold?: ((replica: PartitionDriver) => QueueHold | undefined) | undefined;
  /** Logs a replication event. */
  record(replica: PartitionDriver, event: PartitionEvent): void;
  /**
   * Expires the broker lease if it is due. Called before every input and read, so that work queued
   * during a process stall never relies on an expired lease (rules broker-leases and check-lease-after-stall).
   */
  checkLease(): void;
  /** Calls `replica.onTimer` periodically until it returns false. */
  requestTimer(replica: PartitionDriver): void;
  /** Reports that the replica is offline until it is reopened. */
  logFailed(replica: PartitionDriver, failure: LogFailure): void;
  /** Reports an error after which the node must stop. */
  fail(error: unknown): void;
}

export interface ReplicaHost {
  readonly nodeId: NodeId;
  readonly brokerEpoch: BrokerEpoch;
  readonly node: ReplicaNode;
  readonly isLeaseHeld: () => boolean;
}

/** What a replica inherits from earlier replicas of its partition on this node. */
export interface InheritedState {
  /** The highest stream number used so far. Leaders ignore lower numbers but accept gaps. */
  readonly streams: number;
  readonly forfeitedEpoch: LeaderEpoch | undefined;
}

interface PendingRequest {
  /** Cleared on append, so that a waiting request does not retain its buffer. */
  batch: Buffer | undefined;
  readonly done: (result: ProduceResult) => void;
}

/** Whatever followers do, record deletions are paused for at most a fifth of the time. */
const deletionPauseIntervalMs = 5 * joinWindowMs;
const recentReadMs = 60_000;

export class PartitionDriver implements Partition, Replica, ReplicaLogListener {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  readonly log: ReplicaLog;
  /** For this folder and the simulator. Other code uses the `Partition` members. */
  readonly state: PartitionState;
  readonly #node: ReplicaNode;
  readonly #onUnhealthy: (replica: PartitionDriver) => void;
  /** Inputs that arrived during a step. Allocated on demand, since that is rare. */
  #queuedInputs: Input[] | undefined;
  #isStepping = false;
  #roleSinceMs = 0;
  #hasTimer = false;
  readonly #requests = new SequenceMap<PendingRequest>();
  #listeners: Set<() => void> | undefined;
  #subscribers: readonly LogSubscriber[] = [];
  /** The batches of the current `replicated` input. Cleared on append so they can be collected. */
  #replicated: readonly Buffer[] | undefined;
  /** The leader to which this replica last opened a stream. */
  #streamLeader: NodeId | undefined;
  #leaderSinceMs = 0;
  /** When this replica was last read as a follower, if that was recent. */
  #lastReadMs: number | undefined;
  #additions: Additions | undefined;
  readonly #transfers = new TransferTracker();
  #deletionsPausedAtMs = -Infinity;
  #logStartMovedAtMs = -Infinity;

  /**
   * Opens a replica over `log`. It has no role until it is given metadata. `onUnhealthy` is called,
   * possibly repeatedly, when the log has failed or is outdated, or a read has hit corruption.
   */
  constructor(
    host: ReplicaHost,
    log: PartitionLog,
    committed: CommittedState,
    inherited: InheritedState,
    onUnhealthy: (replica: PartitionDriver) => void,
  ) {
    const { nodeId, brokerEpoch } = host;
    this.topicId = log.key.topicId;
    this.partition = committed.partition;
    this.log = new ReplicaLog(log);
    this.state = createPartition({
      self: nodeId,
      brokerEpoch,
      logStartOffset: log.logStartOffset,
      logEndOffset: log.logEndOffset,
      storedEnd: log.storedEnd,
      epochs: log.epochs,
      highWatermark: log.highWatermark,
      verifiedEpoch: this.log.verifiedEpoch,
      isSuspect: committed.suspects.includes(nodeId) || this.log.isDamaged,
      forfeitedEpoch: inherited.forfeitedEpoch,
      isLeaseHeld: host.isLeaseHeld(),
      streams: inherited.streams,
    });
    this.#node = host.node;
    this.#onUnhealthy = onUnhealthy;
    this.log.listen(this);
  }

  get nodeId(): NodeId {
    return this.state.self;
  }

  get logStartOffset(): Offset {
    const { remote, logStartOffset } = this.log;
    return remote !== undefined && remote.startOffset < logStartOffset
      ? remote.startOffset
      : logStartOffset;
  }

  /** A deletion reaches the log before the core, and a reset reaches the core first. */
  get localStartOffset(): Offset {
    return offset(Math.max(this.state.log.logStartOffset, this.log.logStartOffset));
  }

  get logEndOffset(): Offset {
    return this.state.log.logEndOffset;
  }

  get storedEnd(): Offset {
    return this.state.log.storedEnd;
  }

  get highWatermark(): Offset {
    return this.state.highWatermark;
  }

  get lastStableOffset(): Offset {
    const { log, highWatermark } = this;
    if (!log.hasTransactions) return highWatermark;
    return offset(Math.min(highWatermark, log.lastStableOffset ?? log.logStartOffset));
  }

  get isHighWatermarkCurrent(): boolean {
    return isWatermarkCurrent(this.state);
  }

  get latestOffset(): Offset | undefined {
    return latestOffset(this.state);
  }

  get truncations(): number {
    return this.state.log.truncations;
  }

  get leaderEpoch(): LeaderEpoch | undefined {
    return this.state.metadata?.leaderEpoch;
  }

  get roleSinceMs(): number {
    return this.#roleSinceMs;
  }

  get leadership(): Leadership | undefined {
    const { role } = this.state;
    return role.kind === 'leader' ? role : undefined;
  }

  /** The epoch that this replica leads, or is about to lead. */
  get electedEpoch(): LeaderEpoch | undefined {
    return this.isLeader || waitsToLead(this.state) ? this.leaderEpoch : undefined;
  }

  get isLeader(): boolean {
    return this.state.role.kind === 'leader';
  }

  get isInIsr(): boolean {
    return this.state.metadata?.isr.includes(this.nodeId) === true;
  }

  get isStopped(): boolean {
    return this.state.role.kind === 'stopped';
  }

  get isrSize(): number {
    const { role } = this.state;
    return role.kind === 'leader' ? role.committed.isr.length : 0;
  }

  get isUnderMinIsr(): boolean {
    const { role } = this.state;
    return role.kind === 'leader' && isBelowMinIsr(this.state, role);
  }

  get hasCopiedBacklog(): boolean {
    return hasCopiedBacklog(this.state);
  }

  get isFallingBack(): boolean {
    return isFallingBack(this.state);
  }

  get inFlightBytes(): number {
    return this.#subscribers.reduce((sum, subscriber) => sum + subscriber.inFlightBytes, 0);
  }

  get additions(): Additions | undefined {
    return this.#additions;
  }

  get nowMs(): number {
    return this.#node.clock.now();
  }

  get hasReaders(): boolean {
    if (this.#lastReadMs !== undefined && this.nowMs - this.#lastReadMs > recentReadMs)
      this.#lastReadMs = undefined;
    return this.#lastReadMs !== undefined || this.#listeners !== undefined;
  }

  decideRead(request: ReadRequest): ReadVerdict {
    if (!this.isLeader) this.#lastReadMs = this.nowMs;
    this.#node.checkLease();
    const { state, log } = this;
    if (log.remote === undefined || request.offset >= state.log.logStartOffset)
      return decideRead(state, request);
    return decideRemoteRead(state, log.remote.uploaded, request);
  }

  epochAt(at: Offset): LeaderEpoch | undefined {
    const { logStartOffset, epochs } = this.state.log;
    const uploaded = at < logStartOffset ? this.log.remote?.uploaded : undefined;
    return epochAt(
      uploaded !== undefined && at < uploaded.endOffset ? uploaded.epochs : epochs,
      at,
    );
  }

  endOfEpoch(epoch: LeaderEpoch): Position | undefined {
    return endOfEpochWithUploaded(this.state, this.log.remote?.uploaded, epoch);
  }

  hasValidLease(): boolean {
    this.#node.checkLease();
    return isCoveredByLease(this.state);
  }

  storedBy(endOffset: Offset): NodeId[] {
    const { self, log, role } = this.state;
    const nodes = log.storedEnd >= endOffset ? [self] : [];
    if (role.kind !== 'leader') return nodes;
    for (const [node, { storedEnd }] of role.followers)
      if (storedEnd !== undefined && storedEnd >= endOffset) nodes.push(node);
    return nodes;
  }

  electableLogStarts(): Map<NodeId, number> {
    const { role, self, metadata } = this.state;
    if (role.kind !== 'leader') return new Map();
    const { committed, pending, followers } = role;
    // Below min ISR, removed members stay eligible (rule elr-below-min-isr), so any replica may be.
    const isUnderMinIsr = committed.isr.length < (metadata?.settings.minInsyncReplicas ?? 1);
    const assigned = metadata?.replicas.map(({ nodeId }) => nodeId) ?? [];
    const eligible = isUnderMinIsr ? assigned : (pending?.maximalIsr ?? committed.isr);
    // A semi-sync member outside the ISR can still win because of its records (rule elections-compare-logs).
    const others = [...eligible, ...committed.semiSyncMembers].filter((node) => node !== self);
    return new Map(others.map((node) => [node, followers.get(node)?.logStartOffset ?? 0]));
  }

  progress(): ReplicaProgress[] {
    return replicaProgress(this.state, this.nowMs, this.#leaderSinceMs);
  }

  followerLags(): FollowerLag[] {
    return followerLags(this.state, this.nowMs, this.#leaderSinceMs, this.#additions);
  }

  produce(
    batch: Buffer,
    header: BatchHeader,
    options: ProduceOptions,
    done: (result: ProduceResult) => void,
  ): void {
    this.#produce(batch, header.lastOffsetDelta + 1, this.log.checkSequence(header), options, done);
  }

  appendMarker(marker: TransactionMarker, deadlineMs: number): Promise<ProduceResult> {
    const batch = encodeMarker(marker, Math.floor(this.#node.clock.wall()));
    const options = { acks: 'all', deadlineMs, expectedOffset: undefined } as const;
    return new Promise((resolve) =>
      this.#produce(batch, 1, this.log.checkMarker(marker), options, resolve),
    );
  }

  #produce(
    batch: Buffer,
    count: number,
    verdict: ProducerVerdict | undefined,
    options: ProduceOptions,
    done: (result: ProduceResult) => void,
  ): void {
    const content = isMarkerBatch(batch) ? 'markers' : 'records';
    // A duplicate needs no space, and deduplication comes before every other check (rule idempotent-producers).
    const rejection =
      verdict?.kind === 'fresh' ? this.log.checkAppend(batch.length, content) : undefined;
    if (verdict === undefined || (rejection !== undefined && rejection !== 'DISK_FULL'))
      return done({ kind: 'failed', code: rejection ?? 'OVERLOADED', outcome: 'not-written' });
    this.step({
      kind: 'produce',
      token: this.#requests.add({ batch: verdict.kind === 'duplicate' ? undefined : batch, done }),
      count,
      acks: options.acks,
      deadlineMs: options.deadlineMs,
      nowMs: this.nowMs,
      verdict,
      expectedOffset: options.expectedOffset,
      isDiskFull: rejection === 'DISK_FULL',
    });
  }

  /**
   * Implemented as a duplicate of the last record, which waits for its acks but appends nothing.
   */
  awaitAcks(
    endOffset: Offset,
    options: Pick<ProduceOptions, 'acks' | 'deadlineMs'>,
    done: (result: ProduceResult) => void,
  ): void {
    this.step({
      kind: 'produce',
      token: this.#requests.add({ batch: undefined, done }),
      count: 1,
      acks: options.acks,
      deadlineMs: options.deadlineMs,
      nowMs: this.nowMs,
      verdict: duplicateBelow(endOffset),
      expectedOffset: undefined,
      isDiskFull: false,
    });
  }

  onceChanged(listener: () => void): () => void {
    (this.#listeners ??= new Set()).add(listener);
    return () => this.#listeners?.delete(listener);
  }

  addSubscriber(subscriber: LogSubscriber): void {
    this.#subscribers = this.#subscribers.concat(subscriber);
  }

  removeSubscriber(subscriber: LogSubscriber): void {
    this.#subscribers = this.#subscribers.filter((other) => other !== subscriber);
  }

  /** Applies the metadata that the core does not see: reassignments and leadership transfers. */
  applyAssignment(
    assignment: Pick<CommittedState, 'replicas' | 'isr' | 'adding' | 'removing' | 'successor'>,
  ): void {
    const { adding, removing, isr } = assignment;
    const known = this.#additions;
    this.#additions = undefined;
    // Every ISR member tracks additions, since it may lead before the reassignment is over.
    if (adding.length + removing.length > 0 && isr.includes(this.nodeId)) {
      // A replica whose addition was cancelled keeps following until it is removed.
      const cancelled = removing.filter((node) => known?.has(node));
      const now = { atMs: this.nowMs, logEndOffset: this.log.logEndOffset };
      this.#additions = new Map(
        [...adding, ...cancelled].map((node) => [node, known?.get(node) ?? now]),
      );
    }
    this.#transfers.update(this, assignment, this.#node.streams);
  }

  async deleteRecords(to: Offset): Promise<Offset> {
    const pause = this.#deletionPause();
    if (pause !== undefined) await pause;
    const start = await this.log.deleteRecords(to);
    this.#onLogStartMoved();
    return start;
  }

  /** What retention and compaction must keep for queues. */
  get queueHold(): QueueHold | undefined {
    return this.#node.queueHold?.(this);
  }

  /** Applies the topic's retention, which never passes the last stable offset. */
  async applyRetention(): Promise<void> {
    // Skip this pass only if the log start moved recently. Infrequent passes leave a follower time
    // to catch up, and skipping one would delay retention by a whole check interval.
    const isFrequent = this.nowMs < this.#logStartMovedAtMs + joinWindowMs;
    if (isFrequent && this.#remainingPauseMs() > 0) return;
    if ((await this.log.applyRetention(this.queueHold)) > this.state.log.logStartOffset)
      this.#onLogStartMoved();
  }

  appendReplicated(batches: ReplicatedBatches): boolean {
    const { stream, leaderEpoch, baseOffset, highWatermark } = batches;
    const { role, isSuspect, metadata } = this.state;
    const run = validateBatches(batches, isSuspect && metadata?.settings.isCompacted === true);
    if (run === undefined) return false;
    const isCurrent =
      role.kind === 'follower' && role.phase === 'started' && role.stream === stream;
    if (isCurrent && !this.log.mayContinue(role.epoch, run.hidesTombstone)) {
      this.#onUnhealthy(this);
      return true;
    }
    this.#replicated = run.batches;
    const { endOffset, epochs } = run;
    this.step({
      kind: 'replicated',
      stream,
      leaderEpoch,
      baseOffset,
      endOffset,
      epochs,
      highWatermark,
      // While the transactions are unknown, the log rejects the append anyway.
      missesMarker:
        run.hadMarkers &&
        missesMarker(this.log.openTransactions() ?? [], batchHeaders(batches.bytes)),
    });
    return true;
  }

  /** Returns whether the timer is still needed. */
  onTimer(nowMs: number, ableToServeMs: number): boolean {
    this.step({ kind: 'timer', nowMs, ableToServeMs });
    this.#hasTimer = needsTimer(this.state);
    return this.#hasTimer;
  }

  onStored(end: Offset, truncations: number): void {
    this.step({ kind: 'stored', storedEnd: end, truncations });
  }

  onFailure(failure: LogFailure): void {
    this.#node.logFailed(this, failure);
    this.step({ kind: 'log-failed', isDiskFull: failure.code === 'DISK_FULL' });
  }

  onProducersReplayed(): void {
    this.#notifyListeners();
  }

  /** The first offset in remote storage has changed. */
  onRemoteStartMoved(): void {
    this.#notifyListeners();
  }

  onCorruptFile(): void {
    this.#onUnhealthy(this);
  }

  step(input: Input): void {
    this.#node.checkLease();
    if (this.#isStepping) return void (this.#queuedInputs ??= []).push(input);
    this.#isStepping = true;
    try {
      for (
        let next: Input | undefined = input;
        next !== undefined;
        next = this.#queuedInputs?.shift()
      ) {
        const { role } = this.state;
        const wasCovered = isCoveredByLease(this.state);
        const effects: Effect[] = [];
        step(this.state, next, effects);
        for (const effect of effects) this.#run(effect);
        if (role !== this.state.role) this.#roleSinceMs = this.nowMs;
        const isSame = role === this.state.role && wasCovered === isCoveredByLease(this.state);
        if (!isSame || next.kind === 'open-responded') this.#notifyListeners();
      }
    } catch (error) {
      this.#node.fail(error);
    } finally {
      this.#isStepping = false;
    }
    this.#afterStep();
  }

  /**
   * Handles needs that follow from the state rather than from effects: reconnects, repair, the timer.
   */
  #afterStep(): void {
    const { role } = this.state;
    if (role.kind === 'follower' && role.phase === 'closed')
      this.#node.streams.scheduleReopen(this, role.leader);
    if (role.kind === 'stopped' && role.reason === 'log-failed') this.#onUnhealthy(this);
    if (this.#hasTimer || !needsTimer(this.state)) return;
    this.#hasTimer = true;
    this.#node.requestTimer(this);
  }

  #run(effect: Effect): void {
    const { streams, controller } = this.#node;
    switch (effect.kind) {
      case 'append':
        return this.#append(effect);
      case 'append-replicated':
        return this.#appendReplicated();
      case 'reply':
        return this.#requests.take(effect.token)?.done(effect.result);
      case 'watermark':
        return this.#onHighWatermark(effect.offset);
      case 'truncate':
        return this.#awaitTruncation(
          this.log.truncate(effect.to, effect.keepCopy),
          effect.truncations,
        );
      case 'reset':
        return this.#awaitTruncation(this.log.reset(effect.to), effect.truncations);
      case 'persist-verified-epoch':
        return this.#after(this.log.persistVerifiedEpoch(effect.epoch), () =>
          this.step({ kind: 'verified-epoch-persisted', epoch: effect.epoch }),
        );
      case 'forget-verified-epoch':
        return this.#after(this.log.persistVerifiedEpoch(undefined), () => undefined);
      case 'open-response':
        return streams.respondToOpen(this, effect);
      case 'close-follower':
        return streams.stopFollower(this, effect.follower, effect.stream);
      case 'open-stream':
        return this.#openStream(effect);
      case 'close-stream':
        if (this.#streamLeader !== undefined) streams.forget(this, this.#streamLeader);
        return;
      case 'report':
        return streams.report(this, effect);
      case 'propose':
        return controller.propose(this, effect.proposal);
      case 'election-report':
        return controller.sendElectionReport(this, effect);
      case 'resign':
        return controller.resign(this, effect.leaderEpoch);
      case 'transfer-ready':
        this.#notifyFollowers(); // Sends a high watermark that was waiting for more batches.
        return controller.transferReady(this, effect.successor, effect.leaderEpoch);
      case 'event':
        if (effect.event.event === 'became-leader') this.#beginEpoch(effect.event.leaderEpoch);
        return this.#node.record(this, effect.event);
      case 'halt':
        return;
    }
  }

  #beginEpoch(epoch: LeaderEpoch): void {
    this.#leaderSinceMs = this.nowMs;
    // No need to wait: the epoch's records are flushed after it, and acknowledged only then.
    this.#after(this.log.beginEpoch(epoch), () => undefined);
  }

  #append(effect: AppendProduced): void {
    const request = this.#requests.get(effect.token);
    const batch = request?.batch;
    invariant(
      request !== undefined && batch !== undefined,
      'a produce request must be appended only once',
    );
    request.batch = undefined;
    // Only the leader assigns the offset and epoch, whatever the producer sent (rule leader-assigns-offsets).
    stampBatch(batch, 0, effect);
    this.log.append([batch]);
    this.#notifyFollowers();
  }

  #appendReplicated(): void {
    const batches = this.#replicated ?? [];
    this.#replicated = undefined;
    this.log.append(batches);
  }

  /**
   * Briefly holds the log start offset still for a follower that is behind it. Continuous deletions
   * or retention would otherwise keep that follower out of the ISR forever (rule join-isr-when-caught-up).
   */
  #remainingPauseMs(): number {
    const { state, nowMs } = this;
    const { role } = state;
    if (role.kind !== 'leader') return 0;
    const mayPause = nowMs >= this.#deletionsPausedAtMs + deletionPauseIntervalMs;
    if (mayPause && isFollowerBehindLogStart(state, role)) this.#deletionsPausedAtMs = nowMs;
    return this.#deletionsPausedAtMs + joinWindowMs - nowMs;
  }

  #deletionPause(): Promise<void> | undefined {
    const { state } = this;
    const { role } = state;
    const remainingMs = this.#remainingPauseMs();
    if (remainingMs <= 0) return undefined;
    return new Promise((resolve, reject) => {
      this.#node.clock.after(remainingMs, () => {
        if (state.role === role) resolve();
        else
          reject(
            new HighwaterError(
              'NOT_LEADER',
              'the partition leader changed before the records were deleted',
            ),
          );
      });
    });
  }

  #onLogStartMoved(): void {
    this.#logStartMovedAtMs = this.nowMs;
    this.step({ kind: 'log-start', offset: this.log.logStartOffset });
    this.#notifyFollowers();
    this.#notifyListeners();
  }

  #onHighWatermark(highWatermark: Offset): void {
    this.log.checkpointWatermark(highWatermark);
    this.#notifyFollowers();
    this.#notifyListeners();
  }

  #notifyFollowers(): void {
    if (this.isLeader) for (const subscriber of this.#subscribers) subscriber.notify();
  }

  #notifyListeners(): void {
    const listeners = this.#listeners;
    if (listeners === undefined) return;
    this.#listeners = undefined;
    for (const wake of listeners) wake();
  }

  #openStream(effect: Extract<Effect, { kind: 'open-stream' }>): void {
    if (this.#streamLeader !== undefined && this.#streamLeader !== effect.leader)
      this.#node.streams.forget(this, this.#streamLeader);
    this.#streamLeader = effect.leader;
    this.#node.streams.open(this, effect);
  }

  #awaitTruncation(done: Promise<void>, truncations: number): void {
    this.#after(done, () => {
      this.#onLogStartMoved(); // A concurrent record deletion may have moved it.
      this.step({ kind: 'truncated', truncations });
    });
  }

  #after(done: Promise<void>, next: () => void): void {
    done.then(next, (error: unknown) => this.#node.fail(error));
  }
}
