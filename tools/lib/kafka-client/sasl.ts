/** The client's side of SASL: PLAIN (RFC 4616), SCRAM (RFC 5802) and OAUTHBEARER (RFC 7628). */
import { createHmac, pbkdf2, randomBytes } from 'node:crypto';
import { promisify } from 'node:util';
import { saslAuthenticateApi, saslHandshakeApi } from '../../../proto/kafka/messages/connection.ts';
import { type ScramMechanism, scramMechanisms } from '../../../proto/model/access/users.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { credentialForSaltedPassword } from '../../../proto/security/scram-credentials.ts';
import type { KafkaConnection } from './connection.ts';
import { checkKafkaResult } from './errors.ts';

export type KafkaLogin =
  | { readonly mechanism: 'OAUTHBEARER'; readonly token: string }
  | {
      readonly mechanism: 'PLAIN' | ScramMechanism;
      readonly user: string;
      readonly password: string;
    };

/** Sends one SASL message, and returns the server's reply. */
type Exchange = (message: string) => Promise<string>;

/** Fewer would let a false server crack the password cheaply, and more would let it stall the client. */
const iterationRange = { min: 4_096, max: 1_000_000 };

/** Rejects with UNAUTHENTICATED if the broker refuses the credentials. */
export async function signIn(connection: KafkaConnection, login: KafkaLogin): Promise<void> {
  const subject = `signing in with ${login.mechanism}`;
  const { errorCode, mechanisms } = await connection.send(saslHandshakeApi, 1, login);
  const errorMessage = `the broker offers ${mechanisms.join(', ') || 'no mechanism'}`;
  checkKafkaResult(subject, { errorCode, errorMessage });
  const exchange: Exchange = async (message) => {
    const authBytes = Buffer.from(message);
    const response = await connection.send(saslAuthenticateApi, 0, { authBytes });
    checkKafkaResult(subject, response);
    return response.authBytes.toString();
  };
  if (login.mechanism === 'OAUTHBEARER') {
    // A refusal comes as a challenge. The broker reports the error once that is acknowledged.
    const challenge = await exchange(`n,,\u0001auth=Bearer ${login.token}\u0001\u0001`);
    if (challenge !== '') await exchange('\u0001');
  } else if (login.mechanism === 'PLAIN') await exchange(`\0${login.user}\0${login.password}`);
  else await scram(exchange, login.mechanism, login);
}

async function scram(
  exchange: Exchange,
  mechanism: ScramMechanism,
  { user, password }: { readonly user: string; readonly password: string },
): Promise<void> {
  const { hash, keyBytes } = scramMechanisms[mechanism];
  const clientNonce = randomBytes(18).toString('hex');
  const first = `n=${user.replaceAll('=', '=3D').replaceAll(',', '=2C')},r=${clientNonce}`;
  const challenge = await exchange(`n,,${first}`);
  const [, nonce = '', saltText = '', count] = /^r=([^,]+),s=([^,]+),i=(\d+)/.exec(challenge) ?? [];
  const [salt, iterations] = [Buffer.from(saltText, 'base64'), Number(count)];
  const isInRange = iterations >= iterationRange.min && iterations <= iterationRange.max;
  if (!nonce.startsWith(clientNonce) || !isInRange)
    throw new HighwaterError('UNAUTHENTICATED', 'the broker sent an invalid SCRAM challenge');

  const salted = await promisify(pbkdf2)(password, salt, iterations, keyBytes, hash);
  const keys = credentialForSaltedPassword({ mechanism, iterations, salt }, salted);
  const final = `c=biws,r=${nonce}`;
  const sign = (key: Uint8Array, text = `${first},${challenge},${final}`): Buffer =>
    createHmac(hash, key).update(text).digest();
  const signature = sign(keys.storedKey);
  const proof = sign(salted, 'Client Key').map((byte, index) => byte ^ (signature[index] ?? 0));
  const verifier = await exchange(`${final},p=${Buffer.from(proof).toString('base64')}`);
  if (verifier.split(',')[0] !== `v=${sign(keys.serverKey).toString('base64')}`)
    throw new HighwaterError('UNAUTHENTICATED', 'the broker did not prove that it knows the user');
}
