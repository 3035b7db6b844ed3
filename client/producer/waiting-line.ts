/**
 * Records that wait to be put into batches, in the order in which they were sent: for room, for their
 * topic or partition to be known, or for the next turn.
 *
 * Invariant: none overtakes what was sent to its partition before it.
 */
import type { Acks } from '../../proto/model/acks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Offset } from '../../proto/model/offset.ts';
import { Queue } from '../../proto/model/queue.ts';
import type { OpenBatch } from './open-batch.ts';
import type { ProducerRecord } from './record.ts';

/** How records were put into a batch: one behind the other, from an index on. */
export interface Placed {
  readonly open: OpenBatch;
  readonly index: number;
}

/** How records were sent, and who is told what becomes of them. */
export interface Sending {
  readonly acks: Acks;
  /** Why a record is not to be placed: it is none, or its caller has gone. */
  faultOf(record: ProducerRecord): HighwaterError | undefined;
  placed(place: Placed): void;
  /** So many of the records will not be placed. */
  failed(error: HighwaterError, count: number): void;
}

/** Records that were sent together. */
export interface SentRecords extends Sending {
  readonly records: readonly ProducerRecord[];
  /** By when they have their outcome; undefined: the time of each begins with its turn. */
  readonly deadlineMs: number | undefined;
  /** When they were sent: the time of each that names none. */
  readonly wallMs: number;
  /** All of them go into one batch of their own. */
  readonly together?: { readonly expectedOffset: Offset | undefined } | undefined;
}

/** An entry of the line. */
export interface Waiting {
  readonly sent: SentRecords;
  /** The record to be placed next. */
  next: number;
  /** Memory that is held only because it waits; 0 where the caller keeps the records anyway. */
  readonly bytes: number;
  /** The metadata was asked for what it names: what is not there now is refused. */
  isAsked?: boolean;
}

/** What a record names and the metadata does not show. */
export interface UnknownPlace {
  readonly topic: string;
  /** Undefined: the topic itself is not known. */
  readonly partition?: number | undefined;
}

/** A topic's name has no slash. */
export function nameOf({ topic, partition }: UnknownPlace): string {
  return partition === undefined ? topic : `${topic}/${partition}`;
}

export class WaitingLine {
  readonly #line = new Queue<Waiting>();
  /** Their place has become known: they were sent before everything else of it. */
  readonly #resolved = new Queue<Waiting>();
  readonly #byPlace = new Map<string, Waiting[]>();
  /** Flushes: how many entries are still before each. */
  #marks: { left: number; readonly resolve: () => void }[] = [];
  #onPlace: { readonly name: string; readonly resolve: () => void }[] = [];
  #bytes = 0;

  /** True if nothing waits that could be placed, given room. */
  get isEmpty(): boolean {
    return this.#line.length === 0 && this.#resolved.length === 0;
  }

  /** Memory that is held only because it waits. */
  get bytes(): number {
    return this.#bytes;
  }

  get first(): Waiting | undefined {
    return this.#resolved.at(0) ?? this.#line.at(0);
  }

  push(waiting: Waiting): void {
    this.#bytes += waiting.bytes;
    this.#line.push(waiting);
  }

