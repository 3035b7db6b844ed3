/** Estimates the round trip of a connection, for the timeouts that must follow the distance. */

/** A longer time is a stall rather than a distance, and must not stretch timeouts without bound. */
export const maxRoundTripMs = 1_000;

/**
 * The shortest of the latest samples. A pause, a busy event loop or a queue can only lengthen a
 * sample, so the shortest is the closest to the network's own delay. The estimate falls at once, and
 * rises when a whole window has been slower.
 */
export class RoundTripEstimate {
  readonly #samplesMs: number[] = [];
  readonly #windowSize: number;
  #ms = 0;

  /** The default is a few seconds of heartbeats. */
  constructor(windowSize = 16) {
    this.#windowSize = windowSize;
  }

  /** 0 before the first sample. */
  get ms(): number {
    return this.#ms;
  }

  /** False while a single stall could account for every sample. */
  get isSettled(): boolean {
    return this.#samplesMs.length === this.#windowSize;
  }

  add(sampleMs: number): void {
    if (this.isSettled) this.#samplesMs.shift();
    this.#samplesMs.push(sampleMs);
    this.#ms = Math.min(...this.#samplesMs);
  }
}

/**
 * How long the network can take to replace a connection that was reset. The other end learns of the
 * reset in half a round trip. TCP takes one, TLS up to two, and our own handshake and the first
 * message one and a half. The sixth is for jitter.
 */
export function reconnectMs(roundTripMs: number): number {
  return 6 * roundTripMs;
}
