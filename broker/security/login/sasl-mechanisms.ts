/** The server's side of each SASL mechanism, as a chain of steps. */
import { createHash, createHmac, randomBytes } from 'node:crypto';
import {
  isScramMechanism,
  type SaslMechanism,
  type ScramMechanism,
  scramMechanisms,
} from '../../../proto/model/access/users.ts';
import type { Login } from '../authenticator.ts';
import {
  checkActsAsSelf,
  parseOAuthBearer,
  parsePlain,
  parseScramFinal,
  parseScramFirst,
} from '../core/sasl-messages.ts';
import type { LoginAuthenticator } from './login-authenticator.ts';
import type { Passwords } from './passwords.ts';

/** Takes the client's next message. Rejects with UNAUTHENTICATED, or with a retriable error. */
export type SaslStep = (
  message: string,
) => Promise<
  { readonly reply: string } & ({ readonly next: SaslStep } | { readonly login: Login })
>;

export function firstSaslStep(
  mechanism: SaslMechanism,
  logins: LoginAuthenticator,
  host: string,
): SaslStep {
  if (isScramMechanism(mechanism)) return scram(mechanism, logins.passwords);
  if (mechanism === 'PLAIN')
    return async (message) => ({
      reply: '',
      login: await logins.checkPassword(parsePlain(message), host),
    });
  return async (message) => {
    const { actAs, token } = parseOAuthBearer(message);
    const login = await logins.checkToken(token, host);
    checkActsAsSelf(actAs, login.identity.name);
    return { reply: '', login };
  };
}

/** The client does the expensive hashing, so these steps need not wait in the `LoginQueue`. */
function scram(mechanism: ScramMechanism, passwords: Passwords): SaslStep {
  const { hash } = scramMechanisms[mechanism];
  return async (firstMessage) => {
    const first = parseScramFirst(firstMessage);
    // A challenge would make every waiting client hash its password in vain, on each reconnection.
    // The super-user is refused too, since an exception would reveal its name.
    passwords.requireUsers();
    const verifier = await passwords.verifierOf(first.user, mechanism);
    const nonce = first.clientNonce + randomBytes(18).toString('hex');
    const challenge = `r=${nonce},s=${verifier.salt.toString('base64')},i=${verifier.iterations}`;
    const next: SaslStep = (finalMessage) => {
      const { signed, proof } = parseScramFinal(finalMessage, first, nonce);
      const sign = (key: Buffer): Buffer =>
        createHmac(hash, key).update(`${first.body},${challenge},${signed}`).digest();
      const signature = sign(verifier.storedKey);
      const clientKey = proof.map((byte, index) => byte ^ (signature[index] ?? 0));
      const login = passwords.logIn(verifier, createHash(hash).update(clientKey).digest());
      return Promise.resolve({ reply: `v=${sign(verifier.serverKey).toString('base64')}`, login });
    };
    return { reply: challenge, next };
  };
}
