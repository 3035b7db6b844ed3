/**
 * Runs one replica: feeds inputs to the state machine in `core/` one at a time, and carries out its
 * effects on the log, the replication streams and the controller channel. The core makes the
 * protocol decisions. All work here is per batch, never per record.
 */

import type { PartitionState } from '../../proto/metadata/records.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId, PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import { invariant } from '../../proto/model/invariant.ts';
import {
  type BrokerEpoch,
  type LeaderEpoch,
  leaderEpoch,
  type Offset,
  offset,
} from '../../proto/model/offset.ts';
import { SequenceMap } from '../../proto/model/primitives/queue.ts';
import { batchHeaders, stampBatch } from '../../proto/records/batch-header.ts';
import {
  encodeMarker,
  isMarkerBatch,
  type TransactionMarker,
} from '../../proto/records/control-batch.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { QueueHold } from '../storage/core/log-policies.ts';
import { fresh, type SequenceVerdict } from '../storage/core/producer-state.ts';
import { missesMarker } from '../storage/core/transaction-index.ts';
import type { LogFailure } from '../storage/log/log-truncation.ts';
import type { PartitionLog } from '../storage/log/partition-log.ts';
import type { ControllerChannel } from './controller-channel.ts';
import type { AppendProduced, Effect, PartitionEvent, ProduceResult } from './core/effects.ts';
import type { Input } from './core/inputs.ts';
import { needsTimer } from './core/leader.ts';
import { isCoveredByLease } from './core/leadership-transfer.ts';
import type { ReplicaState } from './core/state.ts';
import { createPartition, step } from './core/state-machine.ts';
import { DurableChanges } from './durable-changes.ts';
import { validateBatches } from './follower/batch-validation.ts';
import { LogSubscribers } from './leader/log-subscribers.ts';
import { TransferTracker } from './leader/transfer-tracker.ts';
import type { AckWait, BatchWrite, Leadership, Partition } from './partition.ts';
import { CorruptFiles } from './repair/corrupt-files.ts';
import type { Replica, ReplicatedBatches } from './replica.ts';
import { ReplicaReader } from './replica-reader.ts';
import { ReplicaRetention } from './replica-retention.ts';
import { type Assignment, ReplicaStatus } from './replica-status.ts';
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

const noBatch = Buffer.alloc(0);
const oneRecord = { lastOffsetDelta: 0 };

export class PartitionDriver implements Partition, Replica {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  readonly log: PartitionLog;
  /** For this folder and the simulator. Other code uses the `Partition` members. */
  readonly state: ReplicaState;
  readonly reader: ReplicaReader;
  readonly status: ReplicaStatus;
  readonly subscribers: LogSubscribers;
  readonly retention: ReplicaRetention;
  readonly changes: DurableChanges;
  readonly corruptFiles: CorruptFiles;
  readonly intactEnd: number;
  readonly #node: ReplicaNode;
  readonly #onUnhealthy: (replica: PartitionDriver) => void;
  readonly #requests = new SequenceMap<PendingRequest>();
  readonly #transfers = new TransferTracker();
  /** Inputs that arrived during a step. Allocated on demand, since that is rare. */
  #queuedInputs: Input[] | undefined;
  #isStepping = false;
  #hasTimer = false;
  /** The batches of the current `replicated` input. Cleared on append so they can be collected. */
  #replicated: readonly Buffer[] | undefined;
  /** The leader to which this replica last opened a stream. */
  #streamLeader: NodeId | undefined;

  /**
   * Opens a replica over `log`. It has no role until it is given metadata. `onUnhealthy` is called,
   * possibly repeatedly, when the log has failed or is outdated, or a read has hit corruption.
   */
  constructor(
    host: ReplicaHost,
    log: PartitionLog,
    committed: PartitionState,
    inherited: InheritedState,
    onUnhealthy: (replica: PartitionDriver) => void,
  ) {
    const { nodeId, brokerEpoch, node } = host;
    this.topicId = log.key.topicId;
    this.partition = committed.partition;
    this.log = log;
    this.state = createPartition({
      self: nodeId,
      brokerEpoch,
      logStartOffset: log.logStartOffset,
      logEndOffset: log.logEndOffset,
      storedEnd: log.storedEnd,
      epochs: log.epochs,
      highWatermark: log.highWatermark,
      verifiedEpoch: log.metadata.verifiedEpoch ?? leaderEpoch(0),
      isSuspect: committed.suspects.includes(nodeId) || log.integrity.isDamaged,
      forfeitedEpoch: inherited.forfeitedEpoch,
      isLeaseHeld: host.isLeaseHeld(),
      streams: inherited.streams,
    });
    this.reader = new ReplicaReader(this.state, log, node);
    this.status = new ReplicaStatus(this.state, node.clock);
    this.subscribers = new LogSubscribers(this.state);
    this.retention = new ReplicaRetention(this, node.clock, () => node.queueHold?.(this));
    this.changes = new DurableChanges(log);
    this.corruptFiles = new CorruptFiles(() => onUnhealthy(this));
    this.intactEnd = log.integrity.intactEnd;
    this.#node = node;
    this.#onUnhealthy = onUnhealthy;
    log.listener = {
      onStored: (storedEnd) => this.#onStored(storedEnd),
      onFailure: (failure) => this.#onLogFailed(failure),
      onProducersReplayed: () => this.reader.notify(),
      onReadFailed: (error) => this.corruptFiles.record(error),
    };
  }

