/**
 * How long a broker has said nothing, and whether it lives: one that is silent for too long is asked a
 * question on the same connection. Kept over its connections, so that each may learn from the last; what
 * was learnt is forgotten once the broker has answered promptly for a while.
 */
import type { Clock } from '../../proto/runtime/clock.ts';
import type { RpcChannel, RpcHeaders } from '../../proto/runtime/rpc.ts';
import { answers } from './probe.ts';

/** So many times the silence that was asked for, at most. */
const patienceMax = 8;

export class BrokerSilence {
  readonly #clock: Clock;
  readonly #headers: RpcHeaders;
  readonly #shortestMs: number;
  readonly #longestMs: number;
  /** Grows when there was no answer: on a slow link a message takes long, and what follows waits for it. */
  #allowedMs: number;
  #isAsking = false;
  #sentMs = Number.NEGATIVE_INFINITY;
  #heardMs = Number.NEGATIVE_INFINITY;
  /** Since then every answer was prompt. */
  #promptSinceMs: number | undefined;

  constructor(clock: Clock, headers: RpcHeaders, allowedMs: number) {
    this.#clock = clock;
    this.#headers = headers;
    this.#allowedMs = allowedMs;
    this.#shortestMs = allowedMs;
    this.#longestMs = patienceMax * allowedMs;
  }

  /** Something is on its way to it, or a connection. */
  sent(nowMs: number): void {
    this.#sentMs = nowMs;
  }

  heard(): void {
    this.#answered(this.lastedMs(this.#clock.now()));
  }

  /** Since it last had something to answer, or answered. */
  lastedMs(nowMs: number): number {
    return nowMs - Math.max(this.#heardMs, this.#sentMs);
  }

  /** True if the silence was too long and goes on when the broker is asked. */
  async isEndless(nowMs: number, channel: RpcChannel): Promise<boolean> {
    if (this.#isAsking || this.lastedMs(nowMs) < this.#allowedMs) return false;
    this.#isAsking = true;
    const isAlive = await answers(channel, this.#headers, this.#allowedMs / 2);
    this.#isAsking = false;
    if (isAlive) this.#answered(this.#clock.now() - nowMs);
    // The question waits behind what was sent: an answer to that says as much.
    if (this.#heardMs >= nowMs) return false;
    this.#allowedMs = Math.min(2 * this.#allowedMs, this.#longestMs);
    this.#promptSinceMs = undefined;
    return true;
  }

  /** Patience that came of a cut would make every later one last so much longer. */
  #answered(afterMs: number): void {
    const nowMs = this.#clock.now();
    this.#heardMs = nowMs;
    if (this.#promptSinceMs === undefined || afterMs >= this.#shortestMs / 2)
      this.#promptSinceMs = nowMs;
    if (nowMs - this.#promptSinceMs >= this.#longestMs) this.#allowedMs = this.#shortestMs;
  }
}
