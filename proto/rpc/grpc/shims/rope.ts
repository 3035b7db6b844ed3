/**
 * Lets grpc-js frame a multi-part message with one copy instead of two.
 *
 * grpc-js allocates `message.length + 5` bytes, writes the frame header, and calls
 * `message.copy(frame, 5)`. A Rope is not a Buffer, but has the members that this uses. It can even
 * hold several messages: it then overwrites the first frame header and adds the others, so that a
 * single write carries them all.
 *
 * Ropes are used only after a self-test has shown that the installed grpc-js frames them correctly.
 */

import * as compressionFilter from '@grpc/grpc-js/build/src/compression-filter.js';
import * as serverInterceptors from '@grpc/grpc-js/build/src/server-interceptors.js';
import { invariant } from '../../../model/invariant.ts';
import { totalLength } from '../../../model/primitives/buffer-retention.ts';
import type { Logger } from '../../../runtime/logger.ts';
import type { RpcBytes } from '../../../runtime/rpc.ts';
import { frameHeaderBytes } from './direct-write.ts';

export class Rope {
  /** grpc-js reads both `length` and `byteLength`. */
  readonly length: number;
  readonly byteLength: number;
  readonly #batch: readonly RpcBytes[];

  /** `batch` must contain at least one message. */
  constructor(batch: readonly RpcBytes[]) {
    this.#batch = batch;
    let bytes = (batch.length - 1) * frameHeaderBytes;
    for (const parts of batch) bytes += totalLength(parts);
    this.length = bytes;
    this.byteLength = bytes;
  }

  /** Fills the whole frame, including the header before `at`. Returns the rope's length. */
  copy(frame: Buffer, at: number): number {
    invariant(
      at === frameHeaderBytes && frame.length === this.length + frameHeaderBytes,
      "grpc-js allocates exactly a frame header plus the rope's length",
    );
    let position = 0;
    for (const parts of this.#batch) {
      frame[position] = 0;
      frame.writeUInt32BE(totalLength(parts), position + 1);
      position += frameHeaderBytes;
      for (const part of parts) {
        frame.set(part, position);
        position += part.length;
      }
    }
    return this.length;
  }
}

/**
 * Wraps a batch in a rope. Without rope support, the batch has one message, which is concatenated.
 */
export function toGrpcMessage(batch: readonly RpcBytes[]): Buffer {
  if (ropeSupport.isVerified) return new Rope(batch) as unknown as Buffer;
  return Buffer.concat(batch.flat());
}

/** Set once the self-test has passed, and checked on each write. */
export const ropeSupport = { isVerified: false };

let selfTest: Promise<void> | undefined;

/** Runs a sample rope through grpc-js's client and server framing, once per process. */
export function verifyRopeSupport(logger: Logger): Promise<void> {
  selfTest ??= runSelfTest(logger);
  return selfTest;
}

async function runSelfTest(logger: Logger): Promise<void> {
  try {
    const [client, server] = [await frameAsClient(sample()), frameAsServer(sample())];
    ropeSupport.isVerified = client.equals(expected) && server.equals(expected);
  } catch (error) {
    logger.debug('rpc-framing-test-failed', 'The grpc-js framing self-test threw an error.', {
      error: String(error),
    });
  }
  if (!ropeSupport.isVerified) {
    logger.warn(
      'rpc-framing-fallback',
      'The grpc-js framing self-test failed; some messages will need an extra copy.',
    );
  }
}

/** Two messages, the first of two parts. */
const sample = () => new Rope([[Buffer.from('ab'), Buffer.from('c')], [Buffer.from('d')]]);
const expected = Buffer.from('\0\0\0\0\u0003abc\0\0\0\0\u0001d', 'latin1');

async function frameAsClient(rope: Rope): Promise<Buffer> {
  const { CompressionFilterFactory } = compressionFilter as unknown as {
    CompressionFilterFactory: new (
      channel: object,
      options: object,
    ) => {
      createFilter(): {
        sendMessage(message: Promise<{ message: Rope }>): Promise<{ message: Buffer }>;
      };
    };
  };
  const filter = new CompressionFilterFactory({}, {}).createFilter();
  return (await filter.sendMessage(Promise.resolve({ message: rope }))).message;
}

function frameAsServer(rope: Rope): Buffer {
  const { BaseServerInterceptingCall } = serverInterceptors as unknown as {
    BaseServerInterceptingCall: {
      prototype: { serializeMessage(this: object, value: Rope): Buffer };
    };
  };
  const call = { handler: { serialize: (value: Rope) => value } };
  return BaseServerInterceptingCall.prototype.serializeMessage.call(call, rope);
}
