/**
 * Authenticates clients by bearer token or by the subject of a verified client certificate.
 *
 * Each line of the tokens file is `token principal role,role`. A certificate is listed with
 * `cert:<subject>` in place of the token. Subjects are not secret, so such an entry is never
 * accepted as a bearer token.
 */
import { createHash, timingSafeEqual } from 'node:crypto';
import { validRoles } from '../../proto/metadata/roles.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { parseBearerToken } from '../../proto/security/authorization-header.ts';
import { type Authenticator, type Identity, permissionsKey } from './authenticator.ts';
import { parseRole } from './core/acl-index.ts';

const certificatePrefix = 'cert:';

/** Never authenticates. Sending it stops a broker from using the roles of the certificate. */
export const anonymousToken = certificatePrefix;

interface TokenEntry {
  /** Line number in the file, starting at 1. */
  readonly line: number;
  readonly digest: Buffer;
  readonly principal: Identity;
}

/**
 * Parses a tokens file, or throws INVALID_CONFIG naming the invalid line. `acceptsCertificates`
 * only controls whether error messages suggest a client certificate.
 */
export function tokenAuthenticator(text: string, acceptsCertificates = true): Authenticator {
  const entries = text.split('\n').flatMap((line, index) => parseLine(line.trim(), index + 1));
  rejectConflictingEntries(entries);
  return {
    authenticate(credentials) {
      const token = parseBearerToken(credentials.headers['authorization']);
      const { certificateSubject: subject } = credentials;
      // A revoked token must fail, not fall back to the roles of the client's certificate.
      const principal =
        token === undefined ? findSubject(entries, subject) : findToken(entries, token);
      if (principal === undefined) {
        throw new HighwaterError(
          'UNAUTHENTICATED',
          unauthenticatedMessage(token, subject, acceptsCertificates),
        );
      }
      return principal;
    },
    find: (name) => entries.flatMap(({ principal }) => (principal.name === name ? principal : [])),
  };
}

export function hasCertificateEntries(text: string): boolean {
  return text.split('\n').some((line) => line.trim().startsWith(certificatePrefix));
}

/** Quotes the subject as the tokens file needs it, since its field order is hard to guess. */
function unauthenticatedMessage(
  token: string | undefined,
  subject: string | undefined,
  acceptsCertificates: boolean,
): string {
  if (token !== undefined) return 'unknown bearer token';
  if (subject !== undefined)
    return `no bearer token was sent, and the client certificate (${certificatePrefix}${subject}) is not in the tokens file; sign in with a user and password or a token, or add the certificate to that file`;
  const message =
    'authentication required: sign in with a user and password, or send a bearer token (authorization: Bearer TOKEN)';
  return acceptsCertificates ? `${message} or a known client certificate` : message;
}

function parseLine(line: string, lineNumber: number): TokenEntry[] {
  if (line === '' || line.startsWith('#')) return [];
  // A subject may contain spaces (`cert:CN=anna,O=Example Works`). A principal may not end in a
  // comma, or the typo `anna read, produce` would parse as the principal `read,`.
  const [, token, name, list] = /^(cert:.*\S|\S+)\s+(\S*[^\s,])\s+(\S+)$/.exec(line) ?? [];
  const roles = list?.split(',').map(parseRole);
  if (token === undefined || name === undefined || !roles?.every((role) => role !== undefined)) {
    throw new HighwaterError(
      'INVALID_CONFIG',
      `tokens file, line ${lineNumber}: expected "token principal role,role"; valid roles are ${validRoles}`,
    );
  }
  return [
    { line: lineNumber, digest: sha256(token), principal: { name, roles, source: 'tokens-file' } },
  ];
}

/** The last duplicate would win, and could grant more than the line that an operator reviews. */
function rejectConflictingEntries(entries: readonly TokenEntry[]): void {
  const known = new Map<string, TokenEntry>();
  for (const entry of entries) {
    const key = entry.digest.toString('hex');
    const first = known.get(key) ?? entry;
    if (permissionsKey(first.principal) !== permissionsKey(entry.principal)) {
      throw new HighwaterError(
        'INVALID_CONFIG',
        `tokens file, line ${entry.line}: duplicates the token on line ${first.line} with a different principal or roles`,
      );
    }
    known.set(key, first);
  }
}

function findToken(entries: readonly TokenEntry[], token: string): Identity | undefined {
  return token.startsWith(certificatePrefix) ? undefined : find(entries, token);
}

function findSubject(
  entries: readonly TokenEntry[],
  subject: string | undefined,
): Identity | undefined {
  return subject === undefined ? undefined : find(entries, `${certificatePrefix}${subject}`);
}

/** Compares every digest in constant time to prevent timing attacks. */
function find(entries: readonly TokenEntry[], token: string): Identity | undefined {
  const digest = sha256(token);
  let principal: Identity | undefined;
  for (const entry of entries)
    if (timingSafeEqual(entry.digest, digest)) principal = entry.principal;
  return principal;
}

function sha256(token: string): Buffer {
  return createHash('sha256').update(token).digest();
}
