/**
 * Creates Buffer views cheaply. `subarray` spends three times as long checking its arguments as
 * creating the view, so this calls Buffer's internal class, found through `Symbol.species`.
 */
type ViewClass = new (memory: ArrayBufferLike, byteOffset: number, length: number) => Buffer;

const BufferView = findViewClass();

/** A Buffer over `length` bytes of `memory`, sharing them. */
export function createView(memory: ArrayBufferLike, byteOffset: number, length: number): Buffer {
  return new BufferView(memory, byteOffset, length);
}

/** Like `subarray`, but the caller must ensure that the range lies within `bytes`. */
export function viewOf(bytes: Uint8Array, at: number, length: number): Buffer {
  return new BufferView(bytes.buffer, bytes.byteOffset + at, length);
}

/** Falls back to the public API if the species constructor does not produce Buffers. */
function findViewClass(): ViewClass {
  const species = (Buffer as unknown as { [Symbol.species]?: unknown })[Symbol.species];
  if (typeof species === 'function') {
    const probe: unknown = Reflect.construct(species, [new ArrayBuffer(4), 1, 2]);
    if (Buffer.isBuffer(probe) && probe.length === 2) return species as ViewClass;
  }
  return fallbackView as unknown as ViewClass;
}

/** Works as a constructor, because `new` yields the object that a function returns. */
function fallbackView(memory: ArrayBufferLike, at: number, length: number): Buffer {
  return Buffer.from(memory, at, length);
}
