/**
 * Runs one replica: one queue of inputs, stepped one after the other, effects begun in order before
 * the next step. All decisions are the core's; this file only carries them out. Nothing is per record.
 */

import type { NodeId, PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import { type LeaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import type { BatchHeader } from '../../proto/records/batch-header.ts';
import { stampBatch } from '../../proto/records/batch-header.ts';
import { epochAt } from '../storage/core/epoch-history.ts';
import type { LogFailure } from '../storage/log/partition-log.ts';
import { additionsAt, type MovedPartition } from './added-replicas.ts';
import { AskedMove, type PlacedPartition } from './asked-move.ts';
import { checkReplicated } from './batch-intake.ts';
import type { AppendProduced, Effect, ProduceResult } from './core/effects.ts';
import type { Input } from './core/inputs.ts';
import { needsTicks } from './core/leader.ts';
import { isCoveredByLease } from './core/lease-cover.ts';
import { step } from './core/partition.ts';
import { isBelowMinimum } from './core/produce.ts';
import {
  decideRead,
  isSettled,
  latestOffset,
  type ReadRequest,
  type ReadVerdict,
} from './core/reading.ts';
import { isDegraded } from './core/semi-sync.ts';
import type { PartitionState } from './core/state.ts';
import { DeletionPause } from './deletion-pause.ts';
import {
  type FollowerLag,
  followerLags,
  type ReplicaProgress,
  replicaProgress,
} from './lag-measurement.ts';
import type { Leadership, Partition, ProduceOptions } from './partition.ts';
import { PendingRequests, waitFor } from './pending-requests.ts';
import type { Replica, ReplicatedBatches } from './replica.ts';
import type { ReplicaLog, ReplicaLogListener } from './replica-log.ts';
import type { ReplicaNode } from './replica-node.ts';

export class PartitionDriver implements Partition, Replica, ReplicaLogListener {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  readonly log: ReplicaLog;
  readonly state: PartitionState;
  /** Set by the node while it gives this replica ticks. */
  isTicked = false;
  /** Set by the node when this replica begins to lead. */
  ledSinceMs = 0;
  additions: Replica['additions'];
  feedSlots: Replica['feedSlots'] = [];
  readonly #node: ReplicaNode;
  /** Inputs that came during a step; mostly none does. */
  #inputs: Input[] | undefined;
  readonly #requests = new PendingRequests();
  #readers: Set<() => void> | undefined;
  #isStepping = false;
  /** From the leader, until they are appended. Kept longer, they would outlive every collection. */
  #replicated: readonly Buffer[] | undefined;
  /** Whom this replica had a stream to. */
  #followed: NodeId | undefined;
  readonly #move = new AskedMove();
  readonly #pause = new DeletionPause();

  constructor(
    identity: { readonly topicId: TopicId; readonly partition: PartitionNumber },
    log: ReplicaLog,
    state: PartitionState,
    node: ReplicaNode,
  ) {
    this.topicId = identity.topicId;
    this.partition = identity.partition;
    this.log = log;
    this.state = state;
    this.#node = node;
    log.listen(this);
  }

  stored(end: Offset, cuts: number): void {
    this.step({ kind: 'stored', end, cuts });
  }

  failed(failure: LogFailure): void {
    this.#node.logFailed(this, failure);
    this.step({ kind: 'log-failed', isDiskFull: failure.code === 'DISK_FULL' });
  }

  troubled(): void {
    this.#node.troubled.add(this);
  }

  get nodeId(): NodeId {
    return this.state.self;
  }

  get logStartOffset(): Offset {
    return this.state.log.start;
  }

  get logEndOffset(): Offset {
    return this.state.log.end;
  }

  get storedOffset(): Offset {
    return this.state.log.stored;
  }

  get highWatermark(): Offset {
    return this.state.watermark;
  }

  get isHighWatermarkCurrent(): boolean {
    return isSettled(this.state);
  }

  get latestOffset(): Offset | undefined {
    return latestOffset(this.state);
  }

  get truncationCount(): number {
    return this.state.log.cuts;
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
    return role.kind === 'leader' && isBelowMinimum(this.state, role);
  }

  get isSemiSyncDegraded(): boolean {
    return isDegraded(this.state);
  }

  get inFlightBytes(): number {
    return this.feedSlots.reduce((sum, slot) => sum + slot.bytesUnderWay, 0);
  }

  get nowMs(): number {
    return this.#node.clock.now();
  }

  decideRead(request: ReadRequest): ReadVerdict {
    this.#node.checkLease();
    return decideRead(this.state, request);
  }

  epochAt(at: Offset): LeaderEpoch | undefined {
    return epochAt(this.state.log.history, at);
  }

  hasValidLease(): boolean {
    this.#node.checkLease();
    return isCoveredByLease(this.state);
  }

  storedBy(endOffset: Offset): NodeId[] {
    const { self, log, role } = this.state;
    const nodes = log.stored >= endOffset ? [self] : [];
    if (role.kind !== 'leader') return nodes;
    for (const [node, { storedEnd }] of role.followers)
      if (storedEnd !== undefined && storedEnd >= endOffset) nodes.push(node);
    return nodes;
  }

  electableLogStarts(): Map<NodeId, number> {
    const { role, self, metadata } = this.state;
    if (role.kind !== 'leader') return new Map();
    const { committed, pending, followers } = role;
    // Below min ISR, removed members stay eligible (rule B3.7), so any replica may be.
    const isUnderMinIsr = committed.isr.length < (metadata?.settings.minInsyncReplicas ?? 1);
    const assigned = metadata?.replicas.map(({ nodeId }) => nodeId) ?? [];
    const eligible = isUnderMinIsr ? assigned : (pending?.maximalIsr ?? committed.isr);
    // A semi-sync member outside the ISR can still win because of its records (rule 6.5).
    const others = [...eligible, ...committed.semiSyncMembers].filter((node) => node !== self);
    return new Map(others.map((node) => [node, followers.get(node)?.logStart ?? 0]));
  }

  progress(): ReplicaProgress[] {
    return replicaProgress(this.state, this.nowMs, this.ledSinceMs);
  }

  followerLags(): FollowerLag[] {
    return followerLags(this.state, this.nowMs, this.ledSinceMs, this.additions);
  }

  /** Appends a checked batch, or lets go of a duplicate; `done` is called once, perhaps before this returns. */
  produce(
    batch: Buffer,
    header: BatchHeader,
    options: ProduceOptions,
    done: (result: ProduceResult) => void,
  ): void {
    const verdict = this.log.checkSequence(header);
    // A duplicate needs no room, and deduplication comes before every other refusal (rule 6.9).
    const refusal = verdict?.kind === 'fresh' ? this.log.checkAppend(batch.length) : undefined;
    if (verdict === undefined || (refusal !== undefined && refusal !== 'DISK_FULL'))
      return done({ kind: 'failed', code: refusal ?? 'OVERLOADED', outcome: 'not-written' });
    this.step({
      kind: 'produce',
      token: this.#requests.add(verdict.kind === 'duplicate' ? undefined : batch, done),
      count: header.lastOffsetDelta + 1,
      acks: options.acks,
      deadlineMs: options.deadlineMs,
      nowMs: this.nowMs,
      verdict,
      expectedOffset: options.expectedOffset,
      isDiskFull: refusal === 'DISK_FULL',
    });
  }

  /** Waits as a write of what ends there would, and as a duplicate of it does: nothing is appended. */
  awaitAcks(
    endOffset: Offset,
    options: Pick<ProduceOptions, 'acks' | 'deadlineMs'>,
    done: (result: ProduceResult) => void,
  ): void {
    const token = this.#requests.add(undefined, done);
    this.step(waitFor(endOffset, { token, ...options, nowMs: this.nowMs }));
  }

  /** Calls back once, when watermark, role or lease change, or a leader says where its epoch began. Returns how to stop that. */
  onceChanged(callback: () => void): () => void {
    (this.#readers ??= new Set()).add(callback);
    return () => this.#readers?.delete(callback);
  }

  /** The metadata adds replicas, asks this leader to move the lead to a successor, or no longer does. */
  followMoves(placed: PlacedPartition & MovedPartition): void {
    this.additions = additionsAt(this, placed);
    this.#move.follow(this, placed, this.#node);
  }

  /** Deletes records for good; followers are told with the next watermark. */
  async deleteRecords(to: Offset): Promise<Offset> {
    const pause = this.#pause.before(this.state, this.#node.clock);
    if (pause !== undefined) await pause;
    const start = await this.log.deleteRecords(to);
    this.#startMoved();
    return start;
  }

  /** What the topic no longer keeps goes, on every replica and never above the watermark. */
  async retain(): Promise<void> {
    if ((await this.log.retain()) > this.state.log.start) this.#startMoved();
  }

  #startMoved(): void {
    this.step({ kind: 'log-start', offset: this.log.startOffset });
    this.#touchFollowers();
  }

  takeReplicated(batches: ReplicatedBatches): boolean {
    const { stream, leaderEpoch, baseOffset, watermark } = batches;
    const run = checkReplicated(batches);
    if (run === undefined) return false;
    this.#replicated = run.batches;
    const { endOffset, epochs } = run;
    const kind = 'replicated';
    this.step({ kind, stream, leaderEpoch, baseOffset, endOffset, epochs, watermark });
    return true;
  }

  step(input: Input): void {
    this.#node.checkLease();
    if (this.#isStepping) return void (this.#inputs ??= []).push(input);
    this.#isStepping = true;
    try {
      for (let next: Input | undefined = input; next !== undefined; next = this.#inputs?.shift()) {
        const { role } = this.state;
        const wasCovered = isCoveredByLease(this.state);
        const effects: Effect[] = [];
        step(this.state, next, effects);
        for (const effect of effects) this.#run(effect);
        const isSame = role === this.state.role && wasCovered === isCoveredByLease(this.state);
        if (!isSame || next.kind === 'stream-answered') this.#wakeReaders();
      }
    } catch (error) {
      this.#node.fail(error);
    } finally {
      this.#isStepping = false;
    }
    this.#afterStep();
  }

  /** What the state asks for that no effect says: a stream while there is none, ticks, and help for its log. */
  #afterStep(): void {
    const { role } = this.state;
    if (role.kind === 'follower' && role.phase === 'closed')
      this.#node.streams.want(this, role.leader);
    if (role.kind === 'stopped' && role.why === 'log-failed') this.troubled();
    if (!this.isTicked && needsTicks(this.state)) this.#node.wantTicks(this);
  }

  #run(effect: Effect): void {
    const { streams, controller } = this.#node;
    switch (effect.kind) {
      case 'append':
        return this.#append(effect);
      case 'append-replicated':
        return this.#appendReplicated();
      case 'reply':
        return this.#requests.answer(effect.token, effect.result);
      case 'watermark':
        return this.#watermarkMoved(effect.offset);
      case 'truncate':
        return this.#cut(this.log.truncate(effect.to, effect.isKeptAside), effect.cuts);
      case 'reset':
        return this.#cut(this.log.reset(effect.to), effect.cuts);
      case 'persist-verified-epoch':
        return this.#after(this.log.persistVerifiedEpoch(effect.epoch), () =>
          this.step({ kind: 'verified-epoch-persisted', epoch: effect.epoch }),
        );
      case 'forget-verified-epoch':
        return this.#after(this.log.persistVerifiedEpoch(undefined), () => undefined);
      case 'answer-open':
        return streams.answerOpen(this, effect);
      case 'close-follower':
        return streams.stopFollower(this, effect.follower, effect.stream);
      case 'open-stream':
        return this.#openStream(effect);
      case 'close-stream':
        if (this.#followed !== undefined) streams.forget(this, this.#followed);
        return;
      case 'report':
        return streams.report(this, effect);
      case 'propose':
        return controller.propose(this, effect.proposal);
      case 'answer-promise':
        return controller.answerPromise(this, effect);
      case 'resign':
        return controller.resign(this, effect.leaderEpoch);
      case 'hand-over-ready':
        return controller.handOverReady(this, effect.successor, effect.leaderEpoch);
      case 'event':
        // Records under the epoch are flushed after it, and nothing is acknowledged before them.
        if (effect.event.event === 'became-leader')
          this.#after(this.log.beginEpoch(effect.event.leaderEpoch), () => undefined);
        return this.#node.record(this, effect.event);
      case 'halt':
        return;
    }
  }

  #append(effect: AppendProduced): void {
    const batch = this.#requests.takeBatch(effect.token);
    stampBatch(batch, 0, effect); // Here alone, whatever the producer wrote there (rule B2.10).
    this.log.append([batch]);
    this.#touchFollowers();
  }

  #appendReplicated(): void {
    const batches = this.#replicated ?? [];
    this.#replicated = undefined;
    this.log.append(batches);
  }

  #watermarkMoved(offset: Offset): void {
    this.log.checkpointWatermark(offset);
    this.#touchFollowers();
    this.#wakeReaders();
  }

  #touchFollowers(): void {
    if (this.state.role.kind === 'leader') for (const slot of this.feedSlots) slot.touched();
  }

  #wakeReaders(): void {
    const readers = this.#readers;
    if (readers === undefined) return;
    this.#readers = undefined;
    for (const wake of readers) wake();
  }

  #openStream(effect: Extract<Effect, { kind: 'open-stream' }>): void {
    if (this.#followed !== undefined && this.#followed !== effect.leader)
      this.#node.streams.forget(this, this.#followed);
    this.#followed = effect.leader;
    this.#node.streams.open(this, effect);
  }

  #cut(done: Promise<void>, cuts: number): void {
    this.#after(done, () => {
      this.#startMoved(); // Where a deletion was ahead of the cut.
      this.step({ kind: 'truncated', cuts });
    });
  }

  #after(done: Promise<void>, next: () => void): void {
    done.then(next, (error: unknown) => this.#node.fail(error));
  }
}
