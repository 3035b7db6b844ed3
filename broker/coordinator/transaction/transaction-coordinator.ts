import type { StatePool } from '../../../proto/metadata/state-pool.ts';
import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import type { ProducerId } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { type Steps } from '../../../proto/model/primitives/steps.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import { endOfTick } from '../../../proto/runtime/tick.ts';
import { waitUntil } from '../../../proto/runtime/wait-until.ts';
import { Coordinator, type CoordinatorOptions } from '../runtime/coordinator.ts';
import type { CommitCallback } from '../runtime/decision-writer.ts';
import type { StateMachine } from '../runtime/state-machine.ts';
import { ConnectionFence } from './core/connection-fence.ts';
import type { MarkerOrder } from './core/producer-admission.ts';
import {
  decidedTransactions,
  idCharge,
  isEnding,
  isSameProducer,
  type Participant,
  type ProducerIdentity,
  type TransactionRecord,
  type TransactionState,
  transactionCharge,
} from './core/transaction-state.ts';
import {
  decideEnd,
  decideEnlist,
  decideForcedAbort,
  decideInit,
  type EndRequest,
  type EnlistRequest,
  finishTransaction,
  hasIdExpired,
  type InitRequest,
  type InquiryResult,
  idRetentionOf,
  type Transition,
  type TransitionContext,
} from './core/transitions.ts';
import { markerWaitMs } from './methods.ts';
import { decodeTransactionRecord, encodeTransactionRecord } from './record-codec.ts';
import { TransactionTable } from './transaction-table.ts';

export interface TransactionCoordinatorOptions extends CoordinatorOptions {
  /** The memory pool for transactional IDs. Their unfinished transactions are charged to `pool` instead. */
  readonly idPool: StatePool;
  onClosed(): void;
  readonly logger: Logger;
  readonly counters: TransactionCounters;
  readonly maxEpoch: number;
  allocateProducerId(): Promise<ProducerId>;
  /** Resolves once the participant has replicated the marker, or no longer exists. */
  sendMarker(delivery: MarkerDelivery, signal: AbortSignal): Promise<void>;
}

export interface MarkerDelivery extends MarkerOrder {
  readonly transactionalId: string;
  readonly participant: Participant;
  readonly revision: number;
}

/** Totals since the broker started. */
export interface TransactionCounters {
  committed: number;
  aborted: number;
  timedOut: number;
  hanging: number;
}

/** A decided transaction whose markers are outstanding. */
interface Completion {
  readonly marker: Omit<MarkerDelivery, 'participant'>;
  readonly remaining: Set<Participant>;
  /** Requests that wait for the transaction to finish. */
  readonly waiters: Set<() => void>;
  /** True while the decision is uncommitted or markers are in flight. */
  isBusy: boolean;
}

/** A participant's question before a transaction's first write. See `VerifyTransactionRequest`. */
interface VerifyRequest extends EnlistRequest {
  readonly trustedEpoch: number;
  readonly isPreview: boolean;
}

type Decide = (state: TransactionState | undefined, context: TransitionContext) => Transition;

export interface IdSelection {
  readonly after: string;
  readonly isUnfinishedOnly: boolean;
}

function stateMachine(idPool: StatePool): StateMachine<TransactionTable, TransactionRecord> {
  return {
    initialState: () => new TransactionTable(idPool),
    replay: (table, record) => table.apply(record),
    chargeOf: ({ unfinished }, { transactionalId }) =>
      transactionCharge(transactionalId, unfinished.get(transactionalId)),
    encode: encodeTransactionRecord,
    decode: decodeTransactionRecord,
    describe: ({ transactionalId }) => `transactional ID ${JSON.stringify(transactionalId)}`,
    isIndependent: () => true,
    // No transactional ID is empty.
    noOp: { transactionalId: '', state: undefined },
  };
}

/**
 * The most markers in flight per transaction, so that one with many partitions leaves link capacity for
 * others. Each further set of markers takes two more round trips, but the commit does not wait for them.
 */
const markerConcurrency = 128;

/** Coordinates the transactions of the transactional IDs in one `__transactions` partition. */
export class TransactionCoordinator extends Coordinator<TransactionTable, TransactionRecord> {
  readonly #options: TransactionCoordinatorOptions;
  readonly #stop = new AbortController();
  readonly #connections: ConnectionFence;
  /** When each open transaction times out, on the monotonic clock. */
  readonly #deadlines = new Map<string, { readonly number: number; readonly atMs: number }>();
  readonly #completions = new Map<string, Completion>();
  readonly #additions = new Map<
    string,
    { readonly requests: EnlistRequest[]; readonly result: Promise<number> }
  >();
  /** The pass of expiry that is under way, and the last ID that it has examined. */
  #expiry: { after: string; readonly wallMs: number; readonly retentionMs: number } | undefined;

