/**
 * Receiver process: runs Highwater's gRPC server and a plain grpc-js server with default windows.
 */
import { Server, ServerCredentials, type ServerDuplexStream } from '@grpc/grpc-js';
import { crc32c } from '../../proto/records/crc32c.ts';
import { GrpcServer } from '../../proto/rpc/grpc/server.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { serveWorker } from '../harness/worker.ts';
import { bareMethod, encodeTally, headerBytes, pour, type Tally } from './grpc-wire.ts';

export interface ReceiverPorts {
  readonly ours: number;
  readonly bare: number;
}

/** Counts the messages of one run. */
class Counter {
  #messages = 0;
  #payloadBytes = 0;
  #mismatches = 0;

  /** Counts a message. On the last one of a run, returns the tally and resets. */
  add(header: Buffer, payload: Buffer): Tally | undefined {
    this.#messages++;
    this.#payloadBytes += payload.length;
    const checksum = header.readUInt32BE(4);
    if (checksum !== 0 && checksum !== crc32c(payload)) this.#mismatches++;
    if (header.readUInt32BE(0) > 0) return undefined;
    const tally = {
      messages: this.#messages,
      payloadBytes: this.#payloadBytes,
      mismatches: this.#mismatches,
    };
    this.#messages = 0;
    this.#payloadBytes = 0;
    this.#mismatches = 0;
    return tally;
  }
}

function serveOurs(): Promise<number> {
  const server = new GrpcServer({ clock: nodeClock });
  server.stream(pour, (stream) => {
    const counter = new Counter();
    return {
      onMessage: ({ header, payload }) => {
        const tally = counter.add(header, payload);
        if (tally !== undefined) {
          stream.send({ header: encodeTally(tally), payload: Buffer.alloc(0) });
        }
      },
      onClose() {},
    };
  });
  return server.listen('127.0.0.1', 0);
}

function serveBare(): Promise<number> {
  const server = new Server({ 'grpc.max_receive_message_length': -1 });
  server.addService(bareMethod, {
    pour: (stream: ServerDuplexStream<Buffer, Buffer>) => {
      const counter = new Counter();
      stream.on('data', (bytes: Buffer) => {
        const tally = counter.add(bytes.subarray(0, headerBytes), bytes.subarray(headerBytes));
        if (tally !== undefined) stream.write(encodeTally(tally));
      });
      stream.on('end', () => stream.end());
      stream.on('error', () => {});
    },
  });
  return new Promise((resolve, reject) => {
    server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, port) =>
      error === null ? resolve(port) : reject(error),
    );
  });
}

serveWorker(async (): Promise<ReceiverPorts> => {
  return { ours: await serveOurs(), bare: await serveBare() };
});