  get logEndOffset(): Offset {
    return this.state.log.logEndOffset;
  }

  get highWatermark(): Offset {
    return this.state.highWatermark;
  }

  get leaderEpoch(): LeaderEpoch | undefined {
    return this.state.metadata?.leaderEpoch;
  }

  get leadership(): Leadership | undefined {
    const { role } = this.state;
    return role.kind === 'leader' ? role : undefined;
  }

  get isLeader(): boolean {
    return this.state.role.kind === 'leader';
  }

  get isStopped(): boolean {
    return this.state.role.kind === 'stopped';
  }

  hasValidLease(): boolean {
    this.#node.checkLease();
    return isCoveredByLease(this.state);
  }

  produce(write: BatchWrite, done: (result: ProduceResult) => void): void {
    const { batch, verdict } = write;
    const content = isMarkerBatch(batch) ? 'markers' : 'records';
    // A duplicate needs no space, and deduplication comes before every other check (rule idempotent-producers).
    const rejection =
      verdict?.kind === 'fresh' ? this.log.capacity.checkAppend(batch.length, content) : undefined;
    if (verdict === undefined || (rejection !== undefined && rejection !== 'DISK_FULL'))
      return done({ kind: 'failed', code: rejection ?? 'OVERLOADED', outcome: 'not-written' });
    this.step({
      kind: 'produce',
      token: this.#requests.add({ batch: verdict.kind === 'duplicate' ? undefined : batch, done }),
      count: write.header.lastOffsetDelta + 1,
      acks: write.acks,
      deadlineMs: write.deadlineMs,
      nowMs: this.#node.clock.now(),
      verdict,
      expectedOffset: write.expectedOffset,
      isDiskFull: rejection === 'DISK_FULL',
    });
  }

