/**
 * One input record of a transform, from its delivery until its offset is committed. That may take
 * several transactions, so it remembers its failures.
 */
import { type ErrorCode, HighwaterError } from '../../proto/model/errors.ts';
import { leaderEpoch, offsetAfter } from '../../proto/model/offset.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import type { ClientContext } from '../context/client-context.ts';
import type { Transaction } from '../producer/transaction.ts';
import type { ProducerRecord } from '../records/producer-record.ts';
import type { ReadRecord } from '../records/read-record.ts';
import type { ConsumerPipeline } from './consumer-pipeline.ts';
import { canContinue, type RecordProgress } from './core/transform-progress.ts';
import type { FailurePolicy, HandlerFailure } from './failure-policy.ts';
import type { OwnedPartition } from './owned-partition.ts';
import { type Delivery, isSuperseded } from './record-source.ts';

export interface TransformContext {
  readonly client: ClientContext;
  readonly pipeline: ConsumerPipeline;
  readonly policy: FailurePolicy;
  readonly handler: (record: ReadRecord, transaction: Transaction) => unknown;
}

type NextStep =
  | { readonly kind: 'handle'; readonly atMs: number }
  /** The first of the copies is the next to try. */
  | { readonly kind: 'dead-letter'; readonly copies: readonly ProducerRecord[] }
  | { readonly kind: 'stop'; readonly error: unknown };

/** Sends fail with these because of what they contain. Any other failure would hit every record. */
const invalidOutputCodes: ReadonlySet<ErrorCode> = new Set([
  'INVALID_RECORD',
  'INVALID_REQUEST',
  'INVALID_TIMESTAMP',
  'RECORD_TOO_LARGE',
  'SCHEMA_MISMATCH',
]);

export class TransformRecord implements RecordProgress {
  readonly #context: TransformContext;
  readonly #delivery: Delivery<ReadRecord>;
  /** As of the delivery, because a handler may seek. */
  readonly #origin: Pick<OwnedPartition, 'seekId' | 'epochs'>;
  #next: NextStep = { kind: 'handle', atMs: -Infinity };
  #failure: HandlerFailure | undefined;
  #isFinished = false;
  #isSuspect = false;
  /** The part of the current transaction that belongs to the latest attempt. */
  #part: Transaction | undefined;

  constructor(context: TransformContext, delivery: Delivery<ReadRecord>) {
    this.#context = context;
    this.#delivery = delivery;
    this.#origin = { seekId: delivery.owned.seekId, epochs: delivery.owned.epochs };
  }

  get key(): Buffer | null {
    return this.#delivery.item.key;
  }

  get isFinished(): boolean {
    return this.#isFinished;
  }

  get hasOutput(): boolean {
    return this.#part?.isUsed === true;
  }

  /** It has interrupted a transaction, so it gets one to itself. Others then never repeat their work for it. */
  get isSuspect(): boolean {
    return this.#isSuspect;
  }

  /** The consumer is closing or has lost the partition, so the record is left to its next owner. */
  get isCancelled(): boolean {
    return this.#context.pipeline.source.isFinished || isSuperseded(this.#delivery);
  }

  /** The time until the next attempt. */
  get delayMs(): number {
    const { clock } = this.#context.client.runtime;
    return this.#next.kind === 'handle' ? Math.max(0, this.#next.atMs - clock.now()) : 0;
  }

  /** Throws if the record has failed for good and has no dead letter. */
  throwIfStopped(): void {
    if (this.#next.kind === 'stop') throw this.#next.error;
  }

  /** Forgets the previous transaction. */
  reset(): void {
    this.#isFinished = false;
    this.#part = undefined;
  }

  /** Handles the record, with as many attempts as fit in the transaction. Never rejects. */
  async run(transaction: Transaction, openedAtMs: number): Promise<void> {
    const { clock } = this.#context.client.runtime;
    while (!this.isCancelled) {
      const part = transaction.createPart();
      this.#part = part;
      try {
        await this.#attempt(part);
        this.#isFinished = true;
        return;
      } catch (error) {
        part.discard();
        // After a failed send, the handler's error is a consequence. `blameOutput` judges the send.
        if (part.failures.length > 0 || this.isCancelled) return;
        this.#fail(error);
      }
      const delayMs = this.delayMs;
      if (
        this.#next.kind === 'stop' ||
        !canContinue(this, delayMs, clock.now() + delayMs - openedAtMs)
      ) {
        this.#isSuspect = true;
        return;
      }
      if (delayMs > 0) await sleep(clock, delayMs);
    }
  }

  /**
   * Call after an abort. Returns whether one of this record's sends was refused for its content. A
   * broker refuses whole batches, so that counts as a failure only if the record was alone.
   */
  blameOutput(wasAlone: boolean): boolean {
    const refusal = this.#part?.failures.find(
      (error) => error instanceof HighwaterError && invalidOutputCodes.has(error.code),
    );
    if (refusal === undefined) return false;
    this.#isSuspect = true;
    if (wasAlone) this.#fail(refusal);
    return true;
  }

  stageOffset(transaction: Transaction): void {
    const { item, owned, offset } = this.#delivery;
    const upTo = {
      offset: offsetAfter(offset, 1),
      leaderEpoch: leaderEpoch(Math.max(0, item.leaderEpoch)),
    };
    this.#context.pipeline.committer.stage(transaction, owned, upTo, this.#origin);
  }

  onCommitted(): void {
    const { item, owned, tracker, offset } = this.#delivery;
    const { client, policy } = this.#context;
    owned.finish(tracker, offset);
    if (this.#next.kind === 'dead-letter') policy.reportDeadLetter(item, this.#failure?.error);
    else client.counters.recordsHandled++;
  }

  abandon(): void {
    const { owned, tracker, offset } = this.#delivery;
    owned.abandon(tracker, offset);
  }

  #attempt(part: Transaction): unknown {
    if (this.#next.kind !== 'dead-letter') return this.#context.handler(this.#delivery.item, part);
    const [copy] = this.#next.copies;
    if (copy !== undefined) void part.send(copy);
    return undefined;
  }

  #fail(error: unknown): void {
    const { policy } = this.#context;
    if (this.#next.kind !== 'dead-letter') this.#next = this.#afterHandlerFailure(error);
    else if (this.#next.copies.length > 1)
      this.#next = { kind: 'dead-letter', copies: this.#next.copies.slice(1) };
    else
      this.#next = {
        kind: 'stop',
        error: policy.deadLetterError(this.#delivery.item, this.#failure?.error, error),
      };
  }

  #afterHandlerFailure(error: unknown): NextStep {
    const { client, policy } = this.#context;
    const { item } = this.#delivery;
    const nowMs = client.runtime.clock.now();
    const { attempt = 0, firstFailureMs = nowMs } = this.#failure ?? {};
    this.#failure = { error, attempt: attempt + 1, firstFailureMs };
    const delayMs = policy.scheduleRetry(item, this.#failure);
    if (delayMs !== undefined) {
      client.counters.handlerRetries++;
      return { kind: 'handle', atMs: nowMs + delayMs };
    }
    const copies = policy.deadLettersFor(item, error);
    return copies
      ? { kind: 'dead-letter', copies }
      : { kind: 'stop', error: policy.fatalError(item, error) };
  }
}
