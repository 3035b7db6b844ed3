/**
 * Adds passwords and OIDC tokens to the tokens file.
 *
 * Verifying them is slow and asynchronous, while every request is authenticated synchronously. A
 * listener therefore calls `prepare` first, which verifies a header once and caches its `Login`.
 */
import { createHmac, randomBytes } from 'node:crypto';
import { emptyImage } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import {
  parseBasicCredentials,
  parseBearerToken,
  type UserPassword,
} from '../../../proto/security/authorization-header.ts';
import type { NodeConfig } from '../../config/node-settings.ts';
import type { AuditLog } from '../audit-log.ts';
import {
  type Authenticator,
  type Credentials,
  type Identity,
  type Login,
  permissionsKey,
} from '../authenticator.ts';
import { LoginQueue, loginLimits } from './login-queue.ts';
import { isJwt, OidcVerifier } from './oidc.ts';
import { Passwords, type PasswordsOptions, WrongPassword } from './passwords.ts';
import { type AuthenticationPolicy, acceptsPasswordFrom } from './policy.ts';

interface LoginOptions extends PasswordsOptions {
  readonly tokensFile: Authenticator;
  readonly oidc: NodeConfig['oidc'];
  readonly audit: AuditLog;
  readonly clock: Clock;
  readonly logger: Logger;
}

const maxCachedLogins = 16_384;
/** A longer timer would overflow. Ending a stream early only makes its client reconnect. */
const maxWatchMs = 2 ** 31 - 1;

export class LoginAuthenticator implements Authenticator {
  readonly passwords: Passwords;
  readonly #options: LoginOptions;
  readonly #queue: LoginQueue;
  readonly #oidc: OidcVerifier | undefined;
  /** By a keyed hash of the header, so that no secret is retained. Oldest first. */
  readonly #cache = new Map<string, Login>();
  readonly #hashKey = randomBytes(32);
  readonly #verifying = new Map<string, Promise<Login>>();
  readonly #watches = new Map<() => void, Login>();
  #watchedUsers = emptyImage.users;

  constructor(options: LoginOptions) {
    this.#options = options;
    this.passwords = new Passwords(options);
    this.#queue = new LoginQueue(options.clock);
    this.#oidc =
      options.oidc &&
      new OidcVerifier({
        ...options,
        config: options.oidc,
        queue: this.#queue,
        onKeysLoaded: () => this.notifyRevoked(),
      });
  }

