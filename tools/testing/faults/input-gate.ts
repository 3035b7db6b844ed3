/** Holds a paused node's incoming events, and keeps their order. After `end`, events are dropped. */
export class InputGate {
  readonly #queue: (() => void)[] = [];
  readonly #onHold = new Set<(isHeld: boolean) => void>();
  #isHeld = false;
  #isEnded = false;
  #isDraining = false;

  get isHeld(): boolean {
    return this.#isHeld;
  }

  /** True if an event would be delivered immediately. */
  get isOpen(): boolean {
    return !this.#isHeld && !this.#isEnded && this.#queue.length === 0;
  }

  /** Runs `deliver` now, or queues it. */
  pass(deliver: () => void): void {
    if (this.isOpen && !this.#isDraining) return deliver();
    if (!this.#isEnded) this.#queue.push(deliver);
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

  end(): void {
    this.#isEnded = true;
    this.#queue.length = 0;
    this.#onHold.clear();
  }

  #drain(): void {
    if (this.#isDraining) return;
    this.#isDraining = true;
    try {
      while (!this.#isHeld && this.#queue.length > 0) this.#queue.shift()?.();
    } finally {
      this.#isDraining = false;
    }
  }
}
