import { reclaimGraceMs } from '../../proto/model/coordination/delivery.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { rethrowAtCaller } from '../errors.ts';
import { finishedError, finishesRecord, notHeldError, type Verdict } from './acknowledger.ts';
import type { ReceivedRecord } from './receiver.ts';

export interface AcquisitionHost {
  readonly clock: Clock;
  /** Resolves to the queue's lock duration once the verdict has taken effect. */
  send(received: ReceivedRecord, verdict: Verdict): Promise<number>;
  /** The acquisition has been settled or lost. */
  onEnded(acquisition: Acquisition): void;
}

/**
 * The longest time between renewals. A renewal also reclaims the record from a new leader, and has
 * to arrive within the grace period even if it first times out at the old one.
 */
const maxRenewalIntervalMs = reclaimGraceMs / 5;

/** One delivery of a record to this worker. It is held until it is settled with a verdict, or lost. */
export class Acquisition {
  readonly received: ReceivedRecord;
  readonly #host: AcquisitionHost;
  readonly #lost = new AbortController();
  #loss: HighwaterError | undefined;
  #verdict: Verdict | undefined;
  #lockedAtMs: number;
  #lockMs: number;
  #isRenewing = false;

  constructor(host: AcquisitionHost, received: ReceivedRecord) {
    this.#host = host;
    this.received = received;
    this.#lockedAtMs = received.lockedAtMs;
    this.#lockMs = received.lockMs;
  }

  /** Aborts when the acquisition is lost. */
  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  get verdict(): Verdict | undefined {
    return this.#verdict;
  }

  get isHeld(): boolean {
    return this.#verdict === undefined && this.#loss === undefined;
  }

  get isExpired(): boolean {
    return this.#host.clock.now() >= this.#lockedAtMs + this.#lockMs;
  }

  /** Ends the acquisition at once, and resolves when the broker has confirmed the verdict. */
  async settle(verdict: Verdict): Promise<void> {
    if (this.#loss !== undefined) throw this.#loss;
    if (this.#verdict !== undefined)
      throw finishesRecord(this.#verdict)
        ? finishedError(this.received)
        : notHeldError(this.received, 'it was already retried or passed to a transaction');
    this.#verdict = verdict;
    const confirmed = this.#host.send(this.received, verdict);
    this.#host.onEnded(this);
    await confirmed.catch(rethrowAtCaller);
  }

  /** Gives the record back without waiting. If that fails, its lock expires instead. */
  abandon(type: 'release' | 'return', reason: string): void {
    if (!this.isHeld) return;
    this.#host.send(this.received, { type, reason }).catch(() => undefined);
    this.lose(notHeldError(this.received, reason));
  }

  lose(error: HighwaterError): void {
    if (!this.isHeld) return;
    this.#loss = error;
    this.#host.onEnded(this);
    this.#lost.abort(error);
  }

  /** Renews the lock if that is due, and gives up once it has expired. */
  async keepAlive(isStarted: boolean): Promise<void> {
    const nowMs = this.#host.clock.now();
    if (this.isExpired)
      this.lose(notHeldError(this.received, `its lock was not renewed within ${this.#lockMs} ms`));
    const dueMs = this.#lockedAtMs + Math.min(this.#lockMs / 3, maxRenewalIntervalMs);
    if (!this.isHeld || this.#isRenewing || nowMs < dueMs) return;
    this.#isRenewing = true;
    try {
      this.#lockMs = await this.#host.send(this.received, {
        type: 'renew',
        isPrefetched: isStarted ? undefined : true,
      });
      this.#lockedAtMs = nowMs;
    } catch (caught) {
      const error = HighwaterError.from(caught);
      if (!error.retriable) this.lose(error);
    } finally {
      this.#isRenewing = false;
    }
  }
}
