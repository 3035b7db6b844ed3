/**
 * Sender process, serving the peer link and a plain socket. Both send the same bytes in vectored
 * writes of 1 MiB, with at most two writes in flight.
 */
import net from 'node:net';
import { encodeFrameHead, frameType } from '../../proto/link/frame.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import { serveWorker } from '../harness/worker.ts';
import {
  type Burst,
  batchBytes,
  createBenchEndpoint,
  createPayloads,
  decodeBurst,
  messageHeaderBytes,
} from './link-wire.ts';

export interface SenderPorts {
  readonly link: number;
  readonly raw: number;
}

const payloadOf = createPayloads();
const plainHeader = Buffer.alloc(messageHeaderBytes);

async function serveLink(): Promise<number> {
  const endpoint = createBenchEndpoint(1);
  endpoint.accept('replication', (stream) => {
    let burst: Burst = { messageBytes: 0, count: 0 };
    let next = 0;
    const push = (): void => {
      while (next < burst.count) {
        const payload = payloadOf(burst.messageBytes, next);
        next += 1;
        if (!stream.send(plainHeader, [payload])) return;
      }
    };
    return {
      onFrame: (header) => {
        burst = decodeBurst(header);
        next = 0;
        push();
      },
      onDrain: push,
      onClose() {},
    };
  });
  // The verification stream: each header carries the checksum of its payload.
  endpoint.accept('control', (stream) => ({
    onFrame: (bytes) => {
      const { messageBytes, count } = decodeBurst(bytes);
      for (let index = 0; index < count; index++) {
        const payload = payloadOf(messageBytes, index);
        const header = Buffer.alloc(messageHeaderBytes);
        header.writeUInt32BE(crc32c(payload), 0);
        stream.send(header, [payload]);
      }
    },
    onClose() {},
  }));
  return endpoint.listen('127.0.0.1', 0);
}

function serveRaw(): Promise<number> {
  const server = net.createServer({ noDelay: true }, (socket) => {
    socket.on('data', (bytes: Buffer) => sendRaw(socket, decodeBurst(bytes)));
    socket.on('error', () => {});
  });
  return new Promise((resolve) => {
    server.listen(0, '127.0.0.1', () => {
      const address = server.address();
      resolve(typeof address === 'object' && address !== null ? address.port : 0);
    });
  });
}

function sendRaw(socket: net.Socket, burst: Burst): void {
  let next = 0;
  let unsent = 0;
  const push = (): void => {
    while (next < burst.count && unsent < batchBytes) {
      let bytes = 0;
      socket.cork();
      while (next < burst.count && bytes < batchBytes) {
        const payload = payloadOf(burst.messageBytes, next);
        next += 1;
        const head = encodeFrameHead(frameType.data, 1, plainHeader, payload.length);
        bytes += head.length + payload.length;
        const isLast = next === burst.count || bytes >= batchBytes;
        socket.write(head);
        const size = bytes;
        if (isLast) socket.write(payload, () => taken(size));
        else socket.write(payload);
      }
      socket.uncork();
      unsent += bytes;
    }
  };
  const taken = (bytes: number): void => {
    unsent -= bytes;
    push();
  };
  push();
}

serveWorker(async (): Promise<SenderPorts> => ({ link: await serveLink(), raw: await serveRaw() }));
