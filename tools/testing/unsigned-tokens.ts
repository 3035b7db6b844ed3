/**
 * Accepts the unsigned JWTs that Kafka's clients can make for OAUTHBEARER without an identity
 * provider. Anyone can forge one, so this exists only here, and no setting of a server turns it on.
 */

import type { Authenticator, Identity } from '../../broker/security/authenticator.ts';
import { validateName } from '../../proto/model/access/acls.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { parseBearerToken } from '../../proto/security/authorization-header.ts';

export function withUnsignedTokens(inner: Authenticator, clock: Clock): Authenticator {
  return {
    authenticate(credentials) {
      const token = parseBearerToken(credentials.headers['authorization']) ?? '';
      const [, header, claims = ''] = /^([\w-]+)\.([\w-]+)\.$/.exec(token) ?? [];
      if (header === undefined) return inner.authenticate(credentials);
      return identityOf(decode(header), decode(claims), clock);
    },
    find: (name, source) => inner.find(name, source),
    watch: (credentials, onChanged) => inner.watch?.(credentials, onChanged) ?? (() => undefined),
  };
}

type JsonObject = Readonly<Record<string, unknown>>;

/** Requires what Kafka's validator for such tokens does. */
function identityOf({ alg }: JsonObject, { sub, exp }: JsonObject, clock: Clock): Identity {
  if (alg !== 'none') throw refuse('its alg must be "none"');
  if (typeof sub !== 'string' || validateName('sub', sub) !== undefined)
    throw refuse('its sub must be a user name');
  if (typeof exp !== 'number' || exp * 1_000 <= clock.wall())
    throw refuse('its exp must be a time in the future, in seconds');
  return { name: sub, roles: [] };
}

function decode(part: string): JsonObject {
  try {
    return { ...(JSON.parse(Buffer.from(part, 'base64url').toString()) as JsonObject) };
  } catch {
    throw refuse('its parts must be JSON');
  }
}

function refuse(reason: string): HighwaterError {
  return new HighwaterError('UNAUTHENTICATED', `invalid unsigned token: ${reason}`);
}
