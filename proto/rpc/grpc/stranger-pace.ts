/**
 * How many calls strangers may begin in one turn of the event loop (row F35). A call is set up as its headers are read,
 * which costs a tenth of a millisecond even where it is refused, and every connection is read before a timer runs.
 * Headers cannot be made to wait, so who floods loses its connection; new ones are accepted one in a turn.
 *
 * Invariant: a connection that had a known caller is never closed for it, nor one with a single call in the turn,
 * as a probe has, nor any while there is no flood.
 */
import { limits } from '../../model/limits.ts';
import type { Clock } from '../../runtime/clock.ts';
import type { Logger } from '../../runtime/logger.ts';
import type { ServerHttp2Stream } from './server-internals.ts';

type Session = NonNullable<ServerHttp2Stream['session']>;

const tellEveryMs = 60_000;

/** Of one server. */
export class StrangerPace {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #known = new WeakSet<Session>();
  /** How often each has called in this turn, and all together. */
  readonly #callers = new Map<Session, number>();
  #calls = 0;
  #toldMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  arrived({ session }: ServerHttp2Stream): void {
    if (session === undefined || this.#known.has(session)) return;
    // By then the library is done with the headers, and the caller is known if it ever will be.
    queueMicrotask(() => this.#count(session));
  }

  /** The caller of this stream is known. */
  vouchFor({ session }: ServerHttp2Stream): void {
    if (session !== undefined) this.#known.add(session);
  }

  #count(session: Session): void {
    if (this.#known.has(session)) return;
    if (this.#calls++ === 0) this.#clock.soon(() => this.#endTurn());
    const calls = (this.#callers.get(session) ?? 0) + 1;
    this.#callers.set(session, calls);
    if (
      !limits.maxRpcUnauthenticatedCallsPerTick.some(
        ({ all, own }) => this.#calls > all && calls > own,
      )
    )
      return;
    this.#tell();
    session.destroy();
  }

  #tell(): void {
    const nowMs = this.#clock.now();
    if (nowMs - this.#toldMs < tellEveryMs) return;
    this.#toldMs = nowMs;
    const message = 'Callers that are not known flood this node; their connections are closed.';
    this.#logger.warn('rpc-strangers-closed', message);
  }

  #endTurn(): void {
    this.#calls = 0;
    this.#callers.clear();
  }
}