  constructor(options: TransactionCoordinatorOptions) {
    super(stateMachine(options.idPool), options);
    this.#options = options;
    this.#connections = new ConnectionFence(options.clock.now(), this.state.connections);
  }

  /** Resolves to the producer's identity, once its predecessor's transaction has finished. */
  async init(id: string, request: InitRequest): Promise<ProducerIdentity> {
    const state = await this.#transition(id, (before, context) =>
      decideInit(before, request, context),
    );
    if (isEnding(state)) await this.#waitForMarkers(id, state.number);
    return state.producer;
  }

  /**
   * Adds or verifies participants, and resolves to the transaction's number. A producer's additions
   * of one tick share a record, because each record lists all participants.
   */
  enlist(id: string, request: EnlistRequest): Promise<number> {
    if (!request.addsParticipant) return this.#enlist(id, request);
    const key = `${request.producerId}/${request.producerEpoch}/${id}`;
    const pending = this.#additions.get(key);
    pending?.requests.push(request);
    if (pending !== undefined) return pending.result;
    const requests = [request];
    const result = endOfTick(this.#options.clock).then(() => {
      this.#additions.delete(key);
      const participants = requests.flatMap((each) => each.participants);
      const revision = Math.max(...requests.map((each) => each.revision));
      return this.#enlist(id, { ...request, participants, revision });
    });
    this.#additions.set(key, { requests, result });
    return result;
  }

  /**
   * Like `enlist`, but called by a participant. If the participant was already added and trusts this
   * coordinator's epoch, no proof of leadership is needed. With `isPreview`, the addition may be
   * uncommitted.
   */
  async verify(id: string, request: VerifyRequest): Promise<number> {
    const { clock, log } = this.#options;
    const { trustedEpoch, isPreview } = request;
    if (trustedEpoch === 0) return this.enlist(id, request);
    // The addition that a preview asks about is decided at the end of this tick.
    if (isPreview) await endOfTick(clock);
    this.checkReady();
    const state = this.state.get(id);
    const decision = decideEnlist(state, { ...request, addsParticipant: false }, this.#context());
    if (decision.kind !== 'accepted' || log.epoch < trustedEpoch)
      return isPreview ? 0 : this.enlist(id, request);
    if (!isPreview) await this.writeAndWait([]);
    return decision.state.number;
  }

  /** Resolves to the producer's next identity once the outcome is final. Markers follow. */
  async end(id: string, request: EndRequest): Promise<ProducerIdentity> {
    return (await this.#transition(id, (state, context) => decideEnd(state, request, context)))
      .producer;
  }

  /** Aborts a transaction for an operator. */
  async abort(id: string, number: number): Promise<void> {
    await this.#transition(id, (state, context) => decideForcedAbort(state, number, context));
  }

  /** Records that a TV1 producer uses the connection that was accepted at `connectedMs`. */
  observeConnection(id: string, connectedMs: number): void {
    this.#connections.observe(id, connectedMs);
  }

  /** Throws STALE_CONNECTION if a TV1 EndTxn on this connection could be a delayed one. */
  checkConnection(id: string, connectedMs: number): void {
    this.checkReady();
    if (this.#connections.mayEnd(id, connectedMs)) this.observeConnection(id, connectedMs);
    // Without an open transaction, the request cannot change anything.
    else if (this.state.get(id)?.phase === 'open')
      throw transactionalIdError(
        id,
        'STALE_CONNECTION',
        'the request may have been overtaken; repeat it on a new connection',
      );
  }

  async inquire(writer: ProducerIdentity, participant: Participant): Promise<InquiryResult> {
    this.checkReady();
    const result = this.state.inquire(writer, participant);
    await this.proveLeadership();
    return result;
  }

  /** Returns the state of an ID once it is committed. */
  read(id: string): Promise<TransactionState | undefined> {
    return this.readCommitted((table) => table.get(id));
  }

  /**
   * Visits IDs in order until `visit` returns false, and resolves once all that it has seen is committed.
   * `nextTurn` is called after each ID. A visitor calls `read` only for an ID that it wants.
   */
  async list(
    { after, isUnfinishedOnly }: IdSelection,
    visit: (id: string, read: () => TransactionState | undefined) => boolean,
    nextTurn: () => Promise<void> | undefined,
  ): Promise<void> {
    this.checkReady();
    const table = this.state;
    for (const [id] of isUnfinishedOnly ? table.unfinishedAfter(after) : table.idsAfter(after)) {
      if (!visit(id, () => (isUnfinishedOnly ? table.unfinished : table).get(id))) break;
      const turn = nextTurn();
      if (turn !== undefined) await turn;
    }
    await this.readCommitted(() => undefined);
  }

  /** Includes uncommitted changes. For metrics only: clients must use `read`. */
  peek(): Pick<TransactionTable, 'size' | 'unfinished'> {
    return this.state;
  }

  /** Aborts transactions that have timed out, and retries failed markers. */
  readonly onTimer = this.job('transaction-timeouts', () => this.#abortAndComplete());

  *#abortAndComplete(): Steps {
    const { clock, counters, logger } = this.#options;
    for (const [id, { number, atMs }] of this.#deadlines) {
      if (clock.now() < atMs || !this.writer.isWritable) continue;
      const decision = decideForcedAbort(this.state.get(id), number, this.#context());
      invariant(decision.kind === 'accepted', 'only an open transaction has a deadline');
      counters.timedOut++;
      logger.warn('transaction-timed-out', 'Aborting a transaction that exceeded its timeout.', {
        transactionalId: id,
        timeoutMs: decision.state.timeoutMs,
      });
      this.#store(id, decision.state);
      yield 200;
    }
    if (this.#expiry !== undefined) this.#continueExpiry();
    for (const completion of this.#completions.values()) {
      if (completion.isBusy) continue;
      void this.#complete(completion);
      yield 100 * completion.remaining.size;
    }
  }

  /** Starts a pass over the IDs, unless one is under way. It pauses while the log is busy. */
  expireIds(wallMs: number, retentionMs: number): void {
    this.#expiry ??= { after: '', wallMs, retentionMs };
    this.#continueExpiry();
  }

  readonly #continueExpiry = this.job('transaction-expiry', () => this.#expireIds());

  *#expireIds(): Steps {
    const pass = this.#expiry;
    if (pass === undefined) return;
    const { wallMs, retentionMs } = pass;
    for (const [id, updatedAtMs] of this.state.idsAfter(pass.after)) {
      const mayExpire = wallMs - updatedAtMs > idRetentionOf(id, retentionMs);
      const state = mayExpire ? this.state.get(id) : undefined;
      if (state !== undefined && hasIdExpired(id, state, wallMs, retentionMs)) {
        if (this.writer.isBusy || !this.writer.isWritable) return;
        this.write([{ transactionalId: id, state: undefined }], () => undefined);
      }
      pass.after = id;
      yield mayExpire ? 10 : 1;
    }
    this.#expiry = undefined;
  }

  protected prepare(): Promise<void> {
    return Promise.resolve();
  }

  protected onLoaded(): void {
    for (const [id, state] of this.state.unfinished)
      for (const completion of this.#track(id, state)) completion.isBusy = false;
    this.onTimer();
  }

  protected onClosed(error: HighwaterError): void {
    this.#stop.abort(error);
    this.#options.onClosed();
  }

  async #enlist(id: string, request: EnlistRequest): Promise<number> {
    return (await this.#transition(id, (state, context) => decideEnlist(state, request, context)))
      .number;
  }

  /**
   * Makes a decision and commits it. One that changes nothing still proves leadership: a deposed
   * coordinator could otherwise admit a write after its marker, or fence the rightful producer.
   */
  async #transition(id: string, decide: Decide): Promise<TransactionState> {
    let freshProducerId: ProducerId | undefined;
    for (;;) {
      this.checkReady();
      this.writer.checkWritable();
      const before = this.state.get(id);
      const decision = decide(before, { ...this.#context(), freshProducerId });
      this.#checkSpace(id, decision);
      switch (decision.kind) {
        case 'needs-markers':
          await this.#waitForMarkers(id, (before?.earlier ?? before)?.number ?? 0);
          break;
        case 'needs-producer-id':
          freshProducerId = await this.#options.allocateProducerId();
          break;
        case 'rejected':
          await this.proveLeadership();
          throw transactionalIdError(id, decision.code, decision.reason);
        case 'accepted':
          this.#checkQuota(id, before, decision.state);
          await (decision.state === before
            ? this.proveLeadership()
            : this.#storeAndWait(id, decision.state));
          return decision.state;
      }
    }
  }

  /**
   * Keeps the disk reserve for ending transactions. An open one holds back the retention that would
   * free space, so it must be able to end on a full disk.
   */
  #checkSpace(id: string, decision: Transition): void {
    const endsTransaction =
      decision.kind === 'accepted' &&
      isEnding(decision.state) &&
      decision.state.participants.length > 0;
    if (!endsTransaction && this.#options.log.isDiskFull)
      throw transactionalIdError(
        id,
        'DISK_FULL',
        "its coordinator's disk is full, so transactions can only end",
      );
  }

  /** Throws if the ID grows beyond its owner's quota. Nothing stops a transaction from ending. */
  #checkQuota(id: string, before: TransactionState | undefined, after: TransactionState): void {
    if (after === before || isEnding(after)) return;
    const { owner, bytes } = idCharge(id, after);
    if (before === undefined) this.#options.idPool.check(owner, bytes, 'new');
    else this.#options.idPool.check(owner, bytes - idCharge(id, before).bytes, 'more');
    const heapOf = (state?: TransactionState) => transactionCharge(id, state)?.bytes ?? 0;
    this.pool.check(owner, heapOf(after) - heapOf(before), 'transient');
  }

  #storeAndWait(id: string, state: TransactionState): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#store(id, state, (error) => (error === undefined ? resolve() : reject(error)));
    });
  }

  /** Writes a state. If it decides a transaction, the markers are sent once it is committed. */
  #store(id: string, state: TransactionState, done?: CommitCallback): void {
    const completions = this.#track(id, state);
    this.write([{ transactionalId: id, state }], (error) => {
      if (error === undefined) for (const each of completions) void this.#complete(each);
      done?.(error);
    });
  }

  /** Starts or stops the timeout. Returns a completion for each newly decided transaction. */
  #track(id: string, state: TransactionState): Completion[] {
    const { clock, agreedTime } = this.#options;
    if (state.phase !== 'open') this.#deadlines.delete(id);
    else if (!this.#deadlines.has(id)) {
      // The previous coordinator's clock may have been ahead of this one.
      const elapsedMs = Math.max(0, agreedTime() - state.startedAtMs);
      this.#deadlines.set(id, {
        number: state.number,
        atMs: clock.now() + state.timeoutMs - elapsedMs,
      });
    }
    return decidedTransactions(state).flatMap(({ writer, number, isCommit, participants }) => {
      if (this.#completions.has(completionKey(id, number))) return [];
      const { producer, revision } = state;
      const bumpsEpoch = !isSameProducer(producer, writer);
      const completion: Completion = {
        marker: { ...writer, transactionalId: id, number, isCommit, bumpsEpoch, revision },
        remaining: new Set(participants),
        waiters: new Set(),
        isBusy: true,
      };
      this.#completions.set(completionKey(id, number), completion);
      return completion;
    });
  }

  /**
   * Sends the outstanding markers and finishes the transaction. After a failure, or while an earlier
   * transaction is unfinished, `onTimer` retries.
   */
  async #complete(completion: Completion): Promise<void> {
    const { transactionalId: id, number, isCommit } = completion.marker;
    completion.isBusy = true;
    await this.#sendMarkers(completion);
    completion.isBusy = false;
    if (completion.remaining.size > 0 || !this.isReady || !this.writer.isWritable) return;
    const state = this.state.get(id);
    invariant(state !== undefined, 'an ID with a decided transaction must not expire');
    if (decidedTransactions(state)[0]?.number !== number) return;
    this.#options.counters[isCommit ? 'committed' : 'aborted']++;
    this.#completions.delete(completionKey(id, number));
    this.#store(id, finishTransaction(state, this.#context().wallMs));
    // Wake waiters now, so that the record that opens the next transaction shares a batch with this one.
    for (const wake of completion.waiters) wake();
  }

  #sendMarkers({ marker, remaining }: Completion): Promise<void> {
    return forEachConcurrent(
      [...remaining],
      Math.min(remaining.size, markerConcurrency),
      (participant) =>
        this.#options.sendMarker({ ...marker, participant }, this.#stop.signal).then(
          () => void remaining.delete(participant),
          // An unavailable participant must not keep the others from getting their markers.
          () => undefined,
        ),
    );
  }

  async #waitForMarkers(id: string, number: number): Promise<void> {
    const { clock } = this.#options;
    const key = completionKey(id, number);
    const completion = this.#completions.get(key);
    if (completion === undefined) return;
    const hasFinished = await waitUntil(() => !this.#completions.has(key), {
      clock,
      deadlineMs: clock.now() + markerWaitMs,
      signal: this.#stop.signal,
      subscribe(wake) {
        completion.waiters.add(wake);
        return () => void completion.waiters.delete(wake);
      },
    });
    if (!hasFinished)
      throw transactionalIdError(
        id,
        'CONCURRENT_TRANSACTIONS',
        `the outcome of its previous transaction has yet to reach ${completion.remaining.size} partitions or groups`,
      );
  }

  #context(): TransitionContext {
    const { agreedTime, maxEpoch } = this.#options;
    return { wallMs: Math.max(0, Math.floor(agreedTime())), maxEpoch };
  }
}

function completionKey(transactionalId: string, number: number): string {
  return `${number}/${transactionalId}`;
}

export function transactionalIdError(
  transactionalId: string,
  code: ErrorCode,
  reason: string,
): HighwaterError {
  return new HighwaterError(
    code,
    `transactional ID ${JSON.stringify(transactionalId)}: ${reason}`,
    { details: { transactionalId } },
  );
}
