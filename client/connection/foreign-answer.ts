/**
 * What the transport says when something else answers than a broker: true, and of no help to whoever gave the
 * wrong port or forgot about TLS.
 */

const plainForTls = /wrong version number|packet length too long|http request/i;
const notGrpc = /^protocol error/i;
const endedAtOnce = /^failed to connect$/i;

/** What is probably wrong; the text itself where that says it. */
export function probableCause(text: string, hasCertificate: boolean): string {
  if (plainForTls.test(text))
    return 'what answers there does not speak TLS: connect without it, or see whether this is the port for clients';
  if (notGrpc.test(text))
    return 'what answers there does not speak gRPC without TLS: see whether this is the port for clients (not that of the dashboard), and whether it wants TLS';
  // A broker that refuses a certificate does so after the handshake, and without a word.
  if (endedAtOnce.test(text) && hasCertificate)
    return "what answers there ends the connection at once: see whether this client's certificate has expired or is of an authority that the broker does not trust, and whether this is the port for clients";
  if (endedAtOnce.test(text))
    return 'what answers there ends the connection at once: see whether it wants TLS, and whether this is the port for clients';
  return text;
}
