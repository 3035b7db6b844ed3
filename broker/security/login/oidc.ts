/**
 * Verifies the signed tokens (JWTs) of an OIDC provider against its published keys.
 *
 * The last good keys stay in use while the provider is down, which jose's own remote key set does not
 * offer. jose is loaded on first use, so that nodes without OIDC start faster.
 */
import type { JSONWebKeySet, JWTPayload, JWTVerifyGetKey } from 'jose';
import { validateName } from '../../../proto/model/access/acls.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import { RateLimitedLogger } from '../../../proto/runtime/rate-limited-logger.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import type { NodeConfig } from '../../config/node-settings.ts';
import type { Login } from '../authenticator.ts';
import type { LoginQueue } from './login-queue.ts';

interface OidcOptions {
  readonly config: NonNullable<NodeConfig['oidc']>;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly queue: LoginQueue;
  onKeysLoaded(): void;
}

interface KeySet {
  readonly find: JWTVerifyGetKey;
  /** Maps each public key to its ID. A provider may omit IDs, or reuse one for a new key. */
  readonly ids: ReadonlyMap<string, string | undefined>;
}

/** Anyone can send a token with an unknown key ID, and each one asks for a download. */
const minDownloadIntervalMs = 1_000;
/** A login waits for this. It has room for DNS, TCP, TLS and the request at a round trip of 500 ms. */
const downloadTimeoutMs = 3_000;
const maxKeySetBytes = 1024 * 1024;
/** Lets a new token be used at once, although the provider's clock is ahead. Expiry is exact. */
const notBeforeToleranceSeconds = 60;

export function isJwt(token: string): boolean {
  return /^[\w-]+\.[\w-]+\.[\w-]*$/.test(token);
}

export class OidcVerifier {
  readonly #options: OidcOptions;
  readonly #logger: RateLimitedLogger;
  #keys: KeySet | undefined;
  #refreshing: Promise<boolean> | undefined;
  #nextDownloadAtMs = Number.NEGATIVE_INFINITY;

  constructor(options: OidcOptions) {
    this.#options = options;
    this.#logger = new RateLimitedLogger(options.logger, options.clock, { windowMs: 60_000 });
  }

  /** Rejects with UNAUTHENTICATED, or with a retriable error if the token cannot be checked now. */
  async verify(token: string, host: string): Promise<Login> {
    const { queue } = this.#options;
    const check = () => queue.run(host, () => this.#check(token));
    const login = await check();
    if (login !== undefined) return login;
    if (!(await queue.wait(host, () => this.refreshKeys())))
      throw new HighwaterError(
        'CONNECTION_LOST',
        "the token's signing key is unknown, and the OIDC provider is unreachable",
        { outcome: 'not-written' },
      );
    const retried = await check();
    if (retried === undefined) throw invalidToken('its signing key is unknown');
    return retried;
  }

  /** Resolves to whether the download succeeded. Concurrent callers share one. */
  refreshKeys(): Promise<boolean> {
    this.#refreshing ??= this.#loadKeys().finally(() => {
      this.#refreshing = undefined;
    });
    return this.#refreshing;
  }

  async #loadKeys(): Promise<boolean> {
    const { clock, config } = this.#options;
    const delayMs = this.#nextDownloadAtMs - clock.now();
    if (delayMs > 0) await sleep(clock, delayMs);
    this.#nextDownloadAtMs = clock.now() + minDownloadIntervalMs;
    try {
      const { createLocalJWKSet } = await import('jose');
      const keySet = await downloadKeySet(config.jwksUrl);
      this.#keys = {
        find: createLocalJWKSet(keySet),
        ids: new Map(keySet.keys.map(({ kid, n, x }) => [`${kid} ${n ?? x}`, kid])),
      };
    } catch (caught) {
      const detail = String(caught instanceof Error ? (caught.cause ?? caught) : caught);
      this.#logger.warn(
        'oidc-keys-unavailable',
        'Could not download the keys at oidc-jwks-url. Any previous keys remain in use.',
        { detail },
      );
      return false;
    }
    this.#options.onKeysLoaded();
    return true;
  }

  /** Resolves to undefined if the token's key is unknown. */
  async #check(token: string): Promise<Login | undefined> {
    const keys = this.#keys;
    if (keys === undefined) return undefined;
    const { jwtVerify, errors } = await import('jose');
    const { issuer, audience, algorithms } = this.#options.config;
    const verified = await jwtVerify(token, keys.find, {
      issuer,
      audience,
      algorithms,
      requiredClaims: ['exp'],
      currentDate: new Date(this.#options.clock.wall()),
      clockTolerance: notBeforeToleranceSeconds,
    }).catch((caught: unknown) => {
      // jose's errors hold parts of the token, so they are not passed on.
      if (caught instanceof errors.JWKSNoMatchingKey) return undefined;
      if (caught instanceof errors.JWTExpired) throw invalidToken('it has expired');
      if (caught instanceof errors.JWTClaimValidationFailed) throw invalidClaim(caught.claim);
      throw invalidToken(`it has no valid ${algorithms.join(' or ')} signature`);
    });
    if (verified === undefined) return undefined;
    const { kid } = verified.protectedHeader;
    const signers = [...keys.ids].flatMap(([key, id]) =>
      kid === undefined || id === kid ? key : [],
    );
    return this.#toLogin(verified.payload, signers);
  }

  /** `signers` are the keys that may have signed the token. It is checked again if any is withdrawn. */
  #toLogin(claims: JWTPayload, signers: readonly string[]): Login {
    const { clock, config } = this.#options;
    const remainingMs = 1_000 * (claims.exp ?? 0) - clock.wall();
    if (remainingMs <= 0) throw invalidToken('it has expired');
    const name = claims[config.principalClaim];
    if (typeof name !== 'string' || name === '*' || validateName('principal', name) !== undefined)
      throw invalidClaim(config.principalClaim);
    return {
      identity: { name, roles: [] },
      mechanism: 'token',
      expiresAtMs: clock.now() + remainingMs,
      isRevoked: () => signers.some((key) => this.#keys?.ids.has(key) !== true),
    };
  }
}

/** Follows no redirect, which could lead away from HTTPS. The caller validates the result. */
async function downloadKeySet(url: string): Promise<JSONWebKeySet> {
  const response = await fetch(url, {
    redirect: 'error',
    signal: AbortSignal.timeout(downloadTimeoutMs),
  });
  const body: AsyncIterable<Uint8Array> | null = response.body;
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of body ?? []) {
    bytes += chunk.length;
    if (bytes > maxKeySetBytes) throw new Error(`the response exceeds ${maxKeySetBytes} bytes`);
    chunks.push(chunk);
  }
  if (!response.ok) throw new Error(`the response has HTTP status ${response.status}`);
  return JSON.parse(Buffer.concat(chunks).toString()) as JSONWebKeySet;
}

function invalidClaim(claim: string): HighwaterError {
  return invalidToken(`its "${claim}" claim is missing or not accepted`);
}

function invalidToken(reason: string): HighwaterError {
  return new HighwaterError('UNAUTHENTICATED', `invalid token: ${reason}`);
}
