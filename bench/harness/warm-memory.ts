/**
 * Memory that a machine has not used for a while may be slow to get: a virtual machine gives free pages
 * back and asks for each again, which made writes of the same bytes up to fifteen times slower. So before
 * each contender's round so many bytes are written to a file that goes again: whoever comes next gets
 * pages that were just in use, as in a process that has been running for long.
 *
 * Linux gives back what is free two seconds after something large was let go: all of it, also what was
 * let go only just now. So the file goes when the removals before it are that long ago, or the pages
 * of one contender were gone before he began, and those of another were not, as it happened to fall.
 */
import { readFileSync } from 'node:fs';
import { type FileHandle, open, unlink } from 'node:fs/promises';
import { freemem } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const piece = Buffer.alloc(4 * 1024 * 1024, 1);
/** What a round holds beyond its files: buffers of sockets, heaps that grow. */
const spareBytes = 64e6;
const givenBackAfterMs = 2_300;
const portionBytes = 8 * piece.length;
/** More than three replicas write between two looks. */
const aheadBytes = 4 * portionBytes;
const lookEveryMs = 50;

/** A round of so many bytes is over before that memory, too, is given back. */
export const roundBytesMax = 300e6;

/** What a report says of it. */
export const memoryIsWarm =
  'as many bytes as a round writes were written and removed before each round, for everybody';

/** The page cache can have so many bytes, and some more, without asking anybody. */
export async function warmMemory(directory: string, bytes: number): Promise<void> {
  await using held = await HeldMemory.take(directory, bytes);
  await held.letGo();
}

/**
 * The same without waiting, for rounds of a tenth of a second. Few of them meet the moment at which memory is given
 * back, whoever runs them, and the median leaves those out; the wait would be twenty times the round.
 */
export async function warmMemoryAtOnce(directory: string, bytes: number): Promise<void> {
  const held = await HeldMemory.take(directory, bytes);
  await held[Symbol.asyncDispose]();
}

/** The same for a round that is still being prepared: it can have them once they are let go. */
export class HeldMemory implements AsyncDisposable {
  readonly #beganMs = performance.now();
  /** Without a name: their bytes stay until they are closed, and not longer than this process. */
  readonly #portions: FileHandle[] = [];
  #doling: Promise<void> | undefined;

  static async take(directory: string, bytes: number): Promise<HeldMemory> {
    const held = new HeldMemory();
    const path = join(directory, 'warm-memory');
    const wanted = Math.min(bytes + spareBytes, freemem() / 2);
    while (held.#portions.length * portionBytes < wanted) {
      const file = await open(path, 'w');
      held.#portions.push(file);
      await unlink(path);
      for (let at = 0; at < portionBytes; at += piece.length) await file.write(piece);
    }
    return held;
  }

  /** All of it, or so many bytes. */
  async letGo(bytes = Number.POSITIVE_INFINITY): Promise<void> {
    await sleep(Math.max(0, this.#beganMs + givenBackAfterMs - performance.now()));
    for (const file of this.#portions.splice(0, Math.ceil(bytes / portionBytes)))
      await file.close();
  }

  /** For a round that may last for more than two seconds: some now, the rest as that is used up. */
  async letGoAsUsed(): Promise<void> {
    await this.letGo(aheadBytes);
    this.#doling = this.#keepUnused(unusedBytes());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const file of this.#portions.splice(0)) await file.close();
    await this.#doling;
  }

  async #keepUnused(bytes: number): Promise<void> {
    while (this.#portions.length > 0) {
      await sleep(lookEveryMs);
      await this.letGo(Math.max(0, bytes - unusedBytes()));
    }
  }
}

/** Not even by the page cache, which `freemem` counts as free. */
function unusedBytes(): number {
  return Number(/^MemFree:\s+(\d+) kB$/m.exec(readFileSync('/proc/meminfo', 'utf8'))?.[1]) * 1024;
}
