/**
 * Drives the Raft core with real I/O. The driver takes a batch of queued inputs, steps the core,
 * and then persists, sends and applies the effects, in that order. A batch shares one flush.
 *
 * Invariants:
 * 1. A message that vouches for the local disk is sent only after the flush (rule flush-entries-before-ack).
 * 2. The state machine sees only committed entries, in order and exactly once (rule invisible-until-committed).
 * 3. A failed effect stops the driver permanently. A flush is never retried (rule failed-flush-is-fatal).
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import { type LogIndex, logIndex } from '../../proto/model/offset.ts';
import { copyUnpooled } from '../../proto/model/primitives/buffer-retention.ts';
import { beginActivity } from '../../proto/runtime/activity.ts';
import { type Clock, DeadlineTimer, type Timer } from '../../proto/runtime/clock.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { Random } from '../../proto/runtime/random.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { runSteps } from '../../proto/runtime/sliced-work.ts';
import type { ApplyEffect, Effect, PersistEffect, SendEffect } from './core/effects.ts';
import { type DiskSlack, type Input, type InputBody, type VoterChange } from './core/inputs.ts';
import { createMember, nextTimerAt, step } from './core/raft.ts';
import type { RaftState, RaftTiming } from './core/state.ts';
import type { Voter, VoterId } from './core/voter.ts';
import { QuorumEventLog } from './event-log.ts';
import { type QuorumStateMachine, StateMachineDriver } from './state-machine.ts';
import {
  buildStatus,
  hasStatusChanged,
  isActive,
  peersToConnect,
  type QuorumStatus,
} from './status.ts';
import type { QuorumStore } from './store.ts';
import type { QuorumTransport } from './transport.ts';

export interface QuorumOptions {
  readonly self: VoterId;
  readonly store: QuorumStore;
  readonly transport: QuorumTransport;
  readonly stateMachine: QuorumStateMachine;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Returns the free space on the store's disk. If omitted, snapshots are assumed to fit. */
  readonly freeBytes?: () => Promise<number>;
  readonly timing: RaftTiming;
  readonly slack?: () => DiskSlack | undefined;
  /** Returns the measured round trip to the farthest voter. */
  readonly roundTripMs?: () => number;
  /** Take a snapshot after this many bytes of applied entries. */
  readonly snapshotEveryBytes: number;
  /** Called when the leader's log contradicts a committed entry. */
  readonly onConflict?: (leader: VoterId) => void;
  /** Called at most once, when the driver has failed. The process must then exit. */
  readonly onFatal: (error: HighwaterError) => void;
}

const maxInputsPerStep = 1_024;

interface QueuedInput {
  readonly input: Input;
  /** Returns flow-control credit to the sender. */
  readonly done: (() => void) | undefined;
}

/** A running member of the Raft quorum. */
export class Quorum {
  readonly #options: QuorumOptions;
  readonly #events: QuorumEventLog;
  readonly #requests = new PendingRequests();
  readonly #stateMachine: StateMachineDriver;
  readonly #spaceGuard: SnapshotSpaceGuard;
  readonly #watchers = new Set<(status: QuorumStatus) => void>();
  #state: RaftState;
  #queue: QueuedInput[] = [];
  /** The queued ReadIndex request, shared by all callers until a step picks it up. */
  #queuedRead: Promise<LogIndex> | undefined;
  #isRunning = false;
  #isStopped = false;
  readonly #timer: DeadlineTimer;
  #storedCommitIndex: LogIndex;
  /** Stores the commit index if no other write has done so within a heartbeat. */
  #commitTimer: Timer | undefined;
  #isHalted = false;

