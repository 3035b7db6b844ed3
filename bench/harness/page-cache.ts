/**
 * Keeps a virtual machine's memory reclaim out of the measurements.
 *
 * A VM returns free pages to its host, and faulting them back in made writes up to 15 times slower.
 * Before each round, scratch files of the round's size are therefore written and freed, so that the
 * contender gets recently used ("warm") pages.
 *
 * Linux returns all free pages two seconds after a large release, even those freed a moment ago.
 * The scratch files are held until any reclaim triggered by earlier deletions has passed.
 */
import { execFile } from 'node:child_process';
import { type FileHandle, open, unlink } from 'node:fs/promises';
import { freemem } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { until } from '../../tools/testing/cluster-view.ts';
import { diskMegabytes, readProc } from './machine.ts';

const piece = Buffer.alloc(4 * 1024 * 1024, 1);
/** Allowance for socket buffers and heap growth, on top of a round's files. */
const spareBytes = 64e6;
const reclaimDelayMs = 2_300;
const portionBytes = 8 * piece.length;
/** More than three replicas can write in one poll interval. */
const aheadBytes = 4 * portionBytes;
const pollIntervalMs = 50;

/** Leaves about `bytes` of warm pages free for the page cache. */
export async function warmMemory(directory: string, bytes: number): Promise<void> {
  await using held = await HeldMemory.take(directory, bytes);
  await held.release();
}

/** Holds warm pages while a round is being set up, to be released when it starts. */
export class HeldMemory implements AsyncDisposable {
  readonly #beganMs = performance.now();
  /** Unlinked files, whose pages are freed when they are closed or the process exits. */
  readonly #portions: FileHandle[] = [];
  #releasing: Promise<void> | undefined;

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

  /** Frees `bytes`, or everything by default, once earlier reclaim has passed. */
  async release(bytes = Number.POSITIVE_INFINITY): Promise<void> {
    await sleep(Math.max(0, this.#beganMs + reclaimDelayMs - performance.now()));
    for (const file of this.#portions.splice(0, Math.ceil(bytes / portionBytes)))
      await file.close();
  }

  /** Frees pages just ahead of their use, for rounds that may last more than two seconds. */
  async releaseGradually(): Promise<void> {
    await this.release(aheadBytes);
    this.#releasing = this.#keepUnused(unusedBytes());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const file of this.#portions.splice(0)) await file.close();
    await this.#releasing;
  }

  async #keepUnused(bytes: number): Promise<void> {
    while (this.#portions.length > 0) {
      await sleep(pollIntervalMs);
      await this.release(Math.max(0, bytes - unusedBytes()));
    }
  }
}

/** Returns MemFree. Unlike `freemem()` on Linux, it does not count the page cache as free. */
function unusedBytes(): number {
  return Number(/^MemFree:\s+(\d+) kB$/m.exec(readProc('meminfo'))?.[1]) * 1024 || freemem();
}

/** Writes all dirty pages to disk. Writeback in the background can halve the speed of a read. */
export async function finishWriteback(): Promise<void> {
  await promisify(execFile)('sync');
}

/** Allows for the growth of internal topics while waiting for a deletion. */
const leftoverMegabytes = 200;

/** Runs a round that deletes its topic, then waits until the files no longer burden the next round. */
export async function leavingNoFiles<Result>(
  nodes: ReadonlyArray<{ readonly data: string }>,
  round: () => Promise<Result>,
): Promise<Result> {
  const used = (): Promise<number> => diskMegabytes(nodes.map(({ data }) => data));
  const limit = (await used()) + leftoverMegabytes;
  const result = await round();
  await until(used, (megabytes) => megabytes <= limit, 'the topic is deleted', 120_000);
  return result;
}

const stallMs = 10;
/** Longer than the interval between two reclaim stalls. */
const quietMs = 2_500;
const flushEveryMs = 5;

/**
 * Waits until flushes in `directory` stop stalling, or until a timeout. A VM returns freed memory
 * to its host in chunks over several seconds, and each chunk stalls the CPUs and the disk for 30 ms
 * or more. A latency run that did not wait would measure those stalls.
 */
export async function waitForQuietMachine(directory: string, timeoutMs: number): Promise<void> {
  const path = join(directory, 'until-calm');
  const file = await open(path, 'w');
  const deadline = performance.now() + timeoutMs;
  try {
    let quietSince = performance.now();
    while (performance.now() - quietSince < quietMs && performance.now() < deadline) {
      await file.write('.');
      const startedAt = performance.now();
      await file.datasync();
      if (performance.now() - startedAt > stallMs) quietSince = performance.now();
      await sleep(flushEveryMs);
    }
  } finally {
    await file.close();
    await unlink(path);
  }
}
