/**
 * The frame header used by RPC streams on a peer link. Numbers are big-endian.
 *
 * | offset | bytes | field                                                     |
 * |-------:|------:|-----------------------------------------------------------|
 * |      0 |     1 | 1 call, 2 reply, 3 error, 4 notice                        |
 * |      1 |     1 | 0                                                         |
 * |      2 |     2 | method number; 0 in replies and errors                    |
 * |      4 |     4 | call id, chosen by the caller, 0 in notices               |
 * |      8 |     4 | timeout of a call in milliseconds; otherwise 0            |
 * |     12 |   ... | the message, or for an error its fields as JSON           |
 */
import { type ErrorOutcome, HighwaterError, isErrorCode } from '../model/errors.ts';
import { limits } from '../model/limits/limits.ts';

export const envelopeKind = { call: 1, reply: 2, error: 3, notice: 4 } as const;
export const envelopeBytes = 12;
const maxTextLength = 4096;
/** Messages up to this size cannot fill the link's buffer, even at the concurrent call limit. */
export const maxSmallMessageBytes = 4096;

export interface Envelope {
  readonly kind: number;
  readonly method: number;
  readonly callId: number;
  readonly timeoutMs: number;
}

export function encodeEnvelope(envelope: Envelope, message: Uint8Array): Buffer {
  const bytes = Buffer.allocUnsafe(envelopeBytes + message.length);
  bytes.writeUInt16BE(envelope.kind << 8, 0);
  bytes.writeUInt16BE(envelope.method, 2);
  bytes.writeUInt32BE(envelope.callId, 4);
  bytes.writeUInt32BE(envelope.timeoutMs, 8);
  bytes.set(message, envelopeBytes);
  return bytes;
}

/** Throws INVALID_REQUEST if the header is malformed. The returned message is a view into it. */
export function decodeEnvelope(header: Buffer): Envelope & { readonly message: Buffer } {
  const kind = header.length < envelopeBytes ? 0 : header.readUInt8(0);
  if (kind < envelopeKind.call || kind > envelopeKind.notice) {
    throw new HighwaterError('INVALID_REQUEST', 'malformed request envelope');
  }
  return {
    kind,
    method: header.readUInt16BE(2),
    callId: header.readUInt32BE(4),
    timeoutMs: header.readUInt32BE(8),
    message: header.subarray(envelopeBytes),
  };
}

/**
 * Returns the error for a message that exceeds the frame limit, or is large while the stream is
 * blocked. Failing that one call prevents a buffer overflow that would drop the link, and the
 * broker's heartbeats with it.
 */
export function checkSendable(
  { header, payload = [] }: { header: Uint8Array; payload?: readonly Uint8Array[] },
  isBlocked: boolean,
  outcome: ErrorOutcome,
): HighwaterError | undefined {
  const maxBytes = limits.maxLinkHeaderBytes - envelopeBytes;
  if (header.length > maxBytes) {
    const text = `inter-node message of ${header.length} bytes exceeds the limit of ${maxBytes}`;
    return new HighwaterError('MESSAGE_TOO_LARGE', text, { outcome });
  }
  const isLarge = header.length > maxSmallMessageBytes || payload.length > 0;
  if (!isBlocked || !isLarge) return undefined;
  return new HighwaterError('OVERLOADED', 'the send buffer of the peer link is full', { outcome });
}

/** Truncates the message and details, which may echo client input, so that they fit in a frame. */
export function encodeError(error: HighwaterError): Buffer {
  const { code, outcome } = error;
  const message = error.message.slice(0, maxTextLength);
  const details = Object.fromEntries(
    Object.entries(error.details).map(([key, detail]) => [key, detail.slice(0, maxTextLength)]),
  );
  return Buffer.from(JSON.stringify({ code, message, details, outcome }));
}

/** Decodes a remote error. An unknown error code becomes INTERNAL. */
export function decodeError(bytes: Buffer): HighwaterError {
  const fields = parseObject(bytes.toString());
  const { code, message, outcome } = fields;
  const text = typeof message === 'string' ? message : '';
  if (typeof code !== 'string' || !isErrorCode(code)) {
    const details = isScalar(code) ? { code: String(code) } : {};
    return new HighwaterError('INTERNAL', text, { details });
  }
  const known = isOutcome(outcome) ? { outcome } : {};
  return new HighwaterError(code, text, { details: readDetails(fields['details']), ...known });
}

function parseObject(text: string): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(text);
    if (typeof value === 'object' && value !== null) return { ...value };
  } catch (caught) {
    if (!(caught instanceof SyntaxError)) throw caught;
  }
  throw new HighwaterError('INVALID_REQUEST', 'malformed error response: expected a JSON object');
}

function isOutcome(value: unknown): value is ErrorOutcome {
  return value === 'not-written' || value === 'maybe-written';
}

/** Keeps only scalar details, because `String()` can throw on an untrusted object. */
function readDetails(value: unknown): Record<string, string> {
  if (typeof value !== 'object' || value === null) return {};
  const details = Object.entries(value).filter(([, detail]) => isScalar(detail));
  return Object.fromEntries(details.map(([key, detail]) => [key, String(detail)]));
}

function isScalar(value: unknown): value is string | number | boolean {
  return ['string', 'number', 'boolean'].includes(typeof value);
}
