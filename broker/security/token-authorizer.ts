/**
 * Bearer tokens from a file, or the subject of a verified client certificate. A line of the file is
 * `token principal role,role`; a certificate's subject is looked up as `cert:<subject>`, which is no
 * token: subjects are no secret.
 */
import { createHash, timingSafeEqual } from 'node:crypto';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type Authorizer, type Principal, permissionsKey } from './authorizer.ts';
import { authorizeByRole, roleOf, rolesExpected } from './roles.ts';

const certificatePrefix = 'cert:';

interface TokenEntry {
  /** Of the file, from 1. */
  readonly line: number;
  readonly digest: Buffer;
  readonly principal: Principal;
}

/**
 * Reads the text of a tokens file; throws INVALID_CONFIG with the line that is wrong. Where clients are not
 * asked for certificates nobody is told to show one.
 */
export function tokenAuthorizer(text: string, asksCertificates = true): Authorizer {
  const entries = text.split('\n').flatMap((line, index) => entryOf(line.trim(), index + 1));
  refuseTwins(entries);
  return {
    authenticate(context) {
      const token = parseBearerToken(context.headers['authorization']);
      const { certificateSubject: subject } = context;
      // A token that was taken away leaves nobody with the role of the certificate that came with it.
      const found = token === undefined ? findSubject(entries, subject) : findToken(entries, token);
      if (found === undefined) {
        throw new HighwaterError('UNAUTHENTICATED', strangerText(token, subject, asksCertificates));
      }
      return found;
    },
    authorize: authorizeByRole,
  };
}

/** True if the text of a tokens file gives roles to certificates. */
export function hasCertificateEntries(text: string): boolean {
  return text.split('\n').some((line) => line.trim().startsWith(certificatePrefix));
}

/** A subject is told as it has to stand in the file: the order of its parts is not easy to guess. */
function strangerText(
  token: string | undefined,
  subject: string | undefined,
  asksCertificates: boolean,
): string {
  if (token !== undefined) return 'the token that was shown is not known to this node';
  if (subject !== undefined)
    return `the certificate that was shown, ${certificatePrefix}${subject}, is not known to this node, and no token was`;
  const asked = 'this node asks for a bearer token (authorization: Bearer TOKEN)';
  return asksCertificates ? `${asked} or a known client certificate` : asked;
}

/** What an `authorization` header shows, in a call as in HTTP; the scheme may be in any case. */
export function parseBearerToken(header = ''): string | undefined {
  return /^bearer +(.*)$/i.exec(header)?.[1];
}

function entryOf(line: string, number: number): TokenEntry[] {
  if (line === '' || line.startsWith('#')) return [];
  // A subject may have spaces in it: `cert:CN=anna,O=Example Works`. In `anna read, produce` no name is `read,`.
  const [, token, name, list] = /^(cert:.*\S|\S+)\s+(\S*[^\s,])\s+(\S+)$/.exec(line) ?? [];
  const roles = list?.split(',').map(roleOf);
  if (token === undefined || name === undefined || !roles?.every((role) => role !== undefined)) {
    throw new HighwaterError(
      'INVALID_CONFIG',
      `tokens file, line ${number}: expected "token principal role,role" with the roles ${rolesExpected}`,
    );
  }
  return [{ line: number, digest: digestOf(token), principal: { name, roles } }];
}

/** Of two lines with one token the later would decide, and might say more than the one that is looked at. */
function refuseTwins(entries: readonly TokenEntry[]): void {
  const known = new Map<string, TokenEntry>();
  for (const entry of entries) {
    const key = entry.digest.toString('hex');
    const before = known.get(key) ?? entry;
    if (permissionsKey(before.principal) !== permissionsKey(entry.principal)) {
      throw new HighwaterError(
        'INVALID_CONFIG',
        `tokens file, line ${entry.line}: the token of line ${before.line} stands here again, with other rights`,
      );
    }
    known.set(key, before);
  }
}

function findToken(entries: readonly TokenEntry[], token: string): Principal | undefined {
  return token.startsWith(certificatePrefix) ? undefined : find(entries, token);
}

function findSubject(
  entries: readonly TokenEntry[],
  subject: string | undefined,
): Principal | undefined {
  return subject === undefined ? undefined : find(entries, `${certificatePrefix}${subject}`);
}

/** Compares digests in constant time, and every one of them, so that time tells nothing. */
function find(entries: readonly TokenEntry[], token: string): Principal | undefined {
  const digest = digestOf(token);
  let found: Principal | undefined;
  for (const entry of entries) if (timingSafeEqual(entry.digest, digest)) found = entry.principal;
  return found;
}

function digestOf(token: string): Buffer {
  return createHash('sha256').update(token).digest();
}
