/**
 * Holds or delays a node's incoming events while preserving their order. After `end`, events are
 * dropped.
 */
import type { Clock } from '../../../proto/runtime/clock.ts';

interface QueuedEvent {
  readonly dueAt: number;
  readonly deliver: () => void;
}

export class InputGate {
  readonly #clock: Clock;
  readonly #queue: QueuedEvent[] = [];
  readonly #onHold = new Set<(isHeld: boolean) => void>();
  #delayMs = 0;
  #isHeld = false;
  #isEnded = false;
  #isDraining = false;

  /** `clock` must keep running while the node is paused. */
  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isHeld(): boolean {
    return this.#isHeld;
  }

  /** True if an event would be delivered immediately. */
  get isOpen(): boolean {
    return !this.#isHeld && !this.#isEnded && this.#delayMs === 0 && this.#queue.length === 0;
  }

  /** Runs `deliver` now, or queues it. */
  pass(deliver: () => void): void {
    if (this.isOpen && !this.#isDraining) return deliver();
    if (this.#isEnded) return;
    this.#queue.push({ dueAt: this.#clock.now() + this.#delayMs, deliver });
    if (this.#delayMs > 0) this.#clock.after(this.#delayMs, () => this.#drain());
  }

  /**
   * Lets a source pause while the gate is held, keeping the queue short. Returns an unsubscriber.
   */
  watch(onHold: (isHeld: boolean) => void): () => void {
    this.#onHold.add(onHold);
    return () => this.#onHold.delete(onHold);
  }

  hold(): void {
    this.#isHeld = true;
    for (const onHold of this.#onHold) onHold(true);
  }

  release(): void {
    this.#isHeld = false;
    this.#drain();
    for (const onHold of this.#onHold) onHold(false);
  }

  /** Delays later events by `ms`. 0 removes the delay. */
  delay(ms: number): void {
    this.#delayMs = ms;
    this.#drain();
  }

  end(): void {
    this.#isEnded = true;
    this.#queue.length = 0;
    this.#onHold.clear();
  }

  #drain(): void {
    if (this.#isDraining) return;
    this.#isDraining = true;
    try {
      for (;;) {
        const [first] = this.#queue;
        if (first === undefined || this.#isHeld) return;
        const remainingMs = first.dueAt - this.#clock.now();
        if (remainingMs > 0 && this.#delayMs > 0) return;
        this.#queue.shift();
        first.deliver();
      }
    } finally {
      this.#isDraining = false;
    }
  }
}
