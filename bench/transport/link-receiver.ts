/**
 * Receiver process. On the peer link it receives framed messages and returns flow-control credit.
 * On the plain socket it only counts bytes.
 */
import net from 'node:net';
import { frameHeadBytes } from '../../proto/link/frame.ts';
import { nodeId } from '../../proto/model/ids.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import type { LinkStream, LinkStreamKind } from '../../proto/runtime/link.ts';
import { serveWorker } from '../harness/worker.ts';
import type { SenderPorts } from './link-sender.ts';
import { type Burst, createBenchEndpoint, encodeBurst, messageHeaderBytes } from './link-wire.ts';

export interface ReceiveRequest {
  readonly via: 'link' | 'raw' | 'link-checked';
  readonly ports: SenderPorts;
  readonly burst: Burst;
}

export interface ReceiveResponse {
  readonly elapsedMs: number;
  readonly payloadBytes: number;
  /** Messages whose checksum differs from the sender's. */
  readonly mismatches: number;
}

const endpoint = createBenchEndpoint(2);

serveWorker((request: ReceiveRequest): Promise<ReceiveResponse> => {
  globalThis.gc?.();
  switch (request.via) {
    case 'link':
      return receiveLink(request, 'replication');
    case 'link-checked':
      return receiveLink(request, 'control');
    case 'raw':
      return receiveRaw(request);
  }
});

function receiveLink(request: ReceiveRequest, kind: LinkStreamKind): Promise<ReceiveResponse> {
  const { ports, burst } = request;
  const isChecked = kind === 'control';
  return new Promise((resolve, reject) => {
    let [left, payloadBytes, mismatches, started] = [burst.count, 0, 0, 0];
    const to = { nodeId: nodeId(1), host: '127.0.0.1', port: ports.link };
    const stream: LinkStream = endpoint.open(to, kind, {
      onOpen: () => {
        started = performance.now();
        stream.send(encodeBurst(burst));
      },
      onFrame: (header, payload) => {
        payloadBytes += payload.length;
        if (isChecked && header.readUInt32BE(0) !== crc32c(payload)) mismatches += 1;
        stream.consumed(payload.length);
        left -= 1;
        if (left > 0) return;
        resolve({ elapsedMs: performance.now() - started, payloadBytes, mismatches });
        stream.close();
      },
      onClose: (reason) => reject(new Error(`the stream was closed: ${reason}`)),
    });
  });
}

let raw: net.Socket | undefined;

async function receiveRaw({ ports, burst }: ReceiveRequest): Promise<ReceiveResponse> {
  raw ??= await connectRaw(ports.raw);
  const socket = raw;
  return new Promise((resolve) => {
    let left = (frameHeadBytes + messageHeaderBytes + burst.messageBytes) * burst.count;
    const started = performance.now();
    const count = (chunk: Buffer): void => {
      left -= chunk.length;
      if (left > 0) return;
      socket.off('data', count);
      const payloadBytes = burst.messageBytes * burst.count + left;
      resolve({ elapsedMs: performance.now() - started, payloadBytes, mismatches: 0 });
    };
    socket.on('data', count);
    socket.write(encodeBurst(burst));
  });
}

function connectRaw(port: number): Promise<net.Socket> {
  return new Promise((resolve, reject) => {
    const socket = net.connect({ host: '127.0.0.1', port, noDelay: true }, () => resolve(socket));
    socket.on('error', reject);
  });
}
