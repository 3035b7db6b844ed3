/**
 * From records to batches, within the producer's memory.
 *
 * Invariants: (1) memory of batches is at most `bytesMax` and one batch; beyond it records wait, in the
 * order in which they came, and none overtakes; (2) records that wait hold at most as much again, or are
 * one, and beyond that a send is refused with OVERLOADED: a caller that awaits its sends, or `ready()`, never
 * meets it; (3) of many records that are sent at once a turn places only so many, so that what is full
 * leaves, and answers are heard, meanwhile.
 */
import type { Acks } from '../../proto/model/acks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Asked, OwnPlan } from './batch-plan.ts';
import { OpenBatches, type OpenBatchesOptions } from './open-batches.ts';
import { bytesOf, copyOf, type ProducerRecord } from './record.ts';
import { TurnShare } from './turn-share.ts';
import {
  type Placed,
  type Sending,
  type SentRecords,
  type UnknownPlace,
  type Waiting,
  type WaitingLine,
} from './waiting-line.ts';
import type { WrittenTopic } from './written-topic.ts';
import type { WrittenTopics } from './written-topics.ts';

/** `unknown-place`: ask the metadata first. `full`: wait for room. */
export type Placing = Placed | 'unknown-place' | 'full';

export interface RecordBufferOptions extends OpenBatchesOptions {
  readonly clock: Clock;
  readonly bytesMax: number;
  readonly line: WaitingLine;
  /** A topic or partition that is not known: `placeResolved` is called when the question is settled. */
  readonly placeWanted: (place: UnknownPlace) => void;
}

export class RecordBuffer {
  readonly #options: RecordBufferOptions;
  readonly #topics: WrittenTopics;
  readonly #batches: OpenBatches;
  readonly #line: WaitingLine;
  #bytesHeld = 0;
  #isPlacing = false;
  readonly #turn: TurnShare;
  #onRoom: (() => void)[] = [];
  #overloaded: HighwaterError | undefined;

  constructor(options: RecordBufferOptions, topics: WrittenTopics) {
    this.#options = options;
    this.#line = options.line;
    this.#topics = topics;
    this.#batches = new OpenBatches(options);
    this.#turn = new TurnShare(options.clock, () => this.drain());
  }

  /** False while records wait for room, or many for their topic. */
  get hasRoom(): boolean {
    return this.#isOpen && this.#line.bytes < this.#options.bytesMax / 2;
  }

