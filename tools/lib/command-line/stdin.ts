/** Reads standard input as lines of bytes, with cancellation. */
import { fstatSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { raceAbort } from '../../../client/waiting.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { type CommandContext, type CommandOption, UsageError } from './command.ts';

/**
 * Yields chunks from stdin. Throws CANCELLED when the signal aborts, even during a blocked read.
 * Ending normally instead would let a partial line pass as the last record.
 */
export async function* readStdin({
  stdin = process.stdin,
  signal,
}: Pick<CommandContext, 'stdin' | 'signal'>): AsyncGenerator<Uint8Array> {
  // Node would treat a directory as an empty stream.
  if (stdin === process.stdin && fstatSync(process.stdin.fd).isDirectory())
    throw new UsageError('standard input is a directory: expected a file, a pipe or a terminal');
  const chunks: AsyncIterator<Uint8Array> = stdin[Symbol.asyncIterator]();
  try {
    for (;;) {
      const next = await raceAbort(chunks.next(), signal);
      if (next.done === true) return;
      yield next.value;
    }
  } finally {
    // An abandoned read would keep the process alive.
    if (stdin === process.stdin) process.stdin.destroy();
  }
}

/** Returns the first line of stdin, trimmed. */
export async function readLine(context: CommandContext): Promise<string> {
  for await (const [line] of splitLines(readStdin(context))) return String(line).trim();
  return '';
}

/** Returns the first line of stdin. On a terminal, it prompts and does not echo what is typed. */
export async function readSecret(context: CommandContext, prompt: string): Promise<string> {
  if (context.isInteractive === true) context.output.note(prompt);
  if ((context.stdin ?? process.stdin) !== process.stdin || !process.stdin.isTTY) {
    for await (const [line] of splitLines(readStdin(context)))
      return String(line).replace(/\r$/, '');
    return '';
  }
  // Without an output stream, readline edits the line but shows nothing. Ctrl-C closes it.
  const terminal = createInterface({
    input: process.stdin,
    terminal: true,
    signal: context.signal,
  });
  try {
    for await (const line of terminal) return line;
    throw new HighwaterError('CANCELLED', 'nothing was entered');
  } finally {
    terminal.close();
  }
}

export const yesOption: CommandOption = {
  name: 'yes',
  short: 'y',
  description: 'Do not ask for confirmation on a terminal.',
};

/** Asks before deleting `subject`. Scripts, which have no terminal, are never asked. */
export async function confirmDeletion(context: CommandContext, subject: string): Promise<boolean> {
  if (context.isInteractive !== true || context.has('yes')) return true;
  context.output.note(`Delete ${subject}? This cannot be undone. [y/N]`);
  if (/^y(es)?$/i.test(await readLine(context))) return true;
  context.output.note('Nothing was deleted.');
  return false;
}

const newline = 0x0a;

/** Limits memory when the input has no newlines. Fits the largest record, fully JSON-escaped. */
const maxLineBytes = 6 * limits.maxDecompressedBytes;

/**
 * Yields the lines completed by each chunk, and finally any unterminated last line. Only the
 * newline is stripped, because a carriage return before it may be part of a value.
 */
export async function* splitLines(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer[]> {
  let partial: Buffer[] = [];
  let partialBytes = 0;
  let count = 0;
  for await (const chunk of chunks) {
    const bytes = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
    const lines: Buffer[] = [];
    let start = 0;
    for (;;) {
      const end = bytes.indexOf(newline, start);
      if (end < 0) break;
      const tail = bytes.subarray(start, end);
      lines.push(partial.length === 0 ? tail : Buffer.concat([...partial, tail]));
      partial = [];
      partialBytes = 0;
      start = end + 1;
    }
    if (start < bytes.length) partial.push(bytes.subarray(start));
    partialBytes += bytes.length - start;
    count += lines.length;
    if (lines.length > 0) yield lines;
    if (partialBytes > maxLineBytes)
      throw new HighwaterError(
        'RECORD_TOO_LARGE',
        `line ${count + 1}: no newline after ${partialBytes} bytes, which exceeds the maximum record size`,
      );
  }
  if (partial.length > 0) yield [Buffer.concat(partial)];
}
