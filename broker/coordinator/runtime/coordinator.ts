import type { StatePool } from '../../../proto/metadata/state-pool.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { type Steps } from '../../../proto/model/primitives/steps.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';
import { slicedJob } from '../../../proto/runtime/sliced-work.ts';
import {
  type CommitCallback,
  DecisionWriter,
  type DecisionWriterOptions,
  type EncodedDecision,
} from './decision-writer.ts';
import type { StateMachine } from './state-machine.ts';
import { UnreadableRecords } from './unreadable-records.ts';

export interface CoordinatorOptions extends DecisionWriterOptions {
  /** Tracks the memory of the coordinator's state. An operation that adds state first checks it for room. */
  readonly pool: StatePool;
  /** Called when a failed append has closed the coordinator. This broker may still be the leader. */
  onFailed(cause: HighwaterError): void;
}

/**
 * Runs a state machine on one partition of an internal topic, for one leader epoch. A subclass adds
 * the operations: each makes a pure decision from `state` and passes its records to `write`.
 *
 * Records are applied immediately, so the next decision builds on them. Responses, including those
 * to reads, wait until every earlier record is committed. A client therefore never sees state that
 * a failover could roll back. A failed append closes the coordinator, so operations check that the
 * log is writable before they write.
 */
export abstract class Coordinator<State, Change> {
  readonly pool: StatePool;
  protected readonly state: State;
  protected readonly writer: DecisionWriter<Change>;
  readonly #machine: StateMachine<State, Change>;
  readonly #options: CoordinatorOptions;
  readonly #unreadable: UnreadableRecords<State, Change>;
  #phase: 'loading' | 'unreadable' | 'ready' | 'closed' = 'loading';

  constructor(machine: StateMachine<State, Change>, options: CoordinatorOptions) {
    this.#machine = withCharges(machine, options.pool);
    this.#options = options;
    this.pool = options.pool;
    this.state = machine.initialState();
    this.#unreadable = new UnreadableRecords(this.#machine, this.state);
    this.writer = new DecisionWriter(machine, options, (cause) => {
      this.close();
      options.onFailed(cause);
    });
  }

  get isReady(): boolean {
    return this.#phase === 'ready' && this.#options.log.isLeader;
  }

  /** The records that keep the coordinator from serving, if its load has found any. */
  get unreadable(): Pick<UnreadableRecords<State, Change>, 'count' | 'list'> | undefined {
    return this.#phase === 'unreadable' ? this.#unreadable : undefined;
  }

  /** Replays the log, then starts serving requests unless some records are `unreadable`. */
  async load(): Promise<void> {
    await this.#options.log.load((stored) => this.#unreadable.replay(stored));
    if (this.#phase === 'loading' && this.#unreadable.count > 0) this.#phase = 'unreadable';
    await this.prepare();
    if (this.#phase !== 'loading') return;
    this.#phase = 'ready';
    this.onLoaded();
  }

  /** Replaces the unreadable records in the log. Whatever the outcome, a new load must follow. */
  async discardUnreadable(): Promise<void> {
    this.#phase = 'loading';
    this.writer.checkWritable();
    for (const record of this.#unreadable.replacements(this.#options.agreedTime())) {
      this.writer.appendStored(record);
      if (this.writer.isBusy) await this.writeAndWait([]);
    }
    await this.writeAndWait([]);
  }

  /** Fails pending and future requests with NOT_COORDINATOR. */
  close(): void {
    if (this.#phase === 'closed') return;
    this.#phase = 'closed';
    const error = notCoordinator();
    this.writer.close(error);
    this.onClosed(error);
  }

  /** Makes time-driven decisions, such as timeouts. Called periodically while the coordinator is ready. */
  abstract onTimer(): void;

  /** Does slow work after the replay, while requests still fail with COORDINATOR_LOADING. */
  protected abstract prepare(): Promise<void>;

  /** Resumes effects that the previous coordinator may have left unfinished. */
  protected abstract onLoaded(): void;

  protected abstract onClosed(error: HighwaterError): void;

  /** Returns a function that starts `pass` in the background. The pass runs in slices while `isReady`. */
  protected job(operation: string, pass: () => Steps): () => void {
    const lane = schedulerOf(this.#options.clock).background;
    return slicedJob({ lane, operation, isActive: () => this.isReady }, pass);
  }

  /** Throws unless the coordinator can accept a request. */
  protected checkReady(): void {
    if (this.#phase === 'loading') throw coordinatorLoading();
    if (this.#phase === 'unreadable')
      throw new HighwaterError(
        'COORDINATOR_LOADING',
        'the coordinator cannot read its log; run "highwater cluster health" to see how to repair it',
      );
    if (!this.isReady) throw notCoordinator();
    this.writer.checkCapacity();
  }

  /**
   * Applies and appends one decision. Its effects belong in `onCommitted`, and must be idempotent
   * because `onLoaded` may repeat them. A decision that cannot be stored never reaches the log. It
   * reloads the coordinator, because the caller may already have acted on it.
   */
  protected write(records: readonly Change[], onCommitted: CommitCallback): void {
    this.applyDecision(records, this.writer.encode(records), onCommitted);
  }

  /**
   * Like `write`, but resolves once the records and all earlier ones are committed. A decision that
   * cannot be stored is rejected, and changes nothing.
   */
  protected writeAndWait(records: readonly Change[]): Promise<void> {
    if (records.length === 0) this.writer.checkNotStalled();
    const encoded = this.writer.encode(records);
    if (encoded instanceof HighwaterError) return Promise.reject(encoded);
    return new Promise((resolve, reject) => {
      this.applyDecision(records, encoded, (error) =>
        error === undefined ? resolve() : reject(error),
      );
    });
  }

  /**
   * Resolves once everything decided so far is committed and this broker is proven to have been the
   * coordinator at the time of the call. Unlike `readCommitted`, it does not rely on the lease.
   */
  protected proveLeadership(): Promise<void> {
    this.writer.checkWritable();
    return this.writeAndWait(this.writer.hasQueuedRecords ? [] : [this.#machine.noOp]);
  }

  /** Runs `select` on the current state, and returns its result once that state is committed. */
  protected async readCommitted<Result>(select: (state: State) => Result): Promise<Result> {
    this.checkReady();
    const result = select(this.state);
    await this.writeAndWait([]);
    return result;
  }

  /** Every write passes through here. */
  protected applyDecision(
    records: readonly Change[],
    encoded: EncodedDecision,
    done: CommitCallback,
  ): void {
    const nowMs = this.#options.agreedTime();
    for (const record of records) this.#machine.replay(this.state, record, nowMs);
    this.writer.append(encoded, done);
  }
}

/**
 * Makes each record update its owner's charge, so that a load arrives at the same charges
 * (rule state-keeps-its-owner).
 */
function withCharges<State, Change>(
  machine: StateMachine<State, Change>,
  pool: StatePool,
): StateMachine<State, Change> {
  return {
    ...machine,
    replay(state, record, timestampMs) {
      const before = machine.chargeOf(state, record);
      machine.replay(state, record, timestampMs);
      pool.replace(before, machine.chargeOf(state, record));
    },
  };
}

export function coordinatorLoading(): HighwaterError {
  return new HighwaterError('COORDINATOR_LOADING', 'the coordinator is still loading its log');
}

function notCoordinator(): HighwaterError {
  return new HighwaterError('NOT_COORDINATOR', 'this broker is no longer the coordinator');
}
