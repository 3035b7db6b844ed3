import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import {
  type CryptoKey,
  exportJWK,
  generateKeyPair,
  type JWK,
  type JWTPayload,
  SignJWT,
} from 'jose';
import { invariant } from '../../../../proto/model/invariant.ts';

const alg = 'ES256';

/** Signs tokens, and serves its public keys at every path, as an OpenID provider's JWKS. */
export class IdentityProvider {
  readonly #publicKeys = new Map<string, JWK>();
  readonly #server = createServer((_request, response) => {
    response.setHeader('content-type', 'application/json');
    response.end(JSON.stringify({ keys: [...this.#publicKeys.values()] }));
  });
  #signer: { readonly kid: string; readonly key: CryptoKey } | undefined;

  /** Signs with a new key from now on. It replaces any key with the same ID. */
  async addKey(kid: string = randomUUID()): Promise<void> {
    const { publicKey, privateKey } = await generateKeyPair(alg);
    this.#publicKeys.set(kid, { ...(await exportJWK(publicKey)), kid, alg });
    this.#signer = { kid, key: privateKey };
  }

  sign(claims: JWTPayload): Promise<string> {
    invariant(this.#signer !== undefined, 'the provider has a key');
    const { kid, key } = this.#signer;
    return new SignJWT(claims).setProtectedHeader({ alg, kid, typ: 'JWT' }).sign(key);
  }

  async start(port: number): Promise<void> {
    await once(this.#server.listen(port, '127.0.0.1'), 'listening');
  }

  async stop(): Promise<void> {
    this.#server.close().closeAllConnections();
    await once(this.#server, 'close');
  }
}