  /** Returns undefined if `authenticate` can already decide. Otherwise, it can once the promise resolves. */
  prepare(
    { headers }: Credentials,
    host: string,
    policy: AuthenticationPolicy,
  ): Promise<unknown> | undefined {
    const header = headers['authorization'];
    const basic = parseBasicCredentials(header);
    if (basic !== undefined && !acceptsPasswordFrom(policy, host)) {
      this.#options.audit.loginFailed(host, 'password');
      throw new HighwaterError(
        'UNAUTHENTICATED',
        'passwords are not accepted without TLS; use TLS, or set allow-plaintext-passwords on the nodes',
      );
    }
    const cached = this.#cached(header);
    if (cached !== undefined && this.#holds(cached)) return undefined;
    if (basic !== undefined)
      return this.audited(host, 'password', this.checkPassword(basic, host, header));
    const token = parseBearerToken(header);
    if (token === undefined || this.#verifierOf(token) === undefined) return undefined;
    return this.audited(host, 'token', this.checkToken(token, host, header));
  }

  authenticate(credentials: Credentials): Identity {
    const header = credentials.headers['authorization'];
    const login = credentials.login ?? this.#cached(header);
    // A password must never fall back to the rights of the client's certificate.
    if (login === undefined && parseBasicCredentials(header) === undefined)
      return this.#options.tokensFile.authenticate(credentials);
    if (login !== undefined && this.#holds(login)) return login.identity;
    throw new HighwaterError('UNAUTHENTICATED', 'the credentials have expired or were revoked');
  }

  find(name: string, source: string): readonly Identity[] {
    if (source === '') return [{ name, roles: [] }];
    return source === 'tokens-file'
      ? this.#options.tokensFile.find(name, source)
      : this.passwords.find(name, source === 'super-user');
  }

  watch(credentials: Credentials, onChanged: () => void): () => void {
    const { clock, tokensFile } = this.#options;
    const login = credentials.login ?? this.#cached(credentials.headers['authorization']);
    if (login === undefined) return tokensFile.watch?.(credentials, onChanged) ?? (() => undefined);
    const unwatch = (): void => {
      timer?.cancel();
      this.#watches.delete(notify);
    };
    const notify = (): void => {
      unwatch();
      onChanged();
    };
    const timer = Number.isFinite(login.expiresAtMs)
      ? clock.after(Math.min(Math.max(0, login.expiresAtMs - clock.now()), maxWatchMs), notify)
      : undefined;
    this.#watches.set(notify, login);
    return unwatch;
  }

  /** Ends the streams and requests of users who were deleted or have a new password. */
  onMetadataChanged(): void {
    const { users } = this.#options.image();
    if (users === this.#watchedUsers) return;
    this.#watchedUsers = users;
    this.notifyRevoked();
  }

  /** Tells the watchers of logins that no longer hold. Call it after the tokens file has been reloaded. */
  notifyRevoked(): void {
    for (const [notify, login] of this.#watches) if (login.isRevoked()) notify();
  }

  /** Downloads the OIDC provider's keys in the background. */
  refreshKeys(): void {
    void this.#oidc?.refreshKeys();
  }

  /** `secret` is the text in which the client sent the password, and identifies it in the cache. */
  checkPassword(
    given: UserPassword,
    host: string,
    secret = `\0${given.user}\0${given.password}`,
  ): Promise<Login> {
    return this.#verifyOnce(secret, host, () =>
      this.#queue.run(host, () => this.passwords.check(given)),
    );
  }

  /** Accepts an OIDC token or one from the tokens file. */
  async checkToken(token: string, host: string, header = `Bearer ${token}`): Promise<Login> {
    const oidc = this.#verifierOf(token);
    if (oidc !== undefined) return this.#verifyOnce(header, host, () => oidc.verify(token, host));
    const identity = this.#findListed(token);
    if (identity === undefined) throw new HighwaterError('UNAUTHENTICATED', 'unknown bearer token');
    const isRevoked = (): boolean => {
      const current = this.#findListed(token);
      return (
        current !== identity &&
        (current === undefined || permissionsKey(current) !== permissionsKey(identity))
      );
    };
    return { identity, mechanism: 'token', expiresAtMs: Number.POSITIVE_INFINITY, isRevoked };
  }

  /** Records a failure of `attempt` in the audit log. */
  async audited<Result>(
    host: string,
    mechanism: string,
    attempt: Promise<Result>,
  ): Promise<Result> {
    try {
      return await attempt;
    } catch (caught) {
      this.#options.audit.loginFailed(
        host,
        mechanism,
        HighwaterError.from(caught).code,
        caught instanceof WrongPassword ? caught.user : undefined,
      );
      throw caught;
    }
  }

  async #verifyOnce(secret: string, host: string, verify: () => Promise<Login>): Promise<Login> {
    if (secret.length > loginLimits.maxSecretLength)
      throw new HighwaterError(
        'UNAUTHENTICATED',
        `the credentials exceed ${loginLimits.maxSecretLength} characters`,
      );
    const key = this.#hash(secret);
    const cached = this.#cache.get(key);
    if (cached !== undefined && this.#holds(cached)) return cached;
    const running = this.#verifying.get(key);
    if (running !== undefined) return this.#queue.wait(host, () => running);
    const verifying = verify().finally(() => this.#verifying.delete(key));
    this.#verifying.set(key, verifying);
    const login = await verifying;
    this.#cache.set(key, login);
    if (this.#cache.size > maxCachedLogins) {
      const [oldest = ''] = this.#cache.keys();
      this.#cache.delete(oldest);
    }
    return login;
  }

  /** Undefined if the tokens file decides about this token. */
  #verifierOf(token: string): OidcVerifier | undefined {
    return isJwt(token) && this.#findListed(token) === undefined ? this.#oidc : undefined;
  }

  #findListed(token: string): Identity | undefined {
    try {
      return this.#options.tokensFile.authenticate({
        headers: { authorization: `Bearer ${token}` },
        certificateSubject: undefined,
      });
    } catch {
      return undefined;
    }
  }

  #cached(header: string | undefined): Login | undefined {
    return header === undefined || this.#cache.size === 0
      ? undefined
      : this.#cache.get(this.#hash(header));
  }

  #hash(secret: string): string {
    return createHmac('sha256', this.#hashKey).update(secret).digest('base64');
  }

  #holds(login: Login): boolean {
    return this.#options.clock.now() < login.expiresAtMs && !login.isRevoked();
  }
}
