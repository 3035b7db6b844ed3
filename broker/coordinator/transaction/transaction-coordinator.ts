import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import type { ProducerId } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { type Steps } from '../../../proto/model/steps.ts';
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
  isEnding,
  isSameProducer,
  type Participant,
  type ProducerIdentity,
  replayTransaction,
  type TransactionRecord,
  type TransactionState,
  type Transactions,
  transactionCharge,
} from './core/transaction-state.ts';
import {
  answerInquiry,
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
  type Transition,
  type TransitionContext,
} from './core/transitions.ts';
import { decodeTransactionRecord, encodeTransactionRecord } from './record-codec.ts';

export interface TransactionCoordinatorOptions extends CoordinatorOptions {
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
  readonly remaining: Set<Participant>;
  /** Requests that wait for the transaction to finish. */
  readonly waiters: Set<() => void>;
  /** True while the decision is uncommitted or markers are in flight. */
  isBusy: boolean;
}

type Decide = (state: TransactionState | undefined, context: TransitionContext) => Transition;

const transactionStateMachine: StateMachine<Transactions, TransactionRecord> = {
  initialState: () => ({ byId: new Map(), byWriter: new Map() }),
  replay: replayTransaction,
  chargeOf({ byId }, { transactionalId }) {
    const state = byId.get(transactionalId);
    return state && transactionCharge(transactionalId, state);
  },
  encode: encodeTransactionRecord,
  decode: decodeTransactionRecord,
  describe: ({ transactionalId }) => `transactional ID ${JSON.stringify(transactionalId)}`,
  isIndependent: () => true,
  // No transactional ID is empty.
  noOp: { transactionalId: '', state: undefined },
};

/**
 * How long a request waits for the previous transaction's markers. They normally take one round of
 * replication, which is much less than a client's backoff after CONCURRENT_TRANSACTIONS.
 */
const markerWaitMs = 1_000;
/** Markers in flight per transaction, so that a wide one leaves link capacity for others. */
const markerConcurrency = 128;

/** The transactional IDs of one `__transactions` partition. */
export class TransactionCoordinator extends Coordinator<Transactions, TransactionRecord> {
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

  constructor(options: TransactionCoordinatorOptions) {
    super(transactionStateMachine, options);
    this.#options = options;
    this.#connections = new ConnectionFence(options.clock.now());
  }

