/**
 * The one queue of the active controller: decide, propose, await the commit, answer.
 *
 * Requests that wait together are decided one on top of the other and become one entry of the quorum,
 * so a flush serves all of them. Nothing is answered before its commit, refusals included where they
 * rest on a change that is not committed yet (rule B4.18); where nothing was to commit, a majority
 * confirms a refusal: who has lost its lead may refuse what a later controller has granted. A leadership
 * that ends leaves every undecided request with an unknown outcome; the image they were decided on is
 * dropped.
 *
 * What clients ask for waits behind everything else, and has a bound of its own: a heartbeat that waited
 * behind the changes of all brokers' clients would come back after the lease that it was to renew. Nor do
 * their decisions keep the event loop: one may go through every partition, and without records it awaits no commit.
 */
import type { MetadataImage } from '../proto/metadata/image.ts';
import { encodeRecords, type MetadataRecord } from '../proto/metadata/records.ts';
import { replay } from '../proto/metadata/replay.ts';
import { HighwaterError } from '../proto/model/errors.ts';
import { limits } from '../proto/model/limits.ts';
import { type Revision, revision } from '../proto/model/offset.ts';
import type { Clock } from '../proto/runtime/clock.ts';
import { yieldToEventLoop } from '../proto/runtime/time-slicing.ts';
import type { Decided, EventDraft, Outcome, Refused } from './state/core/decision.ts';

/** What the queue stands on: the committed image and a way to commit more. */
export interface MetadataLog {
  readonly clock: Pick<Clock, 'now' | 'soon'>;
  readonly image: MetadataImage;
  /** This controller leads and has applied everything before its term. */
  readonly isActive: boolean;
  /** Resolves to the index once the entry is committed and applied here. */
  propose(data: Uint8Array): Promise<number>;
  /** Resolves once a majority, asked after the call, has confirmed the lead (rule B4.14). */
  confirm(): Promise<unknown>;
  /** Called once the events' change is committed. */
  onCommitted(events: readonly EventDraft[], at: Revision): void;
}

export interface Committed<Response> {
  readonly response: Response;
  /** The revision of the change; for a decision without records, that of the image it was made on. */
  readonly revision: Revision;
  /** The decision had records, so others may be due on what it left. */
  readonly isChange: boolean;
}

export type Decision<Response> = (image: MetadataImage) => Outcome<Response>;

interface Waiting {
  readonly decide: Decision<unknown>;
  readonly resolve: (committed: Committed<unknown>) => void;
  readonly reject: (error: HighwaterError) => void;
}

/** Decisions in one entry, and bytes after which none is added; the others wait for the next. */
const batchMax = 1_000;
const batchBytes = 1024 * 1024;
const waitingMax = 10_000;

export class DecisionQueue {
  readonly #ground: MetadataLog;
  readonly #ofCluster: Waiting[] = [];
  readonly #ofClients: Waiting[] = [];
  #isRunning = false;
  /** What the decisions for clients and their replay have taken since the event loop was last left to others. */
  #clientsMs = 0;

  constructor(ground: MetadataLog) {
    this.#ground = ground;
  }

  decide<Response>(decide: Decision<Response>): Promise<Committed<Response>> {
    return this.#join(this.#ofCluster, decide);
  }

  decideForClient<Response>(decide: Decision<Response>): Promise<Committed<Response>> {
    return this.#join(this.#ofClients, decide);
  }

  /** Resolves once a majority has confirmed that what was decided without a change still holds. */
  async confirm(): Promise<void> {
    await this.#ground.confirm();
  }

