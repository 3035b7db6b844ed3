/** What is piped in or typed, until the caller gives up: also while a terminal, or another program, says nothing. */
import { fstatSync } from 'node:fs';
import { raceAbort } from '../waiting.ts';
import { type CommandContext, UsageError } from './command.ts';

/** Throws CANCELLED once the signal aborts: what came last may be half a line. */
export async function* standardInput({
  stdin = process.stdin,
  signal,
}: Pick<CommandContext, 'stdin' | 'signal'>): AsyncGenerator<Uint8Array> {
  // Node makes an empty stream of it.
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
    // A read that nobody waits for any more would keep the process.
    if (stdin === process.stdin) process.stdin.destroy();
  }
}
