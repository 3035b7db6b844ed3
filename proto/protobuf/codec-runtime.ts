/**
 * Helpers for the generated codecs: exact 64-bit integers, brand validation and decoding limits.
 *
 * The input is untrusted, so every violation is an INVALID_REQUEST and never a failed assertion.
 */
import protobuf from 'protobufjs/minimal.js';
import { HighwaterError } from '../model/errors.ts';
import { InvariantViolation } from '../model/invariant.ts';
import { limits } from '../model/limits/limits.ts';
import { nameLengthError, tooManyElements } from '../model/limits/request-limits.ts';
import type { RpcCodec } from '../runtime/rpc.ts';

export const { Reader } = protobuf;
export type Reader = protobuf.Reader;

/**
 * Writes a lone surrogate as U+FFFD. protobufjs would write invalid UTF-8, for which the libraries of
 * other languages reject the whole message.
 */
class Utf8Writer extends protobuf.BufferWriter {
  override string(value: string): Writer {
    return super.string(value.toWellFormed());
  }
}

export const Writer = { create: (): Writer => new Utf8Writer() };
export type Writer = protobuf.Writer;

// Totals for the message being decoded; decoding is synchronous, so module state is safe. An empty
// nested message or string takes two bytes on the wire but up to a hundred in memory, so limiting
// each list separately would not be enough.
let messagesRead = 0;
let valuesRead = 0;
let elementsRead = 0;
let isClientRequest = false;

/** Returns a codec that also applies the limits that only the requests of clients have. */
export function withRequestLimits<Request>(codec: RpcCodec<Request>): RpcCodec<Request> {
  return {
    ...codec,
    decode(bytes) {
      isClientRequest = true;
      elementsRead = 0;
      try {
        return codec.decode(bytes);
      } finally {
        isClientRequest = false;
      }
    },
  };
}

/** Runs a top-level decode with fresh limits, and converts any failure to INVALID_REQUEST. */
export function decodeMessage<Message>(
  name: string,
  bytes: Uint8Array,
  decode: (reader: Reader) => Message,
): Message {
  try {
    messagesRead = 0;
    valuesRead = 0;
    return decode(Reader.create(bytes));
  } catch (caught) {
    if (caught instanceof HighwaterError) throw caught;
    const reason = caught instanceof Error ? caught.message : String(caught);
    throw new HighwaterError(
      'INVALID_REQUEST',
      `cannot decode ${name} from ${bytes.length} bytes: ${reason}`,
      {
        cause: caught,
        details: { message: name },
      },
    );
  }
}

/** Converts a Long to a number, rejecting values that a double cannot represent exactly. */
export function toSafeInteger(value: protobuf.Long | number, field: string): number {
  if (typeof value === 'number') return value;
  const high = value.unsigned ? value.high >>> 0 : value.high;
  const result = high * 0x1_0000_0000 + (value.low >>> 0);
  if (!Number.isSafeInteger(result))
    throw invalidField(field, 'a number between -(2^53 - 1) and 2^53 - 1');
  return result;
}

/** A varint of up to this many bytes always fits in a double. */
const maxSafeVarintBytes = 7;

/**
 * Reads a 64-bit varint. This runs several times per batch and most values are small, so the fast
 * path avoids allocating a Long.
 */
export function readVarint64(reader: Reader, kind: 'int64' | 'uint64', field: string): number {
  const { buf, pos } = reader;
  const last = Math.min(reader.len, pos + maxSafeVarintBytes);
  let value = 0;
  let unit = 1;
  for (let at = pos; at < last; at++) {
    const byte = buf[at] ?? 0;
    value += (byte & 0x7f) * unit;
    if (byte < 0x80) {
      reader.pos = at + 1;
      return value;
    }
    unit *= 0x80;
  }
  return toSafeInteger(reader[kind](), field);
}

