/** Lines of a stream of bytes, cut without decoding what is not asked for. */
import { HighwaterError } from '../../proto/model/errors.ts';
import { limits } from '../../proto/model/limits.ts';

const newline = 0x0a;

/** The largest record, each byte of it escaped as JSON does. Input without newlines would take all memory. */
const lineBytesMax = 6 * limits.maxDecompressedBytes;

/**
 * One array of whole lines for each chunk that brings any; a last line without an end counts too. Only
 * the newline is taken off: a carriage return before it may be part of a value.
 */
export async function* linesOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer[]> {
  let rest: Buffer[] = [];
  let restBytes = 0;
  let count = 0;
  for await (const chunk of chunks) {
    const bytes = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
    const lines: Buffer[] = [];
    let from = 0;
    for (;;) {
      const at = bytes.indexOf(newline, from);
      if (at < 0) break;
      const tail = bytes.subarray(from, at);
      lines.push(rest.length === 0 ? tail : Buffer.concat([...rest, tail]));
      rest = [];
      restBytes = 0;
      from = at + 1;
    }
    if (from < bytes.length) rest.push(bytes.subarray(from));
    restBytes += bytes.length - from;
    count += lines.length;
    if (lines.length > 0) yield lines;
    if (restBytes > lineBytesMax)
      throw new HighwaterError(
        'RECORD_TOO_LARGE',
        `line ${count + 1}: no newline after ${restBytes} bytes, which is more than a record holds`,
      );
  }
  if (rest.length > 0) yield [Buffer.concat(rest)];
}