  #join<Response>(line: Waiting[], decide: Decision<Response>): Promise<Committed<Response>> {
    if (!this.#ground.isActive) return Promise.reject(notActive());
    if (line.length >= waitingMax)
      return Promise.reject(
        new HighwaterError('OVERLOADED', 'too many changes wait for the quorum'),
      );
    return new Promise((resolve, reject) => {
      line.push({ decide, resolve: resolve as Waiting['resolve'], reject });
      if (!this.#isRunning) void this.#run();
    });
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#ofCluster.length + this.#ofClients.length > 0) {
      if (!this.#ground.isActive) {
        for (const line of [this.#ofCluster, this.#ofClients])
          for (const { reject } of line.splice(0)) reject(notActive());
        break;
      }
      await this.#runBatch();
      if (this.#isTurnOver) {
        await yieldToEventLoop(this.#ground.clock);
        this.#clientsMs = 0;
      }
    }
    this.#isRunning = false;
  }

  get #isTurnOver(): boolean {
    return this.#clientsMs >= limits.rpcTimeSliceMs;
  }

  async #runBatch(): Promise<void> {
    const { clock, image } = this.#ground;
    const batch = new Batch(image);
    while (batch.count < batchMax && !batch.isSealed && !this.#isTurnOver) {
      const line = this.#ofCluster.length > 0 ? this.#ofCluster : this.#ofClients;
      const next = line.shift();
      if (next === undefined) break;
      const startMs = clock.now();
      batch.add(next);
      if (line === this.#ofClients) this.#clientsMs += clock.now() - startMs;
    }
    if (batch.bytes === 0) {
      const at = this.#ground.image.revision;
      if (batch.events.length > 0) this.#ground.onCommitted(batch.events, at);
      batch.answer(at);
      // Nobody else waits for it: what is decided next stands on the same image.
      if (batch.hasRefusals) void this.#refuseConfirmed(batch);
      return;
    }
    try {
      const at = revision(await this.#ground.propose(batch.entry()));
      this.#ground.onCommitted(batch.events, at);
      batch.answer(at);
      batch.refuse();
    } catch (caught) {
      batch.fail(HighwaterError.from(caught));
    }
  }

  async #refuseConfirmed(batch: Batch): Promise<void> {
    try {
      await this.#ground.confirm();
      batch.refuse();
    } catch (caught) {
      batch.fail(HighwaterError.from(caught));
    }
  }
}

/** Decisions that become one change. */
class Batch {
  readonly events: EventDraft[] = [];
  /** Of all records. */
  bytes = 0;
  /** An incarnation's epoch is the revision of its commit, so nothing is decided on top of one. */
  isSealed = false;
  readonly #encoded: Uint8Array[] = [];
  #image: MetadataImage;
  readonly #decided: { readonly waiting: Waiting; readonly outcome: Decided<unknown> }[] = [];
  readonly #refused: { readonly waiting: Waiting; readonly outcome: Refused }[] = [];

  constructor(image: MetadataImage) {
    this.#image = image;
  }

  get count(): number {
    return this.#decided.length + this.#refused.length;
  }

  get hasRefusals(): boolean {
    return this.#refused.length > 0;
  }

  add(waiting: Waiting): void {
    let outcome: Outcome<unknown>;
    try {
      outcome = waiting.decide(this.#image);
    } catch (caught) {
      waiting.reject(HighwaterError.from(caught));
      return;
    }
    if (outcome.kind === 'refused') {
      this.#refused.push({ waiting, outcome });
      return;
    }
    if (outcome.records.length > 0 && !this.#follow(waiting, outcome.records)) return;
    this.#decided.push({ waiting, outcome });
    // One by one: there may be more than a call takes arguments.
    for (const event of outcome.events) this.events.push(event);
  }

  /** What comes next is decided on top of these records; false if they are bad. */
  #follow(waiting: Waiting, records: readonly MetadataRecord[]): boolean {
    const next = revision(this.#image.revision + 1);
    const { image, refused } = replay(this.#image, next, records);
    if (refused !== undefined) {
      // Every node would skip the whole change, and with it the other decisions of this batch.
      waiting.reject(new HighwaterError('INTERNAL', `a decision is bad: ${refused.reason}`));
      return false;
    }
    const encoded = encodeRecords(records);
    this.#encoded.push(encoded);
    this.bytes += encoded.length;
    this.#image = image;
    const isRegistration = records.some((one) => one.body?.kind === 'brokerRegistered');
    this.isSealed = isRegistration || this.bytes >= batchBytes;
    return true;
  }

  /** What is to be committed. */
  entry(): Uint8Array {
    const [only] = this.#encoded;
    return only !== undefined && this.#encoded.length === 1 ? only : Buffer.concat(this.#encoded);
  }

  answer(at: Revision): void {
    for (const { waiting, outcome } of this.#decided) {
      const { response, records } = outcome;
      waiting.resolve({ response, revision: at, isChange: records.length > 0 });
    }
  }

  refuse(): void {
    for (const { waiting, outcome } of this.#refused) {
      const { code, message, facts } = outcome;
      waiting.reject(new HighwaterError(code, message, { facts, outcome: 'not-written' }));
    }
  }

  /** Leaves what was answered before as it is. */
  fail(error: HighwaterError): void {
    for (const { waiting } of [...this.#decided, ...this.#refused]) waiting.reject(error);
  }
}

/** What only the active controller does was asked of another. */
export function notActive(): HighwaterError {
  return new HighwaterError('NOT_CONTROLLER', 'this controller is not the active one');
}
