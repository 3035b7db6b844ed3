/** Decodes and re-encodes captured gRPC calls with the current codecs. */
import { decodeErrorDetails } from '../../../proto/rpc/error-details.ts';
import { publicMethods } from '../../support/public-methods.ts';
import type { SavedCall } from './capture-grpc.ts';

const methodsByPath = new Map(publicMethods.map((method) => [method.path, method]));

interface AnyCodec {
  decode(bytes: Buffer): unknown;
  encode(message: never): readonly Uint8Array[];
}

/** A call's message counts, and its error code if it failed. */
interface CallSummary {
  readonly path: string;
  readonly requests: number;
  readonly responses: number;
  readonly code: string | undefined;
}

/** Throws if a message does not re-encode to the captured bytes. */
export function readCall({ path, there, back, trailers }: SavedCall): CallSummary {
  const method = methodsByPath.get(path);
  if (method === undefined) throw new Error(`${path} is not known`);
  const details = trailers['grpc-status-details-bin'];
  return {
    path,
    requests: checkRoundTrip(path, splitFrames(there), method.request),
    responses: checkRoundTrip(path, splitFrames(back), method.response),
    code:
      details === undefined
        ? undefined
        : decodeErrorDetails(Buffer.from(details, 'base64'))?.reason,
  };
}

function checkRoundTrip(path: string, messages: readonly Buffer[], codec: AnyCodec): number {
  for (const message of messages) {
    const encoded = Buffer.concat(codec.encode(codec.decode(message) as never));
    if (!encoded.equals(message))
      throw new Error(`${path}: ${message.toString('hex')} has become ${encoded.toString('hex')}`);
  }
  return messages.length;
}

/** Splits gRPC frames: a compression flag byte, a 4-byte length and the message. */
function splitFrames(base64: string): Buffer[] {
  const bytes = Buffer.from(base64, 'base64');
  const messages: Buffer[] = [];
  // A cancelled call may end in the middle of a message.
  for (let at = 0; at + 5 <= bytes.length;) {
    const end = at + 5 + bytes.readUInt32BE(at + 1);
    if (bytes[at] !== 0) throw new Error('compressed gRPC messages are not supported');
    if (end > bytes.length) break;
    messages.push(bytes.subarray(at + 5, end));
    at = end;
  }
  return messages;
}
