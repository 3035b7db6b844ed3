/** Keeps the messages of a run, and finds those that are on their way at any moment. */
import type { Arrival, Message } from '../../lesson-messages.ts';
import { countUntil } from './moments.ts';

export interface Flight {
  readonly message: Message;
  /** Set if the message has just been dropped. */
  readonly droppedAtMs: number | undefined;
}

interface Journey {
  readonly atMs: number;
  readonly message: Message;
  arrival?: Arrival;
}

const blockSize = 256;
/** A dropped message stays in the picture for this long. */
const droppedMs = 300;

export class Traffic {
  /** The messages other than heartbeats, in time order. */
  readonly messages: Message[] = [];
  readonly #journeys: Journey[] = [];
  readonly #open = new Map<number, Journey>();
  /**
   * The journeys that were open when each block began. A message can wait at a cut for minutes, so
   * without these a search would have to go back to the start.
   */
  readonly #carried: Journey[][] = [];

  /** Takes facts in time order. */
  add(fact: Message | Arrival): void {
    if (fact.kind === 'arrival') {
      const journey = this.#open.get(fact.id);
      if (journey !== undefined) journey.arrival = fact;
      this.#open.delete(fact.id);
      return;
    }
    if (this.#journeys.length % blockSize === 0) this.#carried.push([...this.#open.values()]);
    const journey = { atMs: fact.atMs, message: fact };
    this.#journeys.push(journey);
    this.#open.set(fact.id, journey);
    if (fact.type !== 'heartbeat') this.messages.push(fact);
  }

  /** Oldest first. */
  flightsAt(atMs: number, showsHeartbeats: boolean): Flight[] {
    const count = countUntil(this.#journeys, atMs);
    const block = Math.max(0, Math.ceil(count / blockSize) - 1);
    return [...(this.#carried[block] ?? []), ...this.#journeys.slice(block * blockSize, count)]
      .filter(({ message }) => showsHeartbeats || message.type !== 'heartbeat')
      .flatMap(({ message, arrival }): Flight[] => {
        if (arrival === undefined || arrival.atMs > atMs)
          return [{ message, droppedAtMs: undefined }];
        const isShown = arrival.isDropped && atMs < arrival.atMs + droppedMs;
        return isShown ? [{ message, droppedAtMs: arrival.atMs }] : [];
      });
  }

  /** When the first message after this time leaves. */
  nextDepartureMs(atMs: number, showsHeartbeats: boolean): number {
    const sent = showsHeartbeats ? this.#journeys : this.messages;
    return sent[countUntil(sent, atMs)]?.atMs ?? Infinity;
  }
}
