/**
 * Authenticates calls by their headers, before any message is read (rule invalid-credentials), and limits how many
 * a client can start and keep open.
 *
 * Without credentials, as in a probe, only the health service may be called. Even a rejected call
 * takes about 0.1 ms to set up, and Node reads every connection before it runs a timer. Headers
 * cannot be deferred, so a connection that floods the server with calls is closed (rule call-floods). So is one
 * that floods it with small data frames.
 *
 * Invariant: flood protection never closes a connection because of another principal's calls, or one
 * that starts a single call per tick, as a probe does.
 */

import { HighwaterError } from '../../model/errors.ts';
import type { LimitUsage } from '../../model/limits/limit-usage.ts';
import { limits } from '../../model/limits/limits.ts';
import type { Clock } from '../../runtime/clock.ts';
import type { Logger } from '../../runtime/logger.ts';
import { type BudgetAccount, MemoryBudget } from '../../runtime/memory-budget.ts';
import { RateLimitedLogger } from '../../runtime/rate-limited-logger.ts';
import { type ConnectionSlot, claimSlot } from '../../runtime/socket.ts';
import type { Payer } from '../../runtime/work-account.ts';
import { isAdministrative, mayHoldReserve } from '../administration.ts';
import type { IncomingCall } from '../transport.ts';
import { healthCheck, healthWatch } from './health.ts';
import type { ServerHttp2Stream } from './shims/server-internals.ts';

/**
 * Throws the error to reject the call with if it lacks valid credentials. If it returns a promise,
 * the call waits for that, and the function must limit how many do.
 */
export type AuthenticateCall = (call: IncomingCall) => Payer | Promise<Payer>;

interface AdmissionOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly authenticate: AuthenticateCall | undefined;
  readonly maxCalls: number;
  /** Called when there are too many unauthenticated health calls and eviction begins. */
  readonly onOverflow: (remote: string) => void;
}

type Session = NonNullable<ServerHttp2Stream['session']>;

/** An admitted call. Its account must be charged one unit while it is open. */
export interface AdmittedCall {
  /** Undefined for a health call without credentials, or on a server that asks for none. */
  readonly payer: Payer | undefined;
  readonly isAuthenticated: boolean;
  readonly account: BudgetAccount;
}

/** Counts for this tick, keyed by connection and by principal name ('' if not signed in). */
type TickCounts = Map<Session | string, number>;
type FloodTiers = readonly { readonly total: number; readonly perConnection: number }[];

interface Connection {
  readonly slot: ConnectionSlot;
  isTrusted: boolean;
}

export class CallAdmission {
  readonly #clock: Clock;
  readonly #logger: RateLimitedLogger;
  readonly #authenticate: AuthenticateCall | undefined;
  /** Open unauthenticated calls, at one unit each. */
  readonly #healthCalls: MemoryBudget;
  /** The other open calls. */
  readonly #calls: MemoryBudget;
  readonly #connections = new WeakMap<Session, Connection>();
  readonly #closeSignals = new WeakMap<Session, AbortSignal>();
  readonly #started: TickCounts = new Map();
  readonly #smallFrames: TickCounts = new Map();

  constructor({ clock, logger, authenticate, maxCalls, onOverflow }: AdmissionOptions) {
    this.#calls = new MemoryBudget(maxCalls);
    this.#clock = clock;
    this.#logger = new RateLimitedLogger(logger, clock, { windowMs: 60_000 });
    this.#authenticate = authenticate;
    this.#healthCalls = new MemoryBudget(limits.maxRpcUnauthenticatedCalls, onOverflow);
  }

  limitUsage(): LimitUsage {
    const { used, limit: max } = this.#calls;
    const fix = 'close unused clients, or give it a larger heap (--max-old-space-size)';
    return { limit: 'calls', scope: 'node', unit: 'open gRPC calls', used, max, fix };
  }

  onSession(session: Session, slot: ConnectionSlot): void {
    this.#connections.set(session, { slot, isTrusted: false });
  }

  slotOf(stream: ServerHttp2Stream | undefined): ConnectionSlot | undefined {
    return this.#connectionOf(stream)?.slot;
  }

