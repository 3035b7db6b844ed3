/**
 * Serializes all metadata changes on the active controller: decide, propose, await the commit,
 * respond.
 *
 * Queued decisions are batched into one Raft entry, and each sees the records of those before it.
 * No response is sent before the batch commits. That includes rejections, which may depend on
 * uncommitted records (rule invisible-until-committed). If a batch has no records, a majority must confirm leadership
 * before its rejections are sent, because a deposed controller could reject what its successor has
 * granted. Losing leadership fails the batch in flight with an unknown outcome.
 *
 * Client requests have a separate, lower-priority queue, so that they cannot delay a
 * failover. They are also time-sliced: a decision may scan every partition, and
 * one without records never yields for a commit.
 */
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { encodeChange, type MetadataRecord } from '../../proto/metadata/records.ts';
import { replay } from '../../proto/metadata/replay.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type Revision, revision } from '../../proto/model/offset.ts';
import { beginActivity } from '../../proto/runtime/activity.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { type Lane, schedulerOf } from '../../proto/runtime/scheduler.ts';
import { withIsrChanges } from '../events/core/isr-changes.ts';
import type { Decided, EventDraft, Outcome, Rejection } from './core/decision.ts';

/** The replicated metadata log, as the queue needs it. */
export interface MetadataLog {
  readonly clock: Clock;
  readonly image: MetadataImage;
  /** This controller leads and has applied everything before its term. */
  readonly isActive: boolean;
  /** Resolves to the index once the entry is committed and applied here. */
  propose(data: Uint8Array): Promise<number>;
  /** Resolves once a majority has confirmed leadership after this call (rule reads-need-a-majority). */
  confirm(): Promise<unknown>;
  /** Receives a batch's events after it has committed. */
  onCommitted(events: readonly EventDraft[], committedAt: Revision): void;
}

export interface Committed<Response> {
  readonly response: Response;
  /** The revision of the change, or of the image that was read if there were no records. */
  readonly revision: Revision;
  /** Whether the decision wrote records. */
  readonly isChange: boolean;
}

export type Decision<Response> = (image: MetadataImage) => Outcome<Response>;

interface QueuedDecision {
  readonly decide: Decision<unknown>;
  readonly resolve: (committed: Committed<unknown>) => void;
  readonly reject: (error: HighwaterError) => void;
}

/** A batch is closed when it reaches either of these two limits. Each node applies it in one tick. */
const maxBatchDecisions = 1_000;
const maxBatchBytes = 64 * 1024;
const maxQueueLength = 10_000;

export class DecisionQueue {
  readonly #log: MetadataLog;
  readonly #clusterQueue: QueuedDecision[] = [];
  readonly #clientQueue: QueuedDecision[] = [];
  #isRunning = false;
  #committing: Batch | undefined;
  readonly #lane: Lane;
  /** Whether client requests wait for their next turn on the event loop. */
  #isYielding = false;

  constructor(log: MetadataLog) {
    this.#log = log;
    this.#lane = schedulerOf(log.clock).background;
  }

  /** The image as it will be if the batch in flight commits. */
  get pendingImage(): MetadataImage {
    return this.#committing?.image ?? this.#log.image;
  }

  decide<Response>(decide: Decision<Response>): Promise<Committed<Response>> {
    return this.#enqueue(this.#clusterQueue, decide);
  }

  decideForClient<Response>(decide: Decision<Response>): Promise<Committed<Response>> {
    return this.#enqueue(this.#clientQueue, decide);
  }

  /**
   * Confirms leadership with a majority, proving that a read-only decision saw current metadata.
   */
  async confirm(): Promise<void> {
    await this.#log.confirm();
  }