/** Writes a 64-bit varint, using the cheaper 32-bit writer when it produces the same bytes. */
export function writeVarint64(writer: Writer, kind: 'int64' | 'uint64', value: number): Writer {
  return value >= 0 && value <= 0xffff_ffff ? writer.uint32(value) : writer[kind](value);
}

/** Reads a uint64 field that is annotated `@bigint`. */
export function readBigint(reader: Reader): bigint {
  const { high, low } = reader.uint64();
  return (BigInt(high >>> 0) << 32n) | BigInt(low >>> 0);
}

export function writeBigint(writer: Writer, value: bigint): Writer {
  return writer.uint64({
    high: Number(value >> 32n),
    low: Number(value & 0xffff_ffffn),
    unsigned: true,
  });
}

/** Applies a brand's constructor to an untrusted value. */
export function applyBrand<In, Out>(make: (value: In) => Out, value: In, field: string): Out {
  try {
    return make(value);
  } catch (error) {
    const reason = error instanceof InvariantViolation ? error.description : String(error);
    throw new HighwaterError('INVALID_REQUEST', `invalid field ${field}: ${reason}`, {
      details: { field },
    });
  }
}

/** Throws if a list of `count` elements is full. Call it before decoding the next element. */
export function checkListLimit(
  count: number,
  field: string,
  max: number = limits.maxRepeatedElements,
): void {
  if (count >= max) throw invalidField(field, `at most ${max} elements`);
  if (isClientRequest && ++elementsRead > limits.maxRpcRequestElements)
    throw tooManyElements(limits.maxRpcRequestElements);
}

/** Counts a string, byte field or list element against the per-message limit, and returns it. */
export function countValue<Value>(value: Value): Value {
  valuesRead += 1;
  if (valuesRead > limits.maxMessageValues)
    throw new RangeError(
      `the message is too large: it has more than ${limits.maxMessageValues} values`,
    );
  return value;
}

/** Reads a public string that is not annotated `@text`. In a client's request, it must be short. */
export function readName(reader: Reader, field: string): string {
  const name = reader.string();
  const error = isClientRequest ? nameLengthError(field, name) : undefined;
  if (error !== undefined) throw error;
  return name;
}

/** Rejects an unknown value of a closed enum, where the default could weaken a guarantee. */
export function rejectEnumValue(name: string, id: number): never {
  throw new HighwaterError(
    'INVALID_REQUEST',
    `${name} value ${id} is not known to this version of Highwater`,
  );
}

function invalidField(field: string, expected: string): HighwaterError {
  return new HighwaterError('INVALID_REQUEST', `invalid field ${field}: expected ${expected}`, {
    details: { field },
  });
}

/** The shared default value of bytes fields. */
export const noBytes: Buffer = Buffer.alloc(0);

/** Returns a Buffer view of `bytes` without copying. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Reads a `@parts` field as a single view, or as an empty list if it has no bytes. */
export function readParts(reader: Reader): readonly Uint8Array[] {
  const bytes = countValue(reader.bytes());
  return bytes.length === 0 ? [] : [bytes];
}

/** Reads the length of a nested message or map entry and returns where it ends. */
export function beginNested(reader: Reader): number {
  messagesRead += 1;
  if (messagesRead > limits.maxNestedMessages) {
    throw new RangeError(`the message has more than ${limits.maxNestedMessages} nested messages`);
  }
  return readEnd(reader);
}

/**
 * Reads the length of a packed list and returns where it ends. The list counts as a value, not as a
 * nested message, because each partition of a topic has several.
 */
export function beginPacked(reader: Reader): number {
  return countValue(readEnd(reader));
}

function readEnd(reader: Reader): number {
  const length = reader.size();
  const end = reader.pos + length;
  if (end > reader.len)
    throw new RangeError(`a nested message of ${length} bytes extends past the end of the input`);
  return end;
}

export function checkEnd(reader: Reader, end: number): void {
  if (reader.pos !== end) throw new RangeError('a field extends past the end of its message');
}