  /** All of the first entry is placed or has failed. */
  shift(): void {
    const done = this.#resolved.shift() ?? this.#line.shift();
    this.#bytes -= done?.bytes ?? 0;
    if (this.#marks.length === 0) return;
    for (const mark of this.#marks) mark.left--;
    for (const mark of this.#marks) if (mark.left <= 0) mark.resolve();
    this.#marks = this.#marks.filter((mark) => mark.left > 0);
  }

  /** Fails what has found no room, or no place, in time; its turn passes it over. True while a place is waited for. */
  expire(nowMs: number): boolean {
    for (const line of [this.#resolved, this.#line])
      failLate(line, nowMs, 'there was no room for it');
    // The question for a place takes a whole time, of which a record may have spent some waiting for room.
    for (const [name, line] of this.#byPlace)
      failLate(line, nowMs, `nobody said whether there is ${JSON.stringify(name)}`);
    return this.#byPlace.size > 0;
  }

  /**
   * What others wait for, of that partition or its topic: what is sent to it waits behind them. Both are waited for
   * only if the topic has gone since the partition was asked for, which is then the older question.
   */
  awaited({ topic, partition }: UnknownPlace): UnknownPlace | undefined {
    if (this.#byPlace.size === 0) return undefined;
    return [{ topic, partition }, { topic }].find((place) => this.#byPlace.has(nameOf(place)));
  }

  /** The record waits until its place is known; false if others wait for that already. */
  pushUnknown(place: UnknownPlace, waiting: Waiting): boolean {
    this.#bytes += waiting.bytes;
    const others = this.#byPlace.get(nameOf(place));
    if (others === undefined) this.#byPlace.set(nameOf(place), [waiting]);
    else others.push(waiting);
    return others === undefined;
  }

  /** All that the metadata shows of the topic is known, or there is none. */
  placeResolved(place: UnknownPlace, error: HighwaterError | undefined): void {
    const name = nameOf(place);
    const waiting = this.#byPlace.get(name);
    if (waiting === undefined) return;
    this.#byPlace.delete(name);
    for (const one of waiting) {
      one.isAsked = true;
      if (error === undefined) this.#resolved.push(one);
      else this.#fail(one, error);
    }
    if (error === undefined) for (const mark of this.#marks) mark.left += waiting.length;
    const asked = this.#onPlace.filter((one) => one.name === name);
    this.#onPlace = this.#onPlace.filter((one) => one.name !== name);
    for (const one of asked) one.resolve();
  }

  /** Resolves when what waits at this moment has been placed or has failed. */
  async passed(): Promise<void> {
    // Whose turn has come may still have to wait for its place, and then has another turn.
    await this.#turnsOver();
    const names = [...this.#byPlace.keys()];
    // A place may have become known since the turns were counted.
    if (names.length === 0 && this.#resolved.length === 0) return;
    await Promise.all(
      names.map((name) => new Promise<void>((resolve) => this.#onPlace.push({ name, resolve }))),
    );
    await this.#turnsOver();
  }

  /** Resolves when everything that waits for its turn at this moment has had it. */
  async #turnsOver(): Promise<void> {
    if (this.isEmpty) return;
    const left = this.#resolved.length + this.#line.length;
    await new Promise<void>((resolve) => this.#marks.push({ left, resolve }));
  }

  /** Fails all that waits. */
  close(error: HighwaterError): void {
    const waiting = [...this.#resolved, ...this.#line, ...[...this.#byPlace.values()].flat()];
    this.#resolved.clear();
    this.#line.clear();
    this.#byPlace.clear();
    for (const one of waiting) this.#fail(one, error);
    for (const { resolve } of [...this.#marks, ...this.#onPlace]) resolve();
    this.#marks = [];
    this.#onPlace = [];
  }

  #fail({ sent, next, bytes }: Waiting, error: HighwaterError): void {
    this.#bytes -= bytes;
    sent.failed(error, sent.records.length - next);
  }
}

function failLate(line: Queue<Waiting> | readonly Waiting[], nowMs: number, why: string): void {
  for (let at = 0; at < line.length; at++) {
    const waiting = line.at(at) as Waiting;
    const { sent, next } = waiting;
    if (sent.deadlineMs === undefined || next === sent.records.length) continue;
    // Who came later has more time left.
    if (sent.deadlineMs > nowMs) return;
    waiting.next = sent.records.length;
    const message = `not delivered in time: ${why}`;
    const error = new HighwaterError('DEADLINE_EXCEEDED', message, { outcome: 'not-written' });
    sent.failed(error, sent.records.length - next);
  }
}