  #enqueue<Response>(
    queue: QueuedDecision[],
    decide: Decision<Response>,
  ): Promise<Committed<Response>> {
    if (!this.#log.isActive) return Promise.reject(notActiveError());
    if (queue.length >= maxQueueLength)
      return Promise.reject(
        new HighwaterError(
          'OVERLOADED',
          `the controller already has ${maxQueueLength} requests queued; retry later`,
        ),
      );
    return new Promise((resolve, reject) => {
      queue.push({ decide, resolve: resolve as QueuedDecision['resolve'], reject });
      if (!this.#isRunning) void this.#run();
    });
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#clusterQueue.length > 0 || (this.#clientQueue.length > 0 && !this.#isYielding)) {
      if (!this.#log.isActive) {
        for (const queue of [this.#clusterQueue, this.#clientQueue])
          for (const { reject } of queue.splice(0)) reject(notActiveError());
        break;
      }
      await this.#runBatch();
    }
    this.#isRunning = false;
  }

  /** Cluster decisions go first, and never wait for a turn. */
  #takeNext(): QueuedDecision | undefined {
    if (this.#clusterQueue.length > 0) return this.#clusterQueue.shift();
    if (this.#clientQueue.length === 0 || this.#isYielding) return undefined;
    if (!this.#lane.mustYield()) return this.#clientQueue.shift();
    this.#isYielding = true;
    this.#lane.soon(() => {
      this.#isYielding = false;
      if (!this.#isRunning) void this.#run();
    });
    return undefined;
  }

  async #runBatch(): Promise<void> {
    beginActivity('controller-decision');
    const batch = new Batch(this.#log.image);
    while (batch.count < maxBatchDecisions && !batch.isSealed) {
      const next = this.#takeNext();
      if (next === undefined) break;
      batch.add(next);
    }
    if (!batch.hasRecords) {
      const committedAt = this.#log.image.revision;
      if (batch.events.length > 0) this.#log.onCommitted(batch.events, committedAt);
      batch.sendResponses(committedAt);
      // The next batch need not wait for this, because the image has not changed.
      if (batch.hasRejections) void this.#confirmAndReject(batch);
      return;
    }
    this.#committing = batch;
    try {
      const committedAt = revision(await this.#log.propose(batch.encode()));
      this.#log.onCommitted(batch.events, committedAt);
      batch.sendResponses(committedAt);
      batch.sendRejections();
    } catch (caught) {
      batch.fail(HighwaterError.from(caught));
    }
    this.#committing = undefined;
  }

  async #confirmAndReject(batch: Batch): Promise<void> {
    try {
      await this.#log.confirm();
      batch.sendRejections();
    } catch (caught) {
      batch.fail(HighwaterError.from(caught));
    }
  }
}

/** Decisions that are committed as one Raft entry. */
class Batch {
  readonly events: EventDraft[] = [];
  #bytes = 0;
  #isSealed = false;
  readonly #encoded: Uint8Array[] = [];
  #image: MetadataImage;
  readonly #decided: { readonly request: QueuedDecision; readonly outcome: Decided<unknown> }[] =
    [];
  readonly #rejected: { readonly request: QueuedDecision; readonly outcome: Rejection }[] = [];

  constructor(image: MetadataImage) {
    this.#image = image;
  }

  get image(): MetadataImage {
    return this.#image;
  }

  get hasRecords(): boolean {
    return this.#bytes > 0;
  }

  /** Whether the batch accepts no more decisions. */
  get isSealed(): boolean {
    return this.#isSealed;
  }

  get count(): number {
    return this.#decided.length + this.#rejected.length;
  }

  get hasRejections(): boolean {
    return this.#rejected.length > 0;
  }

  add(request: QueuedDecision): void {
    let outcome: Outcome<unknown>;
    try {
      outcome = request.decide(this.#image);
    } catch (caught) {
      request.reject(HighwaterError.from(caught));
      return;
    }
    if (outcome.kind === 'rejected') {
      this.#rejected.push({ request, outcome });
      return;
    }
    const before = this.#image;
    if (outcome.records.length > 0 && !this.#applyRecords(request, outcome.records)) return;
    this.#decided.push({ request, outcome });
    // Avoid `push(...events)`, which can exceed the argument limit.
    for (const event of withIsrChanges(before, outcome)) this.events.push(event);
  }

  /**
   * Applies records to the batch's image. If they are invalid, rejects the request and returns
   * false.
   */
  #applyRecords(request: QueuedDecision, records: readonly MetadataRecord[]): boolean {
    const next = revision(this.#image.revision + 1);
    const { image, rejected } = replay(this.#image, next, records);
    if (rejected !== undefined) {
      // Every node would skip the whole change, and with it the other decisions of this batch.
      request.reject(
        new HighwaterError(
          'INTERNAL',
          `the controller produced an invalid metadata change: ${rejected.reason}`,
        ),
      );
      return false;
    }
    let encoded: Uint8Array;
    try {
      encoded = encodeChange(records);
    } catch (caught) {
      request.reject(HighwaterError.from(caught));
      return false;
    }
    this.#encoded.push(encoded);
    this.#bytes += encoded.length;
    this.#image = image;
    // A broker epoch is the revision of its registration, which is unknown until the commit. No
    // further decision may build on it.
    const isRegistration = records.some(({ body }) => body?.kind === 'brokerRegistered');
    this.#isSealed = isRegistration || this.#bytes >= maxBatchBytes;
    return true;
  }

  encode(): Uint8Array {
    const [only] = this.#encoded;
    return only !== undefined && this.#encoded.length === 1 ? only : Buffer.concat(this.#encoded);
  }

  sendResponses(committedAt: Revision): void {
    for (const { request, outcome } of this.#decided) {
      const { response, records } = outcome;
      request.resolve({ response, revision: committedAt, isChange: records.length > 0 });
    }
  }

  sendRejections(): void {
    for (const { request, outcome } of this.#rejected) {
      const { code, message, details } = outcome;
      request.reject(new HighwaterError(code, message, { details, outcome: 'not-written' }));
    }
  }

  /** Rejects every request that has not been settled yet. */
  fail(error: HighwaterError): void {
    for (const { request } of [...this.#decided, ...this.#rejected]) request.reject(error);
  }
}

export function notActiveError(): HighwaterError {
  return new HighwaterError('NOT_CONTROLLER', 'this node is not the active controller');
}