  /** Resolves to the producer's identity, once its predecessor's transaction has finished. */
  async init(id: string, request: InitRequest): Promise<ProducerIdentity> {
    const state = await this.#transition(id, (before, context) =>
      decideInit(before, request, context),
    );
    if (isEnding(state)) await this.#waitForMarkers(id);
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
    if (this.state.byId.has(id)) this.#connections.observe(id, connectedMs);
  }

  /** Throws STALE_CONNECTION if a TV1 EndTxn on this connection could be a delayed one. */
  checkConnection(id: string, connectedMs: number): void {
    this.checkReady();
    if (this.#connections.mayEnd(id, connectedMs)) this.observeConnection(id, connectedMs);
    // Without an open transaction, the request cannot change anything.
    else if (this.state.byId.get(id)?.phase === 'open')
      throw transactionalIdError(
        id,
        'STALE_CONNECTION',
        'the request may have been overtaken; repeat it on a new connection',
      );
  }

  async inquire(writer: ProducerIdentity, participant: Participant): Promise<InquiryResult> {
    this.checkReady();
    const result = answerInquiry(this.state.byWriter.get(writer.producerId), writer, participant);
    await this.proveLeadership();
    return result;
  }

  /** Runs `select` now, and returns its result once that state is committed. */
  read<Result>(select: (states: ReadonlyMap<string, TransactionState>) => Result): Promise<Result> {
    return this.readCommitted(({ byId }) => select(byId));
  }

  /** Includes uncommitted changes. For metrics only: clients must use `read`. */
  peekAll(): Iterable<TransactionState> {
    return this.state.byId.values();
  }

  /** Aborts transactions that have timed out, and retries failed markers. */
  readonly onTimer = this.job('transaction-timeouts', () => this.#abortAndComplete());

  *#abortAndComplete(): Steps {
    const { clock, counters, logger } = this.#options;
    for (const [id, { number, atMs }] of this.#deadlines) {
      if (clock.now() < atMs || !this.writer.isWritable) continue;
      const decision = decideForcedAbort(this.state.byId.get(id), number, this.#context());
      invariant(decision.kind === 'accepted', 'only an open transaction has a deadline');
      counters.timedOut++;
      logger.warn('transaction-timed-out', 'Aborting a transaction that exceeded its timeout.', {
        transactionalId: id,
        timeoutMs: decision.state.timeoutMs,
      });
      this.#store(id, decision.state);
      yield 200;
    }
    for (const [id, completion] of this.#completions) {
      if (completion.isBusy) continue;
      void this.#complete(id, completion);
      yield 100 * completion.remaining.size;
    }
  }

  expireIds(wallMs: number, retentionMs: number): void {
    this.job('transaction-expiry', () => this.#expireIds(wallMs, retentionMs))();
  }

  *#expireIds(wallMs: number, retentionMs: number): Steps {
    for (const [transactionalId, state] of this.state.byId) {
      if (!hasIdExpired(transactionalId, state, wallMs, retentionMs)) continue;
      if (this.writer.isBusy || !this.writer.isWritable) return;
      this.#connections.forget(transactionalId);
      this.write([{ transactionalId, state: undefined }], () => undefined);
      yield 10;
    }
  }

  protected prepare(): Promise<void> {
    return Promise.resolve();
  }

  protected onLoaded(): void {
    for (const [id, state] of this.state.byId) {
      const completion = this.#track(id, state);
      if (completion !== undefined) completion.isBusy = false;
    }
    this.onTimer();
  }

  protected onClosed(error: HighwaterError): void {
    this.#stop.abort(error);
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
      const before = this.state.byId.get(id);
      const decision = decide(before, { ...this.#context(), freshProducerId });
      this.#checkSpace(id, decision);
      switch (decision.kind) {
        case 'needs-markers':
          await this.#waitForMarkers(id);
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
    const { owner, bytes } = transactionCharge(id, after);
    if (before === undefined) return this.pool.check(owner, bytes, 'new');
    const added = bytes - transactionCharge(id, before).bytes;
    this.pool.check(owner, added, after.phase === 'open' ? 'transient' : 'more');
  }

  #storeAndWait(id: string, state: TransactionState): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#store(id, state, (error) => (error === undefined ? resolve() : reject(error)));
    });
  }

  /** Writes a state. If it decides a transaction, the markers are sent once it is committed. */
  #store(id: string, state: TransactionState, done?: CommitCallback): void {
    const completion = this.#track(id, state);
    this.write([{ transactionalId: id, state }], (error) => {
      if (error === undefined && completion !== undefined) void this.#complete(id, completion);
      done?.(error);
    });
  }

  /** Starts or stops the timeout. Returns a new completion if `state` decides the transaction. */
  #track(id: string, state: TransactionState): Completion | undefined {
    const { clock } = this.#options;
    if (state.phase !== 'open') this.#deadlines.delete(id);
    else if (!this.#deadlines.has(id)) {
      // The previous coordinator's clock may have been ahead of this one.
      const elapsedMs = Math.max(0, clock.wall() - state.startedAtMs);
      this.#deadlines.set(id, {
        number: state.number,
        atMs: clock.now() + state.timeoutMs - elapsedMs,
      });
    }
    if (!isEnding(state) || this.#completions.has(id)) return undefined;
    const completion: Completion = {
      remaining: new Set(state.participants),
      waiters: new Set(),
      isBusy: true,
    };
    this.#completions.set(id, completion);
    return completion;
  }

  /** Sends the outstanding markers and finishes the transaction. After a failure, `onTimer` retries. */
  async #complete(id: string, completion: Completion): Promise<void> {
    completion.isBusy = true;
    await this.#sendMarkers(id, completion.remaining);
    completion.isBusy = false;
    if (completion.remaining.size > 0 || !this.isReady || !this.writer.isWritable) return;
    const finished = finishTransaction(this.#endingState(id), this.#context().wallMs);
    this.#options.counters[finished.phase === 'committed' ? 'committed' : 'aborted']++;
    this.#completions.delete(id);
    this.#store(id, finished);
    // The record that opens the next transaction shares a batch with this one.
    for (const wake of completion.waiters) wake();
  }

  #sendMarkers(transactionalId: string, remaining: Set<Participant>): Promise<void> {
    const { writer, producer, number, phase, revision } = this.#endingState(transactionalId);
    const marker = {
      ...writer,
      number,
      isCommit: phase === 'committing',
      bumpsEpoch: !isSameProducer(producer, writer),
    };
    return forEachConcurrent(
      [...remaining],
      Math.min(remaining.size, markerConcurrency),
      (participant) =>
        this.#options
          .sendMarker({ ...marker, transactionalId, participant, revision }, this.#stop.signal)
          .then(
            () => void remaining.delete(participant),
            // An unavailable participant must not keep the others from getting their markers.
            () => undefined,
          ),
    );
  }

  async #waitForMarkers(id: string): Promise<void> {
    const { clock } = this.#options;
    const completion = this.#completions.get(id);
    if (completion === undefined) return;
    const hasFinished = await waitUntil(() => this.#completions.get(id) !== completion, {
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

  #endingState(id: string): TransactionState {
    const state = this.state.byId.get(id);
    invariant(
      state !== undefined && isEnding(state),
      'only a decided transaction has a completion',
    );
    return state;
  }

  #context(): TransitionContext {
    const { clock, maxEpoch } = this.#options;
    return {
      wallMs: Math.max(0, Math.floor(clock.wall())),
      maxEpoch,
    };
  }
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
