/**
 * How long the messages of one connection may hold the event loop (row F29). Each is bounded by itself, but
 * hundreds of calls can be complete at once, and one write holds thousands of messages. What comes once the
 * connection has had its time waits for a later turn; timers and other connections go first.
 *
 * Invariant: while something waits, only what has waited longest begins a turn; so no call starves another.
 */
import { limits } from '../../model/limits.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ServerHttp2Stream } from './server-internals.ts';

/** Gives all streams of a connection the same turns. */
export function turnsByConnection(clock: Clock): (stream: ServerHttp2Stream) => ConnectionTurns {
  const known = new WeakMap<object, ConnectionTurns>();
  return (stream) => {
    const connection = stream.session ?? stream;
    const turns = known.get(connection) ?? new ConnectionTurns(clock);
    known.set(connection, turns);
    return turns;
  };
}

export class ConnectionTurns {
  readonly #clock: Clock;
  /** One entry a call at most: a call asks for its next message when it has the last. */
  readonly #waiting: (() => void)[] = [];
  /** Undefined: nothing was done in this turn. */
  #begunMs: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Does the work at once, unless the connection has had its time. */
  run(work: () => void): void {
    const isBehindOthers = this.#begunMs === undefined && this.#waiting.length > 0;
    if (!isBehindOthers && this.#takeTime()) work();
    else this.#waiting.push(work);
  }

  #takeTime(): boolean {
    const nowMs = this.#clock.now();
    if (this.#begunMs !== undefined) return nowMs - this.#begunMs < limits.rpcConnectionTurnMs;
    this.#begunMs = nowMs;
    this.#clock.soon(() => this.#endTurn());
    return true;
  }

  /** Each in a callback of its own, so that what its promises go on to do is counted before the next. */
  #endTurn(): void {
    this.#begunMs = undefined;
    for (let left = this.#waiting.length; left > 0; left--)
      this.#clock.soon(() => {
        if (this.#takeTime()) this.#waiting.shift()?.();
      });
  }
}