  appendMarker(marker: TransactionMarker, deadlineMs: number): Promise<ProduceResult> {
    return new Promise((resolve) => {
      const batch = encodeMarker(marker, Math.floor(this.#node.clock.wall()));
      const producers = this.log.producers.current;
      // A marker of an outdated epoch must not end a transaction of a later one. Its own transaction has
      // already ended, so it counts as a duplicate that waits for the log to be committed.
      const isOutdated = marker.producerEpoch < (producers?.epochOf(marker.producerId) ?? 0);
      const verdict = producers && (isOutdated ? duplicateBelow(this.log.logEndOffset) : fresh);
      this.produce({ batch, header: oneRecord, verdict, acks: 'all', deadlineMs }, resolve);
    });
  }

  /** Implemented as a duplicate of the last record, which waits for its acks but appends nothing. */
  awaitAcks(
    endOffset: Offset,
    { acks, deadlineMs }: AckWait,
    done: (result: ProduceResult) => void,
  ): void {
    const verdict = duplicateBelow(endOffset);
    this.produce({ batch: noBatch, header: oneRecord, verdict, acks, deadlineMs }, done);
  }

  appendReplicated(batches: ReplicatedBatches): boolean {
    const { stream, leaderEpoch, baseOffset, highWatermark } = batches;
    const { role, isSuspect, metadata } = this.state;
    const { integrity, transactions } = this.log;
    const run = validateBatches(batches, isSuspect && metadata?.settings.isCompacted === true);
    if (run === undefined) return false;
    const isCurrent =
      role.kind === 'follower' && role.phase === 'started' && role.stream === stream;
    if (isCurrent && !integrity.mayContinue(role.epoch, run.hidesTombstone)) {
      this.#onUnhealthy(this);
      return true;
    }
    this.#replicated = run.batches;
    this.step({
      kind: 'replicated',
      stream,
      leaderEpoch,
      baseOffset,
      endOffset: run.endOffset,
      epochs: run.epochs,
      highWatermark,
      // While the transactions are unknown, the log rejects the append anyway.
      missesMarker:
        run.hadMarkers &&
        missesMarker([...(transactions.open?.values() ?? [])], batchHeaders(batches.bytes)),
    });
    return true;
  }

  /** Applies the metadata that the core does not see: reassignments and leadership transfers. */
  applyAssignment(assignment: Assignment): void {
    this.status.onAssignment(assignment, this.log.logEndOffset);
    this.#transfers.update(this, assignment, this.#node);
  }

  /** Returns whether the timer is still needed. */
  onTimer(nowMs: number, ableToServeMs: number): boolean {
    this.step({ kind: 'timer', nowMs, ableToServeMs });
    this.#hasTimer = needsTimer(this.state);
    return this.#hasTimer;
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
        if (role !== this.state.role) this.status.onRoleChanged();
        const isSame = role === this.state.role && wasCovered === isCoveredByLease(this.state);
        if (!isSame || next.kind === 'open-responded') this.reader.notify();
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
        return this.#reply(effect.token, effect.result);
      case 'watermark':
        return this.#onHighWatermark(effect.offset);
      case 'truncate':
        return this.#awaitTruncation(
          this.changes.truncate(effect.to, effect.keepCopy),
          effect.truncations,
        );
      case 'reset':
        return this.#awaitTruncation(this.changes.reset(effect.to), effect.truncations);
      case 'begin-epoch':
        return this.#after(this.log.metadata.beginEpoch(effect.epoch, this.log.logEndOffset));
      case 'persist-verified-epoch':
        return this.#after(this.changes.persistVerifiedEpoch(effect.epoch), () =>
          this.step({ kind: 'verified-epoch-persisted', epoch: effect.epoch }),
        );
      case 'forget-verified-epoch':
        return this.#after(this.changes.persistVerifiedEpoch(undefined));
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
        this.subscribers.notify(); // Sends a high watermark that was waiting for more batches.
        return controller.transferReady(this, effect.successor, effect.leaderEpoch);
      case 'event':
        return this.#node.record(this, effect.event);
    }
  }

  #reply(token: number, result: ProduceResult): void {
    const request = this.#requests.take(token);
    invariant(request !== undefined, 'a produce request is completed only once');
    request.done(result);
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
    this.#appendToLog([batch]);
    this.subscribers.notify();
  }

  #appendReplicated(): void {
    const batches = this.#replicated ?? [];
    this.#replicated = undefined;
    this.#appendToLog(batches);
  }

  #appendToLog(batches: readonly Buffer[]): void {
    const result = this.log.append(batches);
    if (result.kind === 'accepted') return;
    const message = 'the log rejected a batch that replication had already accepted';
    const cause = new HighwaterError(result.code, message);
    const code = result.code === 'DISK_FULL' ? 'DISK_FULL' : 'STORAGE_ERROR';
    this.#onLogFailed({ code, logEndOffset: this.log.logEndOffset, cause });
  }

  /** Flush progress from before a truncation is invalid after it, so none is reported during one. */
  #onStored(storedEnd: Offset): void {
    const { truncations } = this.state.log;
    if (!this.changes.isTruncating) this.step({ kind: 'stored', storedEnd, truncations });
  }

  #onLogFailed(failure: LogFailure): void {
    if (failure.code === 'CORRUPT_LOG') this.corruptFiles.record(failure.cause);
    this.#node.logFailed(this, failure);
    this.step({ kind: 'log-failed', isDiskFull: failure.code === 'DISK_FULL' });
  }

  #onHighWatermark(highWatermark: Offset): void {
    const { log } = this;
    // During a reset it would mark all the old records as committed. It lies beyond the log end after
    // a rejected append.
    if (!log.truncation.isResetting && highWatermark <= log.logEndOffset)
      log.setHighWatermark(highWatermark);
    this.subscribers.notify();
    this.reader.notify();
  }

  #openStream(effect: Extract<Effect, { kind: 'open-stream' }>): void {
    if (this.#streamLeader !== undefined && this.#streamLeader !== effect.leader)
      this.#node.streams.forget(this, this.#streamLeader);
    this.#streamLeader = effect.leader;
    this.#node.streams.open(this, effect);
  }

  #awaitTruncation(done: Promise<void>, truncations: number): void {
    this.#after(done, () => {
      this.retention.onLogStartMoved(); // A concurrent record deletion may have moved it.
      this.step({ kind: 'truncated', truncations });
    });
  }

  #after(done: Promise<void>, next?: () => void): void {
    done.then(next, (error: unknown) => this.#node.fail(error));
  }
}

/** The verdict that appends nothing, and waits for the records below `endOffset`. */
function duplicateBelow(endOffset: Offset): SequenceVerdict {
  return { kind: 'duplicate', baseOffset: offset(Math.max(0, endOffset - 1)), endOffset };
}
