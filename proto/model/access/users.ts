/** Users that sign in with a password. The cluster stores only SCRAM verifiers (RFC 5802). */
import { validateName } from './acls.ts';

export const scramMechanisms = {
  'SCRAM-SHA-256': { hash: 'sha256', keyBytes: 32 },
  'SCRAM-SHA-512': { hash: 'sha512', keyBytes: 64 },
} as const;

export type ScramMechanism = keyof typeof scramMechanisms;

export const saslMechanisms = ['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512', 'OAUTHBEARER'] as const;

export type SaslMechanism = (typeof saslMechanisms)[number];

/** Kafka's range. The maximum limits what checking one password can cost a broker. */
export const scramIterations = { min: 4_096, max: 16_384 } as const;
const maxSaltBytes = 256;

export interface UserCredential {
  readonly mechanism: string;
  readonly iterations: number;
  readonly salt: Buffer;
  readonly storedKey: Buffer;
  readonly serverKey: Buffer;
}

export interface User {
  readonly name: string;
  /** At most one for each mechanism. */
  readonly credentials: readonly UserCredential[];
}

/** A user without its secrets. */
export interface UserInfo {
  /** The user's principal is `User:` followed by this name. */
  readonly name: string;
  /** The SCRAM mechanisms that the user has a password for. */
  readonly credentials: readonly { readonly mechanism: string; readonly iterations: number }[];
}

export function isScramMechanism(text: string): text is ScramMechanism {
  return Object.hasOwn(scramMechanisms, text);
}

/** Returns a message if the user is invalid. The message never contains a secret. */
export function validateUser({ name, credentials }: User): string | undefined {
  if (name === '*') return 'a user cannot be named *, which stands for every user in an ACL';
  if (new Set(credentials.map(({ mechanism }) => mechanism)).size < credentials.length)
    return 'a user can have only one credential for each mechanism';
  return validateName('user name', name) ?? credentials.map(validateCredential).find(Boolean);
}

function validateCredential(credential: UserCredential): string | undefined {
  const { mechanism, iterations, salt, storedKey, serverKey } = credential;
  const { min, max } = scramIterations;
  if (!isScramMechanism(mechanism))
    return `unknown mechanism; expected ${Object.keys(scramMechanisms).join(' or ')}`;
  if (iterations < min || iterations > max)
    return `invalid iteration count ${iterations}; expected ${min} to ${max}`;
  if (salt.length === 0 || salt.length > maxSaltBytes)
    return `the salt has ${salt.length} bytes; expected 1 to ${maxSaltBytes}`;
  const { keyBytes } = scramMechanisms[mechanism];
  if (storedKey.length === keyBytes && serverKey.length === keyBytes) return undefined;
  return `the keys of a ${mechanism} credential must have ${keyBytes} bytes`;
}

/** The principal that set a queue's dead-letter route. The fields are documented in `access.proto`. */
export interface RouteOwner {
  readonly name: string;
  readonly source: string;
  readonly host: string;
  readonly onBehalfOf?: string | undefined;
}
