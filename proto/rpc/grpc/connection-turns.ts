/**
 * How long callers may hold the event loop (row F29). Each message is bounded by itself, but hundreds of calls can
 * be complete at once, on one connection or on as many, and one write holds thousands of messages. What comes once
 * the callers have had their time waits for a later turn: timers and peers go first, so the node keeps its lease.
 * The connections that wait take turns, so one with many calls delays the others by one.
 *
 * Invariant: while something waits, only the connection that has waited longest begins a turn, with what it has
 * had waiting longest; so no call starves another.
 */
import { limits } from '../../model/limits.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ServerHttp2Stream } from './server-internals.ts';

/** Does the work at once, unless the callers have had their time. */
export type InTurn = (work: () => void) => void;

/** Of what waits no more is tried in a turn: a try costs a callback, also where no time is left for it. */
const triesMax = 1_024;

/**
 * All connections of a server share the time of a turn. But messages that wait keep their memory: where that
 * `isShort`, each connection has the time for itself, and nobody is refused for what others made wait.
 */
export function turnsByConnection(
  clock: Clock,
  isShort: () => boolean,
): (stream: ServerHttp2Stream) => InTurn {
  const shared = new ConnectionTurns(clock);
  const known = new WeakMap<object, ConnectionTurns>();
  return (stream) => {
    const connection = stream.session ?? stream;
    const own = known.get(connection) ?? new ConnectionTurns(clock);
    known.set(connection, own);
    return (work) => (isShort() ? own : shared).run(connection, work);
  };
}

class ConnectionTurns {
  readonly #clock: Clock;
  /** By connection, the next one first. Few entries a call: it asks for its next message when it has the last. */
  readonly #waiting = new Map<object, (() => void)[]>();
  #waitingCount = 0;
  /** Undefined: nothing was done in this turn. */
  #begunMs: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  run(connection: object, work: () => void): void {
    const isBehindOthers = this.#begunMs === undefined && this.#waitingCount > 0;
    if (!isBehindOthers && this.#takeTime()) return work();
    const waiting = this.#waiting.get(connection) ?? [];
    waiting.push(work);
    this.#waiting.set(connection, waiting);
    this.#waitingCount++;
  }

  #takeTime(): boolean {
    const nowMs = this.#clock.now();
    if (this.#begunMs !== undefined) return nowMs - this.#begunMs < limits.rpcTurnMs;
    this.#begunMs = nowMs;
    this.#clock.soon(() => this.#endTurn());
    return true;
  }

  /** Each in a callback of its own, so that what its promises go on to do is counted before the next. */
  #endTurn(): void {
    this.#begunMs = undefined;
    for (let left = Math.min(this.#waitingCount, triesMax); left > 0; left--)
      this.#clock.soon(() => {
        if (this.#takeTime()) this.#runNext();
      });
  }

  #runNext(): void {
    const [next] = this.#waiting;
    if (next === undefined) return;
    const [connection, waiting] = next;
    const work = waiting.shift();
    this.#waitingCount--;
    this.#waiting.delete(connection);
    if (waiting.length > 0) this.#waiting.set(connection, waiting);
    work?.();
  }
}