  /** Must be called for every new HTTP/2 stream, including those that grpc-js rejects itself. */
  onStream({ session }: ServerHttp2Stream): void {
    if (session === undefined || this.#connections.get(session)?.isTrusted) return;
    // By the next microtask, grpc-js has processed the headers and `admit` has had its chance to
    // run.
    queueMicrotask(() => this.#checkForFlood(session));
  }

  /** Applies to trusted principals too, because a faulty client could otherwise cost the node its lease. */
  onSmallFrames(stream: ServerHttp2Stream | undefined, count: number): void {
    const session = stream?.session;
    if (session === undefined) return;
    if (!this.#exceeds(limits.maxRpcSmallFramesPerTick, this.#smallFrames, session, count)) return;
    this.#logger.warn(
      'rpc-frame-flood',
      'A client is flooding this node with small HTTP/2 frames; closing its busiest connections.',
      { principal: this.#principalOf(session) },
    );
    queueMicrotask(() => session.destroy());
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

  /** Returns a promise while the credentials are being verified. Never refuses a health call. */
  admit(
    call: IncomingCall,
    stream: ServerHttp2Stream | undefined,
    evict: () => void,
  ): AdmittedCall | Promise<AdmittedCall> {
    const isHealthCall = call.path === healthCheck.path || call.path === healthWatch.path;
    try {
      const result = this.#authenticate?.(call);
      if (!(result instanceof Promise)) return this.#admitFor(result, call, stream);
      if (!isHealthCall) return result.then((payer) => this.#admitFor(payer, call, stream));
      // A probe must not wait behind a flood of logins.
      result.catch(() => undefined);
    } catch (error) {
      if (!isHealthCall) throw error;
    }
    const account = this.#healthCalls.open(call.remote, undefined, evict);
    return { payer: undefined, isAuthenticated: false, account };
  }

  #admitFor(
    payer: Payer | undefined,
    { path }: IncomingCall,
    stream: ServerHttp2Stream | undefined,
  ): AdmittedCall {
    const { name = 'anonymous', isTrusted = true } = payer ?? {};
    const connection = this.#connectionOf(stream);
    if (connection !== undefined) {
      // On a full listener, these calls use the slots for signing in, and close at their deadline.
      if (isAdministrative(path)) connection.slot.claim(name, 'optional');
      else claimSlot(connection.slot, name);
      connection.isTrusted = isTrusted;
    }
    // A full budget has room for small principals, so administration counts as one of its own.
    const owner = mayHoldReserve(path) ? { name: `${name}\0administration` } : payer;
    const account = this.#calls.open(owner?.name ?? name, owner);
    if (account.hasRoom) return { payer, isAuthenticated: true, account };
    throw new HighwaterError(
      'OVERLOADED',
      `this broker has reached its limit of ${this.#calls.limit} open calls, and principal "${name}" has ${account.connectionUsed}; start fewer at a time`,
      { outcome: 'not-written' },
    );
  }

  #connectionOf(stream: ServerHttp2Stream | undefined): Connection | undefined {
    return stream?.session && this.#connections.get(stream.session);
  }

  #checkForFlood(session: Session): void {
    if (this.#connections.get(session)?.isTrusted) return;
    const principal = this.#principalOf(session);
    const tiers =
      principal === ''
        ? limits.maxRpcUnauthenticatedCallsPerTick
        : limits.maxRpcPrincipalCallsPerTick;
    if (!this.#exceeds(tiers, this.#started, session, 1)) return;
    if (principal === '')
      this.#logger.warn(
        'rpc-unauthenticated-flood',
        'Unauthenticated clients are flooding this node with calls; closing their connections.',
      );
    else
      this.#logger.warn(
        'rpc-call-flood',
        'A principal is flooding this node with calls; closing its busiest connections.',
        { principal },
      );
    session.destroy();
  }

  #principalOf(session: Session): string {
    return this.#connections.get(session)?.slot.name ?? '';
  }

  /** Adds to the counts of a connection and its principal, and returns whether they are a flood. */
  #exceeds(tiers: FloodTiers, counts: TickCounts, session: Session, added: number): boolean {
    if (counts.size === 0) this.#clock.soon(() => counts.clear());
    const principal = this.#principalOf(session);
    const own = (counts.get(session) ?? 0) + added;
    const all = (counts.get(principal) ?? 0) + added;
    counts.set(session, own).set(principal, all);
    return tiers.some(({ total, perConnection }) => all > total && own > perConnection);
  }
}