  constructor(options: QuorumOptions) {
    this.#options = options;
    this.#events = new QuorumEventLog(options.logger);
    const { self, timing, clock, store } = options;
    this.#state = createMember({
      self,
      timing,
      ...store.loaded,
      now: clock.now(),
      random: this.#randomFraction(),
    });
    this.#stateMachine = new StateMachineDriver(options.stateMachine, options.snapshotEveryBytes);
    this.#storedCommitIndex = this.#state.commitIndex;
    this.#spaceGuard = new SnapshotSpaceGuard(options);
    this.#timer = new DeadlineTimer(clock, () => this.#onTimer());
  }

  /** Restores the state machine up to the stored commit index, and connects to the other voters. */
  start(): void {
    const { transport, store } = this.#options;
    if (store.loaded.snapshot !== undefined) this.#stateMachine.restore(store.loaded.snapshot);
    const { log, commitIndex } = this.#state;
    this.#stateMachine.apply(
      log.between(logIndex(this.#stateMachine.appliedIndex + 1), commitIndex),
    );
    transport.start({
      onMessage: (message, done) => this.#enqueueIfSpace({ kind: 'message', message }, done),
      onPeerLost: (peer) => this.#enqueue({ kind: 'peer-lost', peer }),
      onPeerGone: ({ id }) => this.#enqueue({ kind: 'peer-gone', peer: id }),
    });
    transport.setPeers(peersToConnect(this.#state, this.#state));
    this.#armTimer();
  }

  /** The same as `status.isActive`, without building a status object. */
  get isActive(): boolean {
    return isActive(this.#state, this.#stateMachine.appliedIndex);
  }

  get status(): QuorumStatus {
    return buildStatus(this.#state, this.#options.clock.now(), this.#stateMachine.appliedIndex);
  }

  /** The core's immutable state. Each step replaces it. */
  get state(): RaftState {
    return this.#state;
  }

  /**
   * Calls `watcher` after each step that changes the role, term, leader, voters or commit index.
   * Returns a function that unsubscribes.
   */
  watch(watcher: (status: QuorumStatus) => void): () => void {
    this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }

  /**
   * Resolves to the entry's index once it is committed and applied locally. Rejects with
   * NOT_CONTROLLER if it was not appended, or with OUTCOME_UNKNOWN if leadership was lost before it
   * committed.
   */
  propose(command: Uint8Array): Promise<LogIndex> {
    // Tens of thousands of entries stay in memory, and each could retain a slab of Node's pool.
    const data = copyUnpooled(command);
    return this.#request(data.length, (id) => ({ kind: 'propose', id, data }));
  }

  /** Resolves once everything committed before the call is applied here (rule reads-need-a-majority). */
  readIndex(): Promise<LogIndex> {
    if (this.#queuedRead !== undefined) return this.#queuedRead;
    // Queued reads can share a request, because its heartbeat round starts after all of them.
    const read = this.#request(0, (id) => ({ kind: 'read', id }));
    this.#queuedRead = read;
    // A read rejected with OVERLOADED never reaches a step, so it has to be cleared here.
    read.catch(() => {
      if (this.#queuedRead === read) this.#queuedRead = undefined;
    });
    return read;
  }

  /** Transfers leadership to another voter. Resolves when this member has stepped down. */
  async transferTo(to: NodeId): Promise<void> {
    await this.#request(0, (id) => ({ kind: 'transfer', id, to }));
  }

  /** Resolves once the voter has caught up and the new configuration is committed. */
  async addVoter(voter: Voter): Promise<void> {
    await this.#changeVoters({ kind: 'add', voter });
  }

  async removeVoter(id: VoterId): Promise<void> {
    await this.#changeVoters({ kind: 'remove', id });
  }

  /** Stops this member from campaigning and leading, and stores why. Pass undefined to resume. */
  halt(reason: Uint8Array | undefined): void {
    this.#isHalted = reason !== undefined;
    this.#enqueue({ kind: 'halt', reason });
  }

  /** Handles another node's knowledge that this member had flushed the committed entries up to `index`. */
  expectStored(index: LogIndex): void {
    if (index > this.#state.log.lastIndex) this.#enqueue({ kind: 'was-stored', index });
  }

  /** Stops without notifying peers, like a crash. Pending requests fail with OUTCOME_UNKNOWN. */
  stop(): void {
    this.#shutDown(new HighwaterError('SHUTTING_DOWN', 'the controller is stopping'));
  }

  async #changeVoters(change: VoterChange): Promise<void> {
    await this.#request(0, (id) => ({ kind: 'change-voters', id, change }));
  }

  #request(bytes: number, input: (id: number) => InputBody): Promise<LogIndex> {
    if (this.#isStopped)
      return Promise.reject(new HighwaterError('SHUTTING_DOWN', 'the controller has stopped'));
    const request = this.#requests.add(bytes);
    if (request.id !== undefined) this.#enqueue(input(request.id));
    return request.settled;
  }

  #enqueueIfSpace(body: InputBody, done?: () => void): void {
    this.#spaceGuard.admit(body, (isAdmitted) =>
      isAdmitted ? this.#enqueue(body, done) : done?.(),
    );
  }

  #enqueue(body: InputBody, done?: () => void): void {
    if (this.#isStopped) return;
    const input = {
      now: this.#options.clock.now(),
      random: this.#randomFraction(),
      slack: this.#options.slack?.(),
      roundTripMs: this.#options.roundTripMs?.(),
      ...body,
    };
    this.#queue.push({ input, done });
    if (this.#isRunning) return;
    this.#isRunning = true;
    schedulerOf(this.#options.clock).control.soon(() => void this.#run());
  }

  async #run(): Promise<void> {
    try {
      while (this.#queue.length > 0 && !this.#isStopped) await this.#runStep();
    } catch (caught) {
      this.#fail(HighwaterError.from(caught));
    }
    this.#isRunning = false;
    this.#armTimer();
  }

  async #runStep(): Promise<void> {
    // Limit the batch, so that a flood of inputs cannot starve timers and peers.
    const taken = this.#queue.splice(0, maxInputsPerStep);
    if (taken.some(({ input }) => input.kind === 'read')) this.#queuedRead = undefined;
    const before = this.#state;
    const [state, effects] = step(
      before,
      taken.map(({ input }) => input),
    );
    this.#state = state;
    const { persists, early, late, applies } = orderEffects(effects);
    if (state.configurations !== before.configurations || state.role !== before.role) {
      this.#options.transport.setPeers(peersToConnect(state, before));
    }
    this.#send(early);
    if (persists.length > 0) {
      await this.#persist(persists);
      if (this.#isStopped) return;
      const { last } = state.log;
      if (last.index > state.flushedIndex) this.#enqueue({ kind: 'flushed', last });
    }
    this.#send(late);
    beginActivity('metadata-commit');
    const lane = schedulerOf(this.#options.clock).control;
    for (const effect of applies.flatMap(oneEntryEach)) {
      // A member that has become active must tell its watchers before it serves a request.
      if (effect.kind === 'committed' && !this.isActive && lane.mustYield()) await lane.yield();
      if (this.#isStopped) return;
      this.#apply(effect);
    }
    for (const { done } of taken) done?.();
    this.#requests.onApplied(this.#stateMachine.appliedIndex);
    this.#maybeSnapshot();
    this.#storeCommitIndexSoon();
    this.#notifyWatchers(before);
  }

  #persist(effects: readonly PersistEffect[]): Promise<void> {
    this.#storedCommitIndex = this.#state.commitIndex;
    return this.#options.store.persist(effects, this.#storedCommitIndex);
  }

  /** Nothing waits for this write, because a change would then take two flushes instead of one. */
  #storeCommitIndexSoon(): void {
    const { clock, timing } = this.#options;
    if (this.#state.commitIndex === this.#storedCommitIndex) return;
    this.#commitTimer ??= clock.after(timing.heartbeatMs, () => {
      this.#commitTimer = undefined;
      if (this.#isStopped || this.#state.commitIndex === this.#storedCommitIndex) return;
      this.#persist([]).catch((caught: unknown) => this.#fail(HighwaterError.from(caught)));
    });
  }

  #send(effects: readonly SendEffect[]): void {
    for (const { message } of effects) this.#options.transport.send(message);
  }

  #apply(effect: ApplyEffect): void {
    switch (effect.kind) {
      case 'restore':
        this.#stateMachine.restore(effect.snapshot);
        return;
      case 'committed':
        this.#stateMachine.apply(effect.entries);
        this.#requests.onApplied(this.#stateMachine.appliedIndex);
        return;
      case 'proposed':
        this.#requests.awaitIndex(effect.id, effect.index);
        return;
      case 'read-ready':
        for (const id of effect.ids) this.#requests.awaitIndex(id, effect.index);
        this.#requests.onApplied(this.#stateMachine.appliedIndex);
        return;
      case 'done':
        this.#requests.resolve(effect.id, this.#stateMachine.appliedIndex);
        return;
      case 'rejected':
        this.#requests.reject(effect.id, new HighwaterError(effect.code, effect.reason));
        return;
      case 'event':
        this.#events.log(effect.event);
        if (effect.event.event === 'quorum-log-conflict')
          this.#options.onConflict?.(effect.event.leader);
        // The next leader may either commit or truncate the pending proposals.
        if (effect.event.event === 'quorum-stepped-down') this.#requests.onLeadershipLost();
        return;
    }
  }

  #maybeSnapshot(): void {
    // The state machine of a halted member may have refused entries.
    const steps = this.#isHalted ? undefined : this.#stateMachine.maybeSnapshot();
    if (steps === undefined) return;
    runSteps(schedulerOf(this.#options.clock).background, steps).then(
      (taken) => {
        if (!this.#isStopped) this.#enqueueIfSpace({ kind: 'snapshot-taken', ...taken });
      },
      (caught: unknown) => this.#fail(HighwaterError.from(caught)),
    );
  }

  #notifyWatchers(before: RaftState): void {
    if (!hasStatusChanged(this.#state, before) || this.#watchers.size === 0) return;
    const { status } = this;
    for (const watcher of this.#watchers) watcher(status);
  }

  #armTimer(): void {
    if (!this.#isStopped) this.#timer.arm(nextTimerAt(this.#state));
  }

  #onTimer(): void {
    if (nextTimerAt(this.#state) <= this.#options.clock.now()) this.#enqueue({ kind: 'timer' });
    else this.#armTimer();
  }

  #fail(error: HighwaterError): void {
    if (this.#isStopped) return;
    this.#options.logger.error(
      'quorum-failed',
      'The controller hit an unrecoverable error and is stopping.',
      { error },
    );
    this.#shutDown(error);
    this.#options.onFatal(error);
  }

  #shutDown(error: HighwaterError): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#queue = [];
    this.#timer.cancel();
    this.#commitTimer?.cancel();
    this.#options.transport.close();
    this.#requests.failAll(error);
  }

  #randomFraction(): number {
    return this.#options.random.below(2 ** 32) / 2 ** 32;
  }
}

/** Splits a commit, which after a restart covers the whole log since the last snapshot. */
function oneEntryEach(effect: ApplyEffect): ApplyEffect[] {
  return effect.kind === 'committed'
    ? effect.entries.map((entry) => ({ ...effect, entries: [entry] }))
    : [effect];
}

/** A step's effects, grouped in the order in which they run. */
interface OrderedEffects {
  readonly early: readonly SendEffect[];
  readonly persists: readonly PersistEffect[];
  readonly late: readonly SendEffect[];
  readonly applies: readonly ApplyEffect[];
}

function orderEffects(effects: readonly Effect[]): OrderedEffects {
  const persists: PersistEffect[] = [];
  const early: SendEffect[] = [];
  const late: SendEffect[] = [];
  const applies: ApplyEffect[] = [];
  for (const effect of effects) {
    switch (effect.kind) {
      case 'persist-hard-state':
      case 'append':
      case 'truncate':
      case 'save-snapshot':
      case 'install-snapshot':
        persists.push(effect);
        break;
      case 'send':
        (effect.isBeforeFlush ? early : late).push(effect);
        break;
      case 'restore':
      case 'committed':
      case 'proposed':
      case 'read-ready':
      case 'done':
      case 'rejected':
      case 'event':
        applies.push(effect);
        break;
    }
  }
  return { persists, early, late, applies };
}

interface PendingRequest {
  readonly bytes: number;
  readonly resolve: (index: LogIndex) => void;
  readonly reject: (error: HighwaterError) => void;
}

/** The minimum charge against the byte limit, which covers a request's own bookkeeping. */
const minRequestBytes = 256;

/** Tracks local requests to the quorum, and settles each exactly once. */
class PendingRequests {
  readonly #waiting = new Map<number, PendingRequest>();
  /** Requests that are waiting for an index to be applied, sorted by that index. */
  #awaitingIndex: { readonly id: number; readonly index: LogIndex }[] = [];
  #bytes = 0;
  #lastId = 0;

  /** Registers a request. Over the byte limit, returns no ID and a rejected promise. */
  add(bytes: number): { readonly id: number | undefined; readonly settled: Promise<LogIndex> } {
    const charged = Math.max(bytes, minRequestBytes);
    if (this.#bytes + charged > limits.maxQuorumPendingBytes) {
      const error = new HighwaterError(
        'OVERLOADED',
        `pending metadata changes would exceed ${limits.maxQuorumPendingBytes} bytes; retry later`,
      );
      return { id: undefined, settled: Promise.reject(error) };
    }
    const id = ++this.#lastId;
    this.#bytes += charged;
    const settled = new Promise<LogIndex>((resolve, reject) => {
      this.#waiting.set(id, { bytes: charged, resolve, reject });
    });
    return { id, settled };
  }

  /** Resolves the request once `index` is applied. */
  awaitIndex(id: number, index: LogIndex): void {
    // A read index can be lower than the indexes of earlier proposals.
    let at = this.#awaitingIndex.length;
    while (at > 0 && (this.#awaitingIndex[at - 1]?.index ?? 0) > index) at--;
    this.#awaitingIndex.splice(at, 0, { id, index });
  }

  onApplied(upTo: LogIndex): void {
    const first = this.#awaitingIndex.findIndex(({ index }) => index > upTo);
    const ready = this.#awaitingIndex.splice(0, first < 0 ? this.#awaitingIndex.length : first);
    for (const { id, index } of ready) this.#take(id)?.resolve(index);
  }

  resolve(id: number, index: LogIndex): void {
    this.#take(id)?.resolve(index);
  }

  reject(id: number, error: HighwaterError): void {
    this.#take(id)?.reject(error);
  }

  /**
   * Fails requests that wait for an index: the next leader may commit or truncate their entries.
   */
  onLeadershipLost(): void {
    const awaiting = this.#awaitingIndex;
    this.#awaitingIndex = [];
    for (const { id } of awaiting) {
      const reason =
        'the controller lost quorum leadership before the change was committed; it may still be applied';
      this.#take(id)?.reject(new HighwaterError('OUTCOME_UNKNOWN', reason));
    }
  }

  failAll(error: HighwaterError): void {
    const cause = new HighwaterError('OUTCOME_UNKNOWN', error.message, { cause: error });
    for (const id of [...this.#waiting.keys()]) this.#take(id)?.reject(cause);
    this.#awaitingIndex = [];
  }

  #take(id: number): PendingRequest | undefined {
    const waiting = this.#waiting.get(id);
    this.#waiting.delete(id);
    this.#bytes -= waiting?.bytes ?? 0;
    return waiting;
  }
}

/** Headroom for the store's page overhead and for concurrent writes. */
const snapshotSpaceFactor = 1.25;

/**
 * Drops inputs that would store a snapshot for which the disk has no space.
 *
 * The store writes a new snapshot next to the old one, which can exceed the disk reserve. A failed
 * commit is fatal (rule failed-flush-is-fatal), and would recur on every restart because the same snapshot is due
 * again. Dropping is safe: the local log is kept until the next snapshot is due, and a leader keeps
 * resending the final chunk of its snapshot.
 */
class SnapshotSpaceGuard {
  readonly #options: QuorumOptions;
  /** The index of the last snapshot that caused a warning. */
  #warnedIndex: LogIndex | undefined;

  constructor(options: QuorumOptions) {
    this.#options = options;
  }

  /** Calls back synchronously unless `input` stores a snapshot. Other inputs may overtake it. */
  admit(input: InputBody, callback: (isAdmitted: boolean) => void): void {
    const snapshot = snapshotStoredBy(input);
    const { freeBytes } = this.#options;
    if (snapshot === undefined || freeBytes === undefined) callback(true);
    else {
      // If the check fails, let the write report the disk error.
      const query = freeBytes().catch(() => Number.POSITIVE_INFINITY);
      void query.then((free) => callback(this.#fits(snapshot, free)));
    }
  }

  #fits({ index, bytes }: StoredSnapshot, freeBytes: number): boolean {
    const neededBytes = Math.ceil(bytes * snapshotSpaceFactor);
    if (neededBytes <= freeBytes) return true;
    if (index !== this.#warnedIndex) {
      const message = 'Not enough disk space for a metadata snapshot; will retry later.';
      const fields = { index, neededBytes, freeBytes };
      this.#options.logger.warn('quorum-snapshot-no-space', message, fields);
    }
    this.#warnedIndex = index;
    return false;
  }
}

interface StoredSnapshot {
  readonly index: LogIndex;
  readonly bytes: number;
}

/** Returns the snapshot that `input` would write. Only the final chunk causes a write. */
function snapshotStoredBy(input: InputBody): StoredSnapshot | undefined {
  if (input.kind === 'snapshot-taken') return { index: input.index, bytes: input.data.length };
  const body = input.kind === 'message' ? input.message.body : undefined;
  // During a repair the member may already have the remaining chunks, so any chunk can be the final one.
  if (body?.kind === 'repair-chunk') return body.head;
  if (body?.kind !== 'snapshot-chunk') return undefined;
  const { head, offset, data } = body;
  return offset + data.length === head.bytes ? head : undefined;
}
