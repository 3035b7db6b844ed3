/**
 * Reads from the page cache on the event loop, without ever waiting for the disk.
 *
 * A read on the thread pool wakes two threads, and leaves the bytes in another core's cache. Linux
 * can instead copy what is cached and stop at the first page that is not, with `preadv2` and
 * RWF_NOWAIT. Node has no such call, so it is made through the optional package `koffi`. Without that
 * package, or on a platform or file system that lacks the flag, nothing counts as cached.
 */
import type * as Koffi from 'koffi';
import { requireNative } from '../../records/native-packages.ts';

type CachedRead = (descriptor: number, target: Uint8Array, position: number) => number;

const noWaitFlag = 0x8;
const readNothing: CachedRead = () => 0;

/** Bound on first use, because a node whose consumers keep up never needs it. */
let read: CachedRead | undefined;

/** Fills `target` up to the first byte that is not cached, and returns the count. Never throws. */
export function readCached(descriptor: number, target: Uint8Array, position: number): number {
  read ??= bindSystemCall();
  return read(descriptor, target, position);
}

function bindSystemCall(): CachedRead {
  // The vector and the offset below have the layout of a 64-bit platform.
  if (process.platform !== 'linux' || !['x64', 'arm64'].includes(process.arch)) return readNothing;
  try {
    const koffi = requireNative('koffi') as typeof Koffi;
    const preadv2 = koffi
      .load(null)
      .func('int64_t preadv2(int fd, const void *iov, int iovcnt, int64_t offset, int flags)');
    const vector = new BigUint64Array(2);
    return (descriptor, target, position) => {
      vector[0] = koffi.address(target);
      vector[1] = BigInt(target.length);
      return Math.max(0, Number(preadv2(descriptor, vector, 1, position, noWaitFlag)));
    };
  } catch {
    return readNothing;
  }
}
