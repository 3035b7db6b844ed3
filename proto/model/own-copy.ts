/** For bytes that are kept for long: a view keeps all of the memory that it lies in. */
import { lengthOf } from './length-of.ts';

/** Outside Node's pool, of which a few bytes would keep a whole piece. */
export function ownCopy(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  copy.set(bytes);
  return copy;
}

/** The same for many that go at about the same time: they share one piece. */
export function ownCopies(views: readonly Uint8Array[]): Buffer[] {
  const piece = Buffer.allocUnsafeSlow(lengthOf(views));
  let at = 0;
  return views.map((view) => {
    piece.set(view, at);
    at += view.length;
    return piece.subarray(at - view.length, at);
  });
}

/** All that the views keep. */
export function memoryOf(views: readonly Uint8Array[]): number {
  let bytes = 0;
  for (const memory of new Set(views.map(({ buffer }) => buffer))) bytes += memory.byteLength;
  return bytes;
}

/** What they keep beside their own bytes. */
export function memoryBeside(views: readonly Uint8Array[]): number {
  return memoryOf(views) - lengthOf(views);
}
