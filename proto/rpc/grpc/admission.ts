/**
 * Authenticates calls by their headers, before any message is read (rule F24), and limits what
 * unauthenticated clients can cost.
 *
 * They may call only the health service, because probes carry no credentials. Even a rejected call
 * takes about 0.1 ms to set up, and Node reads every connection before it runs a timer. Headers
 * cannot be deferred, so a connection that floods the server with calls is closed (rule F35).
 *
 * Invariant: flood protection never closes a connection that has made an authenticated call, or one
 * that starts a single call per tick, as a probe does.
 */

import { limits } from '../../model/limits.ts';
import type { Clock } from '../../runtime/clock.ts';
import type { Logger } from '../../runtime/logger.ts';
import { type BudgetAccount, MemoryBudget } from '../../runtime/memory-budget.ts';
import { RateLimitedLogger } from '../../runtime/rate-limited-logger.ts';
import type { IncomingCall } from '../transport.ts';
import { healthCheck, healthWatch } from './health.ts';
import type { ServerHttp2Stream } from './shims/server-internals.ts';

/**
 * Throws the error to reject the call with if it lacks valid credentials. If it returns a promise,
 * the call waits for that, and the function must limit how many do.
 */
export type AuthenticateCall = (call: IncomingCall) => unknown;

interface AdmissionOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly authenticate: AuthenticateCall | undefined;
  /** Called when there are too many unauthenticated health calls and eviction begins. */
  readonly onOverflow: (remote: string) => void;
}

type Session = NonNullable<ServerHttp2Stream['session']>;

export class CallAdmission {
  readonly #clock: Clock;
  readonly #logger: RateLimitedLogger;
  readonly #authenticate: AuthenticateCall | undefined;
  /** Open unauthenticated calls, at one unit each. */
  readonly #slots: MemoryBudget;
  readonly #authenticated = new WeakSet<Session>();
  readonly #closeSignals = new WeakMap<Session, AbortSignal>();
  /** Calls started in this tick by each unauthenticated connection. */
  readonly #callsBySession = new Map<Session, number>();
  #totalCalls = 0;

  constructor({ clock, logger, authenticate, onOverflow }: AdmissionOptions) {
    this.#clock = clock;
    this.#logger = new RateLimitedLogger(logger, clock, { windowMs: 60_000 });
    this.#authenticate = authenticate;
    this.#slots = new MemoryBudget(limits.maxRpcUnauthenticatedCalls, onOverflow);
  }

  /** Must be called for every new HTTP/2 stream, including those that grpc-js rejects itself. */
  onStream({ session }: ServerHttp2Stream): void {
    if (session === undefined || this.#authenticated.has(session)) return;
    // By the next microtask, grpc-js has processed the headers and `admit` has had its chance to
    // run.
    queueMicrotask(() => this.#checkForFlood(session));
  }

  /** A signal that aborts when the stream's connection closes. */
  connectionClosed(stream: ServerHttp2Stream | undefined): AbortSignal | undefined {
    const session = stream?.session;
    if (session === undefined) return undefined;
    if (!this.#closeSignals.has(session)) {
      const closed = new AbortController();
      session.once('close', () => closed.abort());
      this.#closeSignals.set(session, closed.signal);
    }
    return this.#closeSignals.get(session);
  }

  /**
   * Returns undefined for an authenticated call, and a promise while its credentials are being
   * verified. For an unauthenticated health call, returns an account that must be charged one unit
   * while the call is open. Throws for any other call.
   */
  admit(
    call: IncomingCall,
    stream: ServerHttp2Stream | undefined,
    evict: () => void,
  ): BudgetAccount | Promise<void> | undefined {
    const isHealthCall = call.path === healthCheck.path || call.path === healthWatch.path;
    try {
      const result = this.#authenticate?.(call);
      if (!(result instanceof Promise)) {
        this.#trust(stream);
        return undefined;
      }
      if (!isHealthCall) return result.then(() => this.#trust(stream));
      // A probe must not wait behind a flood of logins.
      result.catch(() => undefined);
    } catch (error) {
      if (!isHealthCall) throw error;
    }
    return this.#slots.open(call.remote, evict);
  }

  #trust(stream: ServerHttp2Stream | undefined): void {
    if (stream?.session !== undefined) this.#authenticated.add(stream.session);
  }

  #checkForFlood(session: Session): void {
    if (this.#authenticated.has(session)) return;
    if (this.#totalCalls++ === 0) this.#clock.soon(() => this.#endTick());
    const calls = (this.#callsBySession.get(session) ?? 0) + 1;
    this.#callsBySession.set(session, calls);
    const isFlooding = limits.maxRpcUnauthenticatedCallsPerTick.some(
      ({ total, perConnection }) => this.#totalCalls > total && calls > perConnection,
    );
    if (!isFlooding) return;
    this.#logger.warn(
      'rpc-unauthenticated-flood',
      'Unauthenticated clients are flooding this node with calls; closing their connections.',
    );
    session.destroy();
  }

  #endTick(): void {
    this.#totalCalls = 0;
    this.#callsBySession.clear();
  }
}
