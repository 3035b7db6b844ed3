/** The invariants that every message decoder must uphold on arbitrary input. */
import assert from 'node:assert/strict';
import { HighwaterError } from '../../../../proto/model/errors.ts';

/** `decode` rejects input by returning undefined or throwing INVALID_REQUEST. */
export interface Codec<Message> {
  decode(bytes: Buffer): Message | undefined;
  encode(message: Message): Uint8Array;
}

const rejected = Symbol('rejected');

/**
 * Checks that the decoder throws no unexpected error, reads nothing outside `input`, and that an
 * accepted message survives a round trip.
 */
export function checkDecoder<Message>(codec: Codec<Message>, input: Buffer): void {
  const outcome = tryDecode(codec, input);
  assert.deepEqual(tryDecode(codec, embed(input, 0x81)), outcome, 'the decoder read out of bounds');
  if (outcome === rejected) return;
  const written = Buffer.from(codec.encode(outcome));
  assert.deepEqual(tryDecode(codec, written), outcome, 'a round trip changed the message');
}

function tryDecode<Message>(codec: Codec<Message>, input: Buffer): Message | typeof rejected {
  try {
    return codec.decode(input) ?? rejected;
  } catch (caught) {
    if (caught instanceof HighwaterError && caught.code === 'INVALID_REQUEST') return rejected;
    throw caught;
  }
}

/** Returns a copy of `input` that is a view into a larger buffer of `filler` bytes. */
function embed(input: Buffer, filler: number): Buffer {
  const padded = Buffer.alloc(input.length + 32, filler);
  padded.set(input, 16);
  return padded.subarray(16, 16 + input.length);
}
