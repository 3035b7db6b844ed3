/**
 * Parses what clients send in PLAIN (RFC 4616), SCRAM (RFC 5802) and OAUTHBEARER (RFC 7628). Every
 * function throws UNAUTHENTICATED for an invalid message, and never quotes it.
 */
import { HighwaterError } from '../../../proto/model/errors.ts';

export function parsePlain(message: string): { user: string; password: string } {
  const [actAs = '', user, password, extra] = message.split('\0', 4);
  if (!user || !password || extra !== undefined) throw malformed('PLAIN');
  checkActsAsSelf(actAs, user);
  return { user, password };
}

export function parseOAuthBearer(message: string): { actAs: string; token: string } {
  const { actAs, body } = splitHeader(message, 'OAUTHBEARER');
  const token = body
    .split('\u0001')
    .map((pair) => /^auth=bearer +(\S+)$/i.exec(pair)?.[1])
    .find(Boolean);
  if (token === undefined || !body.startsWith('\u0001') || !body.endsWith('\u0001\u0001'))
    throw malformed('OAUTHBEARER');
  return { actAs, token };
}

interface ScramFirst {
  readonly header: string;
  /** The message without its header. */
  readonly body: string;
  readonly user: string;
  readonly clientNonce: string;
}

export function parseScramFirst(message: string): ScramFirst {
  const { header, actAs, body } = splitHeader(message, 'SCRAM');
  const [, name, clientNonce] = /^n=([^,]+),r=([!-+\--~]+)(?:,|$)/.exec(body) ?? [];
  if (name === undefined || clientNonce === undefined) throw malformed('SCRAM');
  const user = unescapeName(name, 'SCRAM');
  checkActsAsSelf(actAs, user);
  return { header, body, user, clientNonce };
}

/** Returns the proof and the text that it signs. A message from another exchange has the wrong nonce. */
export function parseScramFinal(
  message: string,
  { header, clientNonce }: ScramFirst,
  nonce: string,
): { signed: string; proof: Buffer } {
  const [, signed, binding, echoed, proof] =
    /^(c=([^,]+),r=([^,]+)(?:,[^,]+)*),p=([A-Za-z\d+/]+={0,2})$/.exec(message) ?? [];
  // librdkafka before 2.6.1 repeats its own nonce in front.
  const isFresh = echoed === nonce || echoed === clientNonce + nonce;
  if (
    signed === undefined ||
    proof === undefined ||
    !isFresh ||
    binding !== Buffer.from(header).toString('base64')
  )
    throw malformed('SCRAM');
  return { signed, proof: Buffer.from(proof, 'base64') };
}

/** SASL lets a client ask to act as another user, which is not supported. */
export function checkActsAsSelf(actAs: string, user: string): void {
  if (actAs !== '' && actAs !== user)
    throw new HighwaterError(
      'UNAUTHENTICATED',
      'the authorization ID must be empty or equal the user name',
    );
}

/** Splits off the GS2 header. One that demands channel binding is refused, as in Kafka. */
function splitHeader(message: string, mechanism: string) {
  const [header, name = ''] = /^[ny],(?:a=([^,]*))?,/.exec(message) ?? [];
  if (header === undefined) throw malformed(mechanism);
  return { header, actAs: unescapeName(name, mechanism), body: message.slice(header.length) };
}

function unescapeName(name: string, mechanism: string): string {
  if (/=(?!2C|3D)/.test(name)) throw malformed(mechanism);
  return name.replaceAll('=2C', ',').replaceAll('=3D', '=');
}

function malformed(mechanism: string): HighwaterError {
  return new HighwaterError('UNAUTHENTICATED', `invalid ${mechanism} message`);
}
