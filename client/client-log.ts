/** Sends the client's diagnostics to the user's logger or, without one, to process warnings. */

import { HighwaterError } from '../proto/model/errors.ts';
import type { Clock } from '../proto/runtime/clock.ts';
import type { LogFields } from '../proto/runtime/logger.ts';
import { formatValue } from './validation.ts';

/** The part of a pino logger that the client uses. `console` and Fastify's `app.log` also fit. */
export interface ClientLogger {
  /** Receives each retry. */
  debug(fields: object, message: string): void;
  /** Receives rebalances, coordinator changes and dead letters. */
  info(fields: object, message: string): void;
  /** Receives problems that fail no call. `fields.code` identifies the problem. */
  warn(fields: object, message: string): void;
}

export interface LogRuntime {
  readonly clock: Clock;
  /** Reports problems that no request fails with. */
  readonly warn?: (text: string, options: { code: string; detail?: string }) => void;
}

export type WarningCode = `HIGHWATER_${string}`;

/** How long an operation may wait before a warning. A normal failover takes less. */
export const stallMs = 5_000;
const repeatMs = 60_000;
const levels = ['debug', 'info', 'warn'] as const;

export class ClientLog {
  readonly #runtime: LogRuntime;
  readonly #logger: ClientLogger | false | undefined;
  /** When each recent periodic warning was logged, oldest first. */
  readonly #warnedMs = new Map<string, number>();

  constructor(runtime: LogRuntime, logger: ClientLogger | false | undefined) {
    if (logger !== undefined && logger !== false) validateLogger(logger);
    this.#runtime = runtime;
    this.#logger = logger;
  }

  debug(message: string, fields: LogFields): void {
    this.#write('debug', message, fields);
  }

  info(message: string, fields: LogFields): void {
    this.#write('info', message, fields);
  }

  /** Of the fields, a process warning shows only `detail`. */
  warn(code: WarningCode, message: string, fields: LogFields = {}): void {
    if (this.#logger !== undefined) return this.#write('warn', message, { code, ...fields });
    const { detail } = fields;
    this.#runtime.warn?.(message, typeof detail === 'string' ? { code, detail } : { code });
  }

  /** Warns at most once a minute for each combination of code, `group`, `topic` and `schedule`. */
  warnPeriodically(code: WarningCode, message: string, fields: LogFields): void {
    const nowMs = this.#runtime.clock.now();
    for (const [key, warnedMs] of this.#warnedMs) {
      if (nowMs - warnedMs < repeatMs) break;
      this.#warnedMs.delete(key);
    }
    const key = JSON.stringify([code, fields['group'], fields['topic'], fields['schedule']]);
    if (this.#warnedMs.has(key)) return;
    this.#warnedMs.set(key, nowMs);
    this.warn(code, message, fields);
  }

  /** Warns that a request has been failing for a long time, with the error of an attempt. */
  warnStalledRequest(method: string, err: HighwaterError | undefined): void {
    const message = `The ${method} request is still being retried: ${describeCause(err)}`;
    this.warnPeriodically('HIGHWATER_REQUEST_STALLED', message, { method, err });
  }

  warnUnfinishedClose(subject: string): void {
    this.warn(
      'HIGHWATER_CLOSE_TIMED_OUT',
      `${subject} closed before its handlers had finished; their records will be delivered again. To wait longer, raise closeTimeoutMs.`,
    );
  }

  #write(level: keyof ClientLogger, message: string, fields: LogFields): void {
    if (this.#logger === undefined || this.#logger === false) return;
    try {
      this.#logger[level](fields, message);
    } catch {
      // A broken logger must not interrupt a send or a rebalance.
    }
  }
}

/** Explains a wait by the error of its last attempt, if there was one. */
export function describeCause(
  error: { readonly code: string; readonly message: string } | undefined,
): string {
  return error === undefined ? 'no response yet' : `${error.message} [${error.code}]`;
}

function validateLogger(logger: ClientLogger | null): void {
  const missing = levels.find((level) => typeof logger?.[level] !== 'function');
  if (missing === undefined) return;
  throw new HighwaterError(
    'INVALID_CONFIG',
    `logger ${formatValue(logger)} has no ${missing} method: expected false, or an object with the methods ${levels.join(', ')}`,
  );
}
