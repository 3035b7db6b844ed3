/**
 * What the transport says when something else answers than a broker: true, and of no help to whoever gave the
 * wrong port or forgot about TLS.
 */
import { HighwaterError } from '../../proto/model/errors.ts';

const plainForTls = /wrong version number|packet length too long|http request/i;
const notGrpc = /^protocol error/i;
const endedAtOnce = /^failed to connect$/i;

/** A broker refuses a certificate without a word; of one reason the client knows by itself. */
export function withExpiry(
  error: HighwaterError,
  expiredAt: () => Date | undefined,
): HighwaterError {
  const at = endedAtOnce.test(error.message) ? expiredAt() : undefined;
  if (at === undefined) return error;
  const { code, outcome } = error;
  const text = `the connection is ended at once: this client's certificate expired at ${at.toISOString()}`;
  const facts = { ...error.facts, certificate: 'expired' };
  return new HighwaterError(code, text, { facts, outcome, cause: error });
}

/** Whose certificate the error is about, where it says so: an alert is what the other side has sent. */
export function certificateTrouble({
  message: text,
  facts,
}: HighwaterError): 'wanted' | 'not-accepted' | 'expired' | undefined {
  if (facts['certificate'] === 'expired') return 'expired';
  if (/alert certificate required/i.test(text)) return 'wanted';
  return /(?<![\w.-])certificate(?![\w.-])/.test(text) && !/alert/i.test(text)
    ? 'not-accepted'
    : undefined;
}

/** What is probably wrong; the text itself where that says it. */
export function probableCause(error: HighwaterError, hasCertificate: boolean): string {
  const { message: text } = error;
  if (plainForTls.test(text))
    return 'what answers there does not speak TLS: connect without it, or see whether this is the port for clients';
  if (notGrpc.test(text))
    return 'what answers there does not speak gRPC without TLS: see whether this is the port for clients (not that of the dashboard), and whether it wants TLS';
  // A broker that refuses a certificate does so after the handshake, and without a word.
  if (endedAtOnce.test(text) && hasCertificate)
    return "what answers there ends the connection at once: see whether this client's certificate has expired or is of an authority that the broker does not trust, and whether this is the port for clients";
  if (endedAtOnce.test(text))
    return 'what answers there ends the connection at once: see whether it wants TLS, and whether this is the port for clients';
  const trouble = certificateTrouble(error);
  if (trouble === 'wanted') return 'what answers there asks for a certificate of this client';
  if (trouble === 'not-accepted')
    return `this client does not accept the certificate of what answers there: ${text}`;
  return text;
}
