/**
 * Adds the client's password or token to every call. A token that comes from a function is renewed
 * in the background, so that calls never wait for the identity provider.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import { isLoopback, parseHostPort } from '../../proto/model/network/host-port.ts';
import { withHeaders } from '../../proto/rpc/channel-headers.ts';
import { abortError } from '../../proto/runtime/abort.ts';
import { DeadlineTimer } from '../../proto/runtime/clock.ts';
import type { RpcConnector } from '../../proto/runtime/rpc.ts';
import { waitUntil } from '../../proto/runtime/wait-until.ts';
import { formatBasicCredentials } from '../../proto/security/authorization-header.ts';
import type { ClientLog } from '../client-log.ts';
import type { ClientRuntime } from './connection-pool.ts';
import { observeConnector } from './observed-connector.ts';

/** How a client signs in: with a user and password, or with a token. */
export interface CredentialOptions {
  /** The user to sign in as, together with `password`. */
  readonly user?: string | undefined;
  /** The user's password. It is sent only over TLS or to this machine. */
  readonly password?: string | undefined;
  /**
   * Sends the password to other machines even without TLS. The brokers must allow that too.
   * @defaultValue false
   */
  readonly allowPlaintextPassword?: boolean;
  /**
   * A bearer token, or a function that fetches one. The function is called again halfway to the
   * token's expiry, at least every five minutes, and after a broker has rejected the token.
   * @defaultValue no token
   */
  readonly token?: string | (() => string | Promise<string>) | undefined;
}

const renewal = { minMs: 1_000, maxMs: 300_000, timeoutMs: 10_000 } as const;
const expectedHeaderText = 'expected printable ASCII without leading or trailing whitespace';

export class ClientCredentials {
  readonly #options: CredentialOptions;
  readonly #runtime: ClientRuntime;
  readonly #log: ClientLog;
  readonly #timer: DeadlineTimer;
  readonly #closed = new AbortController();
  #header: string | undefined;
  /** By the wall clock. Infinite unless the token is renewable and states its expiry. */
  #expiresAtMs = Number.POSITIVE_INFINITY;
  #isRenewing = false;
  #failures = 0;

  constructor(options: CredentialOptions, runtime: ClientRuntime, log: ClientLog) {
    const { user, password = '', token } = options;
    this.#options = options;
    this.#runtime = runtime;
    this.#log = log;
    this.#timer = new DeadlineTimer(runtime.clock, () => void this.#renew());
    if (user !== undefined) this.#header = formatBasicCredentials({ user, password });
    if (typeof token === 'string') this.#header = `Bearer ${token}`;
  }

  /** Calls the token function, if there is one, and schedules the next call. */
  async fetchToken(timeoutMs: number, signal: AbortSignal = this.#closed.signal): Promise<void> {
    const { token: source } = this.#options;
    if (typeof source !== 'function') return;
    const { clock } = this.#runtime;
    let isSettled = false;
    const fetching = Promise.resolve()
      .then(source)
      .finally(() => {
        isSettled = true;
      });
    const subscribe = (wake: () => void): undefined => void fetching.then(wake, wake);
    fetching.catch(() => undefined);
    await waitUntil(() => isSettled, {
      clock,
      deadlineMs: clock.now() + timeoutMs,
      signal,
      subscribe,
      pollMs: renewal.maxMs,
    }).catch(() => Promise.reject(abortError(signal)));
    if (!isSettled)
      throw new HighwaterError(
        'DEADLINE_EXCEEDED',
        `the token function did not return within ${timeoutMs} ms`,
      );
    // The cause stays out of the message, which is logged, because it may quote a client secret.
    const token = await fetching.catch((cause: unknown) =>
      Promise.reject(new HighwaterError('UNAUTHENTICATED', 'the token function failed', { cause })),
    );
    if (token === '' || !isHeaderText(token))
      throw new HighwaterError(
        'INVALID_CONFIG',
        `the token function returned an invalid token: ${expectedHeaderText}`,
      );
    this.#header = `Bearer ${token}`;
    this.#expiresAtMs = expiryOf(token);
    this.#renewAfter((this.#expiresAtMs - clock.wall()) / 2);
  }

