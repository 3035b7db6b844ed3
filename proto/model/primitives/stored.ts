/**
 * Encodes the protobuf messages that go to a disk or a bucket.
 *
 * A decoder enforces the schema's ranges and limits, while a plain encoder ignores them and wraps
 * numbers around. On the network that fails one request. In storage it would fail every later load, so
 * a message is stored only after its own decoder has read it back (rule store-only-what-decodes).
 */
import { HighwaterError } from '../errors.ts';

export interface StoredCodec<Message> {
  encode(message: Message): readonly Uint8Array[];
  decode(bytes: Buffer): Message;
}

/**
 * Encodes a message, or throws INVALID_REQUEST if it would not be read back as the same. Two losses are
 * accepted: the fraction of a number such as a duration, and half a character at the cut of a text.
 */
export function encodeStored<Message>(
  codec: StoredCodec<Message>,
  message: NoInfer<Message>,
): Buffer {
  const bytes = Buffer.concat(codec.encode(message));
  const problem = readBack(codec, message, bytes);
  if (problem === undefined) return bytes;
  throw new HighwaterError('INVALID_REQUEST', `the change cannot be stored: ${problem}`);
}

/** Returns undefined for a malformed message. */
export function decodeIfValid<Message>(
  codec: StoredCodec<Message>,
  bytes: Buffer,
): Message | undefined {
  try {
    return codec.decode(bytes);
  } catch (error) {
    if (error instanceof HighwaterError) return undefined;
    throw error;
  }
}

/** Says why `bytes` do not decode to `message`, if they do not. */
function readBack<Message>(
  codec: StoredCodec<Message>,
  message: Message,
  bytes: Buffer,
): string | undefined {
  try {
    return findChange(message, codec.decode(bytes))?.slice(1);
  } catch (caught) {
    return HighwaterError.from(caught).message;
  }
}

/**
 * Describes the first number that has changed, after its path. It follows the fields of `read`, because
 * `written` may have more than the schema. Other scalars either survive or fail to decode.
 */
function findChange(written: unknown, read: unknown): string | undefined {
  if (typeof read === 'number' || typeof read === 'bigint') {
    if (read === written || (typeof written === 'number' && read === Math.trunc(written)))
      return undefined;
    return ` is ${String(written)}, which is outside the range of its field`;
  }
  if (typeof read !== 'object' || ArrayBuffer.isView(read)) return undefined;
  if (Array.isArray(read)) {
    for (let index = 0; index < read.length; index++) {
      const change = findChange((written as unknown[])[index], read[index]);
      if (change !== undefined) return `[${index}]${change}`;
    }
    return undefined;
  }
  if (read instanceof Map) return findChange([...(written as typeof read)], [...read]);
  for (const field in read) {
    const change = findChange(Reflect.get(written as object, field), Reflect.get(read, field));
    if (change !== undefined) return `.${field}${change}`;
  }
  return undefined;
}
