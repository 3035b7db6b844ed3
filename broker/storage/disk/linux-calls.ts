/**
 * The Linux system calls that Node does not offer, made through the optional package `koffi`. They
 * only make a node faster, so each has a harmless result without that package or on another platform.
 */
import { constants } from 'node:os';
import type * as Koffi from 'koffi';
import { requireNative } from '../../../proto/records/native-packages.ts';

const noWaitFlag = 0x8;
/** More than any C library's `struct sigaction` needs. */
const signalActionBytes = 512;
const { SIGABRT, SIGBUS, SIGILL, SIGSEGV } = constants.signals;

/** Bound on first use. Null if the calls are unavailable. */
let calls: ReturnType<typeof bindCalls> | undefined;
const vector = new BigUint64Array(2);

/**
 * Fills `target` up to the first page that is not in the page cache, and returns the count. The
 * kernel may start to read that page, but does not wait for it. Returns 0 on any error, and on a
 * file system that lacks RWF_NOWAIT.
 */
export function readCached(descriptor: number, target: Uint8Array, position: number): number {
  if (calls === undefined) calls = bindCalls();
  if (calls === null) return 0;
  vector[0] = calls.addressOf(target);
  vector[1] = BigInt(target.length);
  return Math.max(0, Number(calls.preadv2(descriptor, vector, 1, position, noWaitFlag)));
}

/** Runs `load`, and undoes its changes to the handlers of crash signals. Does nothing if it cannot. */
export function withCrashHandlersKept(load: () => void): void {
  if (calls === undefined) calls = bindCalls();
  if (calls === null) return;
  const saved = [SIGABRT, SIGBUS, SIGILL, SIGSEGV].map((signal) => ({
    signal,
    action: Buffer.alloc(signalActionBytes),
  }));
  for (const { signal, action } of saved) if (calls.sigaction(signal, null, action) !== 0) return;
  try {
    load();
  } finally {
    for (const { signal, action } of saved) calls.sigaction(signal, action, null);
  }
}

function bindCalls() {
  // `vector` and the offset have the layout of a 64-bit platform.
  if (process.platform !== 'linux' || !['x64', 'arm64'].includes(process.arch)) return null;
  try {
    const koffi = requireNative('koffi') as typeof Koffi;
    const libc = koffi.load(null);
    return {
      addressOf: koffi.address,
      preadv2: libc.func('int64_t preadv2(int, const void *, int, int64_t, int)'),
      sigaction: libc.func('int sigaction(int, const void *, void *)'),
    };
  } catch {
    return null;
  }
}