  get #isOpen(): boolean {
    return this.#bytesHeld < this.#options.bytesMax && this.#line.isEmpty;
  }

  get bytesHeld(): number {
    return this.#bytesHeld;
  }

  /** Puts a record into a batch, if that can be done at once. Throws what is wrong with the record. */
  place(record: ProducerRecord, acks: Acks): Placing {
    if (!this.#isOpen) return 'full';
    if (this.#line.awaited(record) !== undefined) return 'unknown-place';
    const topic = this.#topics.of(record);
    if (topic === undefined) return 'unknown-place';
    const deadlineMs = this.#deadlineMs();
    return this.#batches.append(topic, record, { acks, deadlineMs }, this.#wallMs());
  }

  /** Puts records into batches, one after the other, behind what waits; over several turns if they are many. */
  placeAll(sent: Omit<SentRecords, 'deadlineMs' | 'wallMs'>): void {
    // Of any number of records each has its time from its turn on.
    const deadlineMs = sent.together === undefined ? undefined : this.#deadlineMs();
    const wallMs = this.#wallMs();
    this.#line.push({ sent: { ...sent, deadlineMs, wallMs }, next: 0, bytes: 0 });
    this.drain();
  }

  /** Keeps one record until it can be placed; throws OVERLOADED if too many wait. */
  wait(sent: Sending, record: ProducerRecord, reason: 'unknown-place' | 'full'): void {
    const { bytesMax } = this.#options;
    const bytes = bytesOf(record);
    if (this.#line.bytes > 0 && this.#line.bytes + bytes > bytesMax) {
      // One for all until there is room: with an error made for each, whoever sends too much never catches up.
      this.#overloaded ??= new HighwaterError(
        'OVERLOADED',
        'too many records wait for room: await send, or ready()',
        { facts: { bytesMax } },
      );
      throw this.#overloaded;
    }
    const times = { deadlineMs: this.#deadlineMs(), wallMs: this.#wallMs() };
    const waiting = { sent: { ...sent, ...times, records: [copyOf(record)] }, next: 0, bytes };
    if (reason === 'full') this.#line.push(waiting);
    else this.#awaitPlace(record, waiting);
  }

  /** Memory was taken or given back: what waits for room may find it. */
  bytesChanged(difference: number): void {
    this.#bytesHeld += difference;
    if (difference < 0) this.#turn.renewSoon();
  }

  /** As much of what waits is placed as there is room for, and as a turn may place. */
  drain(): void {
    // A partitioner has sent something: that has its turn behind the record which it was asked about.
    if (this.#isPlacing) return;
    this.#isPlacing = true;
    try {
      while (this.#line.first !== undefined && this.#placeOn(this.#line.first)) this.#line.shift();
    } finally {
      this.#isPlacing = false;
    }
    if (!this.hasRoom) return;
    this.#overloaded = undefined;
    const resolves = this.#onRoom;
    this.#onRoom = [];
    for (const resolve of resolves) resolve();
  }

  /** The metadata has answered about a topic: `error` if there is none. */
  placeResolved(place: UnknownPlace, error: HighwaterError | undefined): void {
    this.#line.placeResolved(place, error);
    this.drain();
  }

  /** Resolves when there is room for another record. */
  roomy(): Promise<void> {
    if (this.hasRoom) return Promise.resolve();
    return new Promise((resolve) => this.#onRoom.push(resolve));
  }

  /** Fails all that waits. */
  close(error: HighwaterError): void {
    this.#line.close(error);
    for (const resolve of this.#onRoom) resolve();
    this.#onRoom = [];
  }

  /** Places records of one entry; false if there is no room, or the turn has placed enough. */
  #placeOn(waiting: Waiting): boolean {
    const { sent } = waiting;
    const deadlineMs = sent.deadlineMs ?? this.#deadlineMs();
    while (waiting.next < sent.records.length) {
      if (this.#bytesHeld >= this.#options.bytesMax || this.#turn.isUsedUp) return false;
      const record = sent.records[waiting.next] as ProducerRecord;
      if (sent.together === undefined) this.#placeStretch(waiting, record, deadlineMs);
      else {
        waiting.next = sent.records.length;
        this.#placeTogether(waiting, record, { isExclusive: true, deadlineMs, ...sent.together });
      }
    }
    return true;
  }

  /** Places one record and those behind it that go along, or keeps it until its topic is known, or fails it. */
  #placeStretch(waiting: Waiting, first: ProducerRecord, deadlineMs: number): void {
    const { sent, bytes } = waiting;
    waiting.next++;
    try {
      const fault = sent.faultOf(first);
      if (fault !== undefined) throw fault;
      this.#turn.count(1, bytesOf(first));
      const topic = this.#topicOf(waiting, first);
      const { records, acks, wallMs } = sent;
      if (topic === undefined) {
        // It has waited already: it holds no more memory than before.
        const one = { ...sent, records: [first], deadlineMs };
        return this.#awaitPlace(first, { sent: one, next: 0, bytes });
      }
      const placed = this.#batches.append(topic, first, { acks, deadlineMs }, wallMs);
      const rest = { records, from: waiting.next, wallMs };
      waiting.next += this.#batches.extend(topic, placed.open, rest, this.#turn);
      sent.placed(placed);
    } catch (caught) {
      sent.failed(HighwaterError.from(caught), 1);
    }
  }

  /** Puts all records of an entry into one batch of their own, or keeps them until their topic is known, or fails them. */
  #placeTogether(
    waiting: Waiting,
    first: ProducerRecord,
    own: OwnPlan & Pick<Asked, 'deadlineMs'>,
  ): void {
    const { sent } = waiting;
    const { records, acks, wallMs } = sent;
    try {
      const fault = sent.faultOf(first);
      if (fault !== undefined) throw fault;
      const topic = this.#topicOf(waiting, first);
      if (topic === undefined) return this.#awaitPlace(first, { sent, next: 0, bytes: 0 });
      const plan = { acks, wallMs, ...own };
      const placed = this.#batches.appendTogether(topic, records, plan);
      this.#turn.count(records.length, placed.open.byteLength);
      sent.placed(placed);
    } catch (caught) {
      sent.failed(HighwaterError.from(caught), records.length);
    }
  }

  #topicOf({ isAsked }: Waiting, record: ProducerRecord): WrittenTopic | undefined {
    return this.#line.awaited(record) === undefined ? this.#topics.of(record, isAsked) : undefined;
  }

  #awaitPlace(record: ProducerRecord, waiting: Waiting): void {
    const place = this.#line.awaited(record) ?? this.#topics.unknownOf(record);
    if (this.#line.pushUnknown(place, waiting)) this.#options.placeWanted(place);
  }

  /** By when that has its outcome whose time begins now. Whole, since a fraction is an object of its own. */
  #deadlineMs(): number {
    return Math.ceil(this.#options.clock.now() + this.#options.deliveryTimeoutMs);
  }

  #wallMs(): number {
    return Math.floor(this.#options.clock.wall());
  }
}
