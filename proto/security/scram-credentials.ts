/** Derives the SCRAM verifiers (RFC 5802) that the cluster stores in place of passwords. */
import { createHash, createHmac, pbkdf2, randomBytes } from 'node:crypto';
import { promisify } from 'node:util';
import {
  isScramMechanism,
  type ScramMechanism,
  scramIterations,
  scramMechanisms,
  type UserCredential,
} from '../model/access/users.ts';

interface ScramParameters {
  readonly mechanism: ScramMechanism;
  readonly iterations: number;
  readonly salt: Buffer;
}

export const scramDefaults = { iterations: 2 * scramIterations.min, saltBytes: 24 } as const;

/** Hashes a password for every mechanism, with new salts. */
export function credentialsForPassword(password: string): Promise<UserCredential[]> {
  const { iterations, saltBytes } = scramDefaults;
  const derive = (mechanism: ScramMechanism) =>
    deriveCredential({ mechanism, iterations, salt: randomBytes(saltBytes) }, password);
  return Promise.all(Object.keys(scramMechanisms).filter(isScramMechanism).map(derive));
}

/** Hashes a password on the thread pool. Like Kafka, it does not apply SASLprep. */
export async function deriveCredential(
  parameters: ScramParameters,
  password: string,
): Promise<UserCredential> {
  const { mechanism, salt, iterations } = parameters;
  const { hash, keyBytes } = scramMechanisms[mechanism];
  return credentialForSaltedPassword(
    parameters,
    await promisify(pbkdf2)(password, salt, iterations, keyBytes, hash),
  );
}

/** The salted password is enough to sign in, so only keys derived from it are kept. */
export function credentialForSaltedPassword(
  { mechanism, iterations, salt }: ScramParameters,
  saltedPassword: Uint8Array,
): UserCredential {
  const { hash } = scramMechanisms[mechanism];
  const key = (label: string): Buffer => createHmac(hash, saltedPassword).update(label).digest();
  const storedKey = createHash(hash).update(key('Client Key')).digest();
  return { mechanism, iterations, salt, storedKey, serverKey: key('Server Key') };
}