  /** Returns a connector whose calls carry the current credentials. */
  attachTo(connector: RpcConnector): RpcConnector {
    if (this.#options.user === undefined && this.#options.token === undefined) return connector;
    const observed = observeConnector(connector, (address) => {
      const expiresAtMs = this.#expiresAtMs;
      return {
        onFailure: (error) =>
          error.code === 'UNAUTHENTICATED' ? this.#onRejected(error, address, expiresAtMs) : error,
      };
    });
    return {
      connect: (address, purpose) => {
        const channel = observed.connect(address, purpose);
        if (this.#withholdsPassword(address)) return channel;
        return withHeaders(channel, () => ({ authorization: this.#header ?? '' }));
      },
    };
  }

  close(): void {
    this.#closed.abort();
    this.#timer.cancel();
  }

  /** Decided for each address, because a bootstrap broker on loopback may advertise remote ones. */
  #withholdsPassword(address: string): boolean {
    const { user, allowPlaintextPassword } = this.#options;
    return (
      user !== undefined &&
      allowPlaintextPassword !== true &&
      this.#runtime.isEncrypted !== true &&
      !isLoopback(parseHostPort(address)?.host ?? address)
    );
  }

  #onRejected(error: HighwaterError, address: string, expiresAtMs: number): HighwaterError {
    if (this.#withholdsPassword(address))
      return new HighwaterError(
        'UNAUTHENTICATED',
        `the password was not sent to ${address}, because the connection has no TLS; set tls (--tls-ca) or allowPlaintextPassword (--allow-plaintext-password)`,
      );
    if (typeof this.#options.token === 'function') this.#renewAfter(0);
    if (this.#runtime.clock.wall() < expiresAtMs) return error;
    // Retriable, so that producers and consumers outlast an outage of the identity provider.
    return new HighwaterError(
      'CONNECTION_LOST',
      'the token has expired, and the token function has not returned a new one',
      { cause: error, outcome: 'not-written' },
    );
  }

  #renewAfter(delayMs: number): void {
    if (this.#closed.signal.aborted) return;
    this.#timer.arm(
      this.#runtime.clock.now() + Math.min(Math.max(delayMs, renewal.minMs), renewal.maxMs),
    );
  }

  async #renew(): Promise<void> {
    if (this.#isRenewing) return;
    this.#isRenewing = true;
    try {
      await this.fetchToken(renewal.timeoutMs);
      this.#failures = 0;
    } catch (caught) {
      if (this.#failures++ === 0 && !this.#closed.signal.aborted)
        this.#log.warn(
          'HIGHWATER_TOKEN_NOT_RENEWED',
          `Could not renew the token, so the previous one stays in use: ${HighwaterError.from(caught).message}`,
        );
      this.#renewAfter(this.#failures * renewal.minMs);
    } finally {
      this.#isRenewing = false;
    }
  }
}

/** Describes the first invalid option without quoting it, because errors end up in logs. */
export function findInvalidCredentials({
  user,
  password,
  token,
}: CredentialOptions): string | undefined {
  if (user === undefined && password === undefined)
    return token === undefined || typeof token === 'function' || isHeaderText(token)
      ? undefined
      : `token: ${expectedHeaderText}`;
  if (token !== undefined) return 'set either a token, or a user and password';
  if (typeof user !== 'string' || typeof password !== 'string')
    return 'user and password must be set together, as strings';
  return /^[^:]+$/.test(user) ? undefined : 'user: expected a name without a colon';
}

export function isHeaderText(text: unknown): boolean {
  return typeof text === 'string' && /^[ -~]*$/.test(text) && text.trim() === text;
}

/** Reads the expiry of a JWT without verifying it. Infinite for any other token. */
function expiryOf(token: string): number {
  try {
    const { exp } = JSON.parse(Buffer.from(token.split('.')[1] ?? '', 'base64url').toString()) as {
      exp?: unknown;
    };
    return typeof exp === 'number' ? 1_000 * exp : Number.POSITIVE_INFINITY;
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}
