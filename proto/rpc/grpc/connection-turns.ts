/**
 * How long callers may hold the event loop (row F29). Each message is bounded by itself, but hundreds of calls can
 * be complete at once, on one connection or on as many, and one write holds thousands of messages. What comes once
 * the callers have had their time waits for a later turn: timers and peers go first, so the node keeps its lease.
 * Of the connections that wait, the one that has had the least time is next. Going round by calls would let one with
 * many quick calls fall ever further behind; a whole turn for each would keep a heartbeat waiting for seconds.
 * But a share among hundreds is less than a modest caller needs, and one pause of the process uses it up for seconds.
 * So some turns go by age, to what has waited longest: a wait is bounded by what was there before it.
 *
 * Invariant: while something waits, only what waits begins a turn. No connection is more than a turn's time
 * ahead of or behind the level of those that are served, and its own work keeps its order; so no call starves another.
 */
import { limits } from '../../model/limits.ts';
import type { Clock } from '../../runtime/clock.ts';
import type { ServerHttp2Stream } from './server-internals.ts';

/** Does the work at once, unless the callers have had their time. */
export type InTurn = (work: () => void) => void;

/** Holds work for its turn, and lets go of all that it refers to if its call is over before that (row F1). */
export class WaitingWork {
  #work: (() => void) | undefined;

  constructor(work: () => void) {
    this.#work = work;
  }

  readonly run = (): void => {
    const work = this.#work;
    this.drop();
    work?.();
  };

  drop(): void {
    this.#work = undefined;
  }
}

/** Of what waits no more is tried in a turn: a try costs a callback, also where no time is left for it. */
const triesMax = 1_024;
/** What a new connection is taken to have had: were it nothing, clients that dial again and again would always be next. */
const newcomerMs = 5;
/** One turn in so many goes by age. No more: one connection with a long line can have all of those. */
const byAgeEvery = 4;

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

interface Line {
  /** Few entries a call: it asks for its next message when it has the last. */
  readonly works: { readonly run: () => void; readonly ticket: number }[];
  /** Time that its work took after waiting; it counts only beside that of the others. */
  hadMs: number;
}

const hadMsOf = (line: Line): number => line.hadMs;
const firstTicketOf = (line: Line): number => line.works[0]?.ticket ?? 0;

class ConnectionTurns {
  readonly #clock: Clock;
  readonly #lines = new WeakMap<object, Line>();
  readonly #waiting = new Set<Line>();
  #waitingCount = 0;
  #tickets = 0;
  /** Those that something has waited for. */
  #turns = 0;
  /** The most that a line had had when it was next for having had the least. */
  #levelMs = 0;
  #served: { readonly line: Line; readonly sinceMs: number } | undefined;
  /** Undefined: nothing was done in this turn. */
  #begunMs: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  run(connection: object, work: () => void): void {
    const isBehindOthers = this.#begunMs === undefined && this.#waitingCount > 0;
    if (!isBehindOthers && this.#takeTime()) return work();
    const line = this.#lines.get(connection) ?? { works: [], hadMs: this.#levelMs + newcomerMs };
    this.#lines.set(connection, line);
    // Who has asked for little goes first, but saves up no more than a turn.
    line.hadMs = Math.max(line.hadMs, this.#levelMs - limits.rpcTimeSliceMs);
    line.works.push({ run: work, ticket: this.#tickets++ });
    this.#waiting.add(line);
    this.#waitingCount++;
  }

  #takeTime(): boolean {
    const nowMs = this.#clock.now();
    if (this.#begunMs !== undefined) return nowMs - this.#begunMs < limits.rpcTimeSliceMs;
    this.#begunMs = nowMs;
    this.#clock.soon(() => this.#endTurn());
    return true;
  }

  /** Each in a callback of its own, so that what its promises go on to do is counted before the next. */
  #endTurn(): void {
    this.#begunMs = undefined;
    if (this.#waitingCount === 0) return;
    this.#turns++;
    for (let left = Math.min(this.#waitingCount, triesMax); left > 0; left--)
      this.#clock.soon(() => {
        this.#charge();
        if (this.#takeTime()) this.#runNext();
      });
    this.#clock.soon(() => this.#charge());
  }

  #runNext(): void {
    let line: Line | undefined;
    const isByAge = this.#turns % byAgeEvery === 0;
    const rank = isByAge ? firstTicketOf : hadMsOf;
    for (const one of this.#waiting) if (line === undefined || rank(one) < rank(line)) line = one;
    if (line === undefined) return;
    const work = line.works.shift();
    this.#waitingCount--;
    if (line.works.length === 0) this.#waiting.delete(line);
    if (!isByAge) this.#levelMs = Math.max(this.#levelMs, line.hadMs);
    this.#served = { line, sinceMs: this.#clock.now() };
    work?.run();
  }

  /** A turn ahead at most: the process may have stood still meanwhile, which is not the fault of who was served. */
  #charge(): void {
    if (this.#served === undefined) return;
    const { line, sinceMs } = this.#served;
    this.#served = undefined;
    const tookMs = this.#clock.now() - sinceMs;
    line.hadMs = Math.min(line.hadMs + tookMs, this.#levelMs + limits.rpcTimeSliceMs);
  }
}
