/** The gRPC benchmark's protocol: the sender streams messages and the receiver returns a tally. */
import type { RpcCodec, StreamMethod } from '../../proto/runtime/rpc.ts';

/** A small header and a payload, like Highwater's own messages. */
export interface BenchMessage {
  readonly header: Buffer;
  readonly payload: Buffer;
}

export const headerBytes = 24;

const messageCodec: RpcCodec<BenchMessage> = {
  encode: (message) => [message.header, message.payload],
  decode: (bytes) => ({
    header: bytes.subarray(0, headerBytes),
    payload: bytes.subarray(headerBytes),
  }),
};

/** The method as declared for Highwater's RPC layer. The server responds after the last message. */
export const pour: StreamMethod<BenchMessage, BenchMessage> = {
  kind: 'stream',
  path: '/bench.v1.Transport/Pour',
  request: messageCodec,
  response: messageCodec,
};

/** The same method for plain grpc-js, with Buffers as messages. */
export const bareMethod = {
  pour: {
    path: '/bench.v1.Transport/Pour',
    requestStream: true,
    responseStream: true,
    requestSerialize: (bytes: Buffer): Buffer => bytes,
    requestDeserialize: (bytes: Buffer): Buffer => bytes,
    responseSerialize: (bytes: Buffer): Buffer => bytes,
    responseDeserialize: (bytes: Buffer): Buffer => bytes,
  },
};

/** The receiver's totals for one run. */
export interface Tally {
  readonly messages: number;
  readonly payloadBytes: number;
  /** Number of checksum mismatches. Counted only in checked runs. */
  readonly mismatches: number;
}

export function encodeTally(tally: Tally): Buffer {
  return Buffer.from(JSON.stringify(tally).padEnd(headerBytes, ' '));
}

export function decodeTally(bytes: Buffer): Tally {
  return JSON.parse(bytes.toString()) as Tally;
}

/** Writes the number of messages still to come and the payload checksum (0 if unchecked). */
export function writeHeader(header: Buffer, left: number, checksum: number): void {
  header.writeUInt32BE(left, 0);
  header.writeUInt32BE(checksum, 4);
}
