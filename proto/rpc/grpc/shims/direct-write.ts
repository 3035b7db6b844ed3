/**
 * Frames messages and writes them directly to a call's HTTP/2 stream. This avoids the allocation
 * and copy that grpc-js makes for each message.
 *
 * Direct writes start only after grpc-js has sent the headers (on a client, the first message), so
 * the library still handles everything except message bytes. If the stream is not accessible,
 * messages go through grpc-js.
 */
import { totalLength } from '../../../model/primitives/buffer-retention.ts';
import type { RpcBytes } from '../../../runtime/rpc.ts';

/** The writable side of an HTTP/2 stream. */
export interface DirectStream {
  readonly destroyed: boolean;
  readonly writableEnded: boolean;
  cork(): void;
  uncork(): void;
  write(bytes: Uint8Array, done?: (error?: Error | null) => void): boolean;
}

/** Each gRPC message is prefixed with a compression flag and a 4-byte big-endian length. */
export const frameHeaderBytes = 5;
/** Parts up to this size are concatenated, which is cheaper than writing them separately. */
const maxCopiedPartBytes = 4096;

/**
 * Writes a batch. Its buffers must not change until `done` is called. If the stream fails, `done`
 * is never called and grpc-js reports the failure as the call's status.
 */
export function writeDirectly(
  stream: DirectStream,
  batch: readonly RpcBytes[],
  done: () => void,
): void {
  if (stream.destroyed || stream.writableEnded) return;
  const chunks = frameBatch(batch);
  const last = chunks.length - 1;
  stream.cork();
  for (const [index, chunk] of chunks.entries()) {
    if (index < last) stream.write(chunk);
    else {
      stream.write(chunk, (error) => {
        // Defer, because `done` may write again, which is unsafe inside a write callback.
        if (error === undefined || error === null) process.nextTick(done);
      });
    }
  }
  stream.uncork();
}

/** Finds the HTTP/2 stream of a client call through the private fields of grpc-js 1.14. */
export function findHttp2Stream(call: object): DirectStream | undefined {
  const retrying = getProperty(call, 'child');
  const attempts = getProperty(retrying, 'underlyingCalls');
  if (!Array.isArray(attempts) || attempts.length !== 1) return undefined;
  const balanced = getProperty(attempts[0], 'call');
  const stream = getProperty(getProperty(balanced, 'child'), 'http2Stream');
  return isDirectStream(stream) ? stream : undefined;
}

/** True if the object has what `writeDirectly` uses. */
export function isDirectStream(stream: unknown): stream is DirectStream {
  return ['cork', 'uncork', 'write'].every(
    (name) => typeof getProperty(stream, name) === 'function',
  );
}

function getProperty(parent: unknown, name: string): unknown {
  if (typeof parent !== 'object' || parent === null) return undefined;
  return (parent as Record<string, unknown>)[name];
}

/** Frames a batch, concatenating headers and small parts and passing large parts through. */
function frameBatch(batch: readonly RpcBytes[]): Uint8Array[] {
  const chunks: Uint8Array[] = [];
  let small: Uint8Array[] = [];
  const flush = () => {
    const [first] = small;
    if (first !== undefined) chunks.push(small.length === 1 ? first : Buffer.concat(small));
    small = [];
  };
  for (const parts of batch) {
    small.push(encodeFrameHeader(parts));
    for (const part of parts) {
      if (part.length <= maxCopiedPartBytes) small.push(part);
      else {
        flush();
        chunks.push(part);
      }
    }
  }
  flush();
  return chunks;
}

function encodeFrameHeader(parts: RpcBytes): Buffer {
  const header = Buffer.alloc(frameHeaderBytes);
  header.writeUInt32BE(totalLength(parts), 1);
  return header;
}
