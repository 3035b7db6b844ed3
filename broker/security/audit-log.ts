/**
 * Records logins, denials and administrative changes as structured log lines.
 *
 * Clients can cause these at will, so each kind has its own rate limit, and one source gets only a
 * share of it. A flood of one kind or from one source therefore cannot hide the others.
 */

import type { Acl } from '../../proto/model/acls.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { LogFields, Logger } from '../../proto/runtime/logger.ts';
import type { Principal } from './authenticator.ts';

const kinds = {
  login: { perSecond: 1_000, message: 'A client signed in.' },
  'login-failed': { perSecond: 200, message: 'A client failed to sign in.' },
  denied: { perSecond: 200, message: 'A request was denied.' },
  change: { perSecond: 10_000, message: 'An administrative change was applied.' },
  'change-failed': { perSecond: 200, message: 'An administrative change failed.' },
  // Not counted as a failure, or a client could hide a change by cancelling it among a few invalid ones.
  'change-in-doubt': {
    perSecond: 10_000,
    message: 'An administrative change may have been applied.',
  },
} as const;

type AuditKind = keyof typeof kinds;

const sourceShare = 0.1;
/** Enough for a request with a thousand ACLs. */
const maxRequestLength = 256 * 1024;
const maxFailedRequestLength = 1024;

/** Counts the events of one kind, and limits how many are logged each second. */
class EventCounter {
  total = 0;
  dropped = 0;
  #second = 0;
  #logged = 0;
  readonly #loggedBySource = new Map<string, number>();

  admit(source: string, nowMs: number, limit: number): boolean {
    const second = Math.floor(nowMs / 1_000);
    if (second !== this.#second) {
      this.#second = second;
      this.#logged = 0;
      this.#loggedBySource.clear();
    }
    this.total++;
    const fromSource = this.#loggedBySource.get(source) ?? 0;
    if (this.#logged >= limit || fromSource >= limit * sourceShare) {
      this.dropped++;
      return false;
    }
    this.#logged++;
    this.#loggedBySource.set(source, fromSource + 1);
    return true;
  }
}

export class AuditLog {
  readonly #logger: Logger;
  readonly #clock: Clock;
  readonly #counters = new Map(Object.keys(kinds).map((kind) => [kind, new EventCounter()]));

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger;
    this.#clock = clock;
  }

  /** The events of each kind since start-up, and how many of them were not logged. */
  get counts(): ReadonlyMap<string, { readonly total: number; readonly dropped: number }> {
    return this.#counters;
  }

  login({ name, host }: Principal, mechanism: string): void {
    this.#write('login', name, { principal: name, host, mechanism });
  }

  /** Pass `user` only if such a user exists: an unknown name may be a misplaced password. */
  loginFailed(host: string, mechanism: string, user?: string): void {
    this.#write('login-failed', host, { principal: user, host, mechanism });
  }

  denial(
    { name, host, onBehalfOf }: Principal,
    denied: Pick<Acl, 'operation' | 'resourceType' | 'resourceName'>,
  ): void {
    this.#write('denied', name, { principal: name, host, onBehalfOf, ...denied });
  }

  /** Runs an authorized change and records its outcome. Bytes in `request` are never logged. */
  async change<Result>(
    { name, host, onBehalfOf }: Principal,
    action: string,
    request: object,
    apply: () => Promise<Result>,
  ): Promise<Result> {
    const fields = { principal: name, host, onBehalfOf, action };
    try {
      const result = await apply();
      this.#write('change', name, { ...fields, request: summarize(request, maxRequestLength) });
      return result;
    } catch (caught) {
      const { code, mayHaveBeenApplied } = HighwaterError.from(caught);
      const maxLength = mayHaveBeenApplied ? maxRequestLength : maxFailedRequestLength;
      this.#write(mayHaveBeenApplied ? 'change-in-doubt' : 'change-failed', name, {
        ...fields,
        request: summarize(request, maxLength),
        code,
      });
      throw caught;
    }
  }

  #write(kind: AuditKind, source: string, fields: LogFields): void {
    const { perSecond, message } = kinds[kind];
    const counter = this.#counters.get(kind);
    if (counter?.admit(source, this.#clock.now(), perSecond))
      this.#logger.info(`audit-${kind}`, message, { ...fields, sequence: counter.total });
  }
}

/** Returns the request as plain data, or as truncated JSON text if it is too long. */
function summarize(request: object, maxLength: number): unknown {
  const data = withoutBytes(request);
  const text = JSON.stringify(data);
  return text.length <= maxLength ? data : `${text.slice(0, maxLength)}…`;
}

function withoutBytes(value: unknown): unknown {
  if (typeof value === 'bigint') return String(value);
  if (typeof value !== 'object' || value === null) return value;
  if (value instanceof Uint8Array) return '(hidden)';
  if (Array.isArray(value)) return value.map(withoutBytes);
  const entries: Iterable<[unknown, unknown]> =
    value instanceof Map ? value : Object.entries(value);
  return Object.fromEntries(
    Array.from(entries, ([key, item]) => [String(key), withoutBytes(item)]),
  );
}
