/**
 * Records logins, denials and administrative changes as structured log lines.
 *
 * Clients can cause these at will, so each kind has its own rate limit, and one source gets only a
 * share of it. A flood of one kind or from one source therefore cannot hide the others.
 *
 * A change that may have been applied is never dropped or cut short. A long request continues on
 * further lines, and a client that exceeds a limit waits for its response instead.
 */

import type { Acl } from '../../proto/model/access/acls.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { invariant } from '../../proto/model/invariant.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { LogFields, Logger } from '../../proto/runtime/logger.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { TokenBucket } from '../../proto/runtime/token-bucket.ts';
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
/** Characters of a request per line. Log collectors split or discard much longer lines. */
const partLength = 16 * 1024;
/** The longest value that a change can store. */
const maxStringLength = limits.maxKafkaStringBytes;
/** The pace of long requests and of changes over their limit, which keeps the log's buffer from overflowing. */
const pacedLengthPerSecond = 4 * 1024 * 1024;
const lineOverheadLength = 256;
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
    if (this.#logged >= limit || fromSource >= limit * sourceShare) return false;
    this.#logged++;
    this.#loggedBySource.set(source, fromSource + 1);
    return true;
  }
}

export class AuditLog {
  readonly #logger: Logger;
  readonly #clock: Clock;
  readonly #pace: TokenBucket;
  readonly #counters = new Map(Object.keys(kinds).map((kind) => [kind, new EventCounter()]));

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger;
    this.#clock = clock;
    this.#pace = new TokenBucket(clock, pacedLengthPerSecond, 10);
  }

  /** The events of each kind since start-up, and how many of them were not logged. */
  get counts(): ReadonlyMap<string, { readonly total: number; readonly dropped: number }> {
    return this.#counters;
  }

  login({ name, host }: Principal, mechanism: string): void {
    this.#write('login', name, { principal: name, host, mechanism });
  }

  /** Pass `user` only if such a user exists: an unknown name may be a misplaced password. */
  loginFailed(host: string, mechanism: string, code = 'UNAUTHENTICATED', user?: string): void {
    this.#write('login-failed', host, { principal: user, host, mechanism, code });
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
    let result: Result;
    try {
      result = await apply();
    } catch (caught) {
      const { code, mayHaveBeenApplied } = HighwaterError.from(caught);
      if (mayHaveBeenApplied)
        await this.#writeInFull('change-in-doubt', name, { ...fields, code }, request);
      else this.#write('change-failed', name, { ...fields, request: summarize(request), code });
      throw caught;
    }
    await this.#writeInFull('change', name, fields, request);
    return result;
  }

  #write(kind: AuditKind, source: string, fields: LogFields): void {
    const { perSecond, message } = kinds[kind];
    const counter = this.#counter(kind);
    if (counter.admit(source, this.#clock.now(), perSecond))
      this.#logger.info(`audit-${kind}`, message, { ...fields, sequence: counter.total });
    else counter.dropped++;
  }

  /** Logs the request as data if it fits on one line, and otherwise as numbered parts of its JSON text. */
  async #writeInFull(
    kind: AuditKind,
    source: string,
    fields: LogFields,
    request: object,
  ): Promise<void> {
    const { perSecond, message } = kinds[kind];
    const counter = this.#counter(kind);
    const isWithinLimit = counter.admit(source, this.#clock.now(), perSecond);
    const sequence = counter.total;
    let part = 0;
    for (const { text, isLast } of jsonParts(request, partLength)) {
      const isWhole = ++part === 1 && isLast;
      const content = isWhole
        ? { request: JSON.parse(text) as unknown }
        : { requestText: text, part, isLast };
      this.#logger.info(`audit-${kind}`, message, { ...fields, ...content, sequence });
      if (!isWhole || !isWithinLimit) await this.#pace.take(lineOverheadLength + text.length);
      if (!isLast) await schedulerOf(this.#clock).background.yield();
    }
  }

  #counter(kind: AuditKind): EventCounter {
    const counter = this.#counters.get(kind);
    invariant(counter !== undefined, 'every kind of event has a counter');
    return counter;
  }
}

/** Returns a failed request as plain data, or as the start of its JSON text if it is too long. */
function summarize(request: object): unknown {
  const [first] = jsonParts(request, maxFailedRequestLength);
  return first?.isLast ? JSON.parse(first.text) : `${first?.text}…`;
}

/** Serializes lazily. A small request can repeat one long name for each of thousands of partitions. */
function* jsonParts(request: object, length: number): Generator<{ text: string; isLast: boolean }> {
  let text = '';
  for (const token of jsonTokens(request))
    for (text += token; text.length > length; text = text.slice(length))
      yield { text: text.slice(0, length), isLast: false };
  yield { text, isLast: true };
}

function* jsonTokens(value: unknown): Generator<string, void, void> {
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array)
    return yield scalarJson(value);
  const isList = Array.isArray(value);
  const entries: Iterable<[unknown, unknown]> =
    isList || value instanceof Map ? value.entries() : Object.entries(value);
  let separator = '';
  yield isList ? '[' : '{';
  for (const [key, item] of entries) {
    if (item === undefined) continue;
    yield isList ? separator : `${separator}${scalarJson(String(key))}:`;
    yield* jsonTokens(item);
    separator = ',';
  }
  yield isList ? ']' : '}';
}

function scalarJson(value: unknown): string {
  if (value instanceof Uint8Array) return '"(hidden)"';
  if (typeof value === 'bigint') return `"${value}"`;
  const isLong = typeof value === 'string' && value.length > maxStringLength;
  return JSON.stringify(isLong ? `${value.slice(0, maxStringLength)}…` : value) ?? 'null';
}
