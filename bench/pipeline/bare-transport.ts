import net from 'node:net';
import { Client, type ClientDuplexStream, credentials, Server } from '@grpc/grpc-js';

/**
 * The bare pipeline's transports: length-prefixed frames over plain sockets for replication, and
 * grpc-js with 1 MiB windows and optional features disabled for the producer.
 */

const headerBytes = 4;
const scratchBytes = 64 * 1024;
const minDirectBytes = 16 * 1024;

/** Sends batches as one frame. Calls `sent` when their buffers can be reused. */
export function sendFrame(socket: net.Socket, batches: readonly Buffer[], sent?: () => void): void {
  let bytes = 0;
  for (const { length } of batches) bytes += length;
  const head = Buffer.allocUnsafe(headerBytes);
  head.writeUInt32BE(bytes, 0);
  socket.cork();
  socket.write(head);
  batches.forEach((batch, at) => {
    socket.write(batch, at === batches.length - 1 ? sent : undefined);
  });
  socket.uncork();
}

/**
 * Connects and calls `onBatch` for each frame. Large frames are read directly into their buffer.
 */
export function dialFrames(port: number, onBatch: (batch: Buffer) => void): net.Socket {
  const reader = new FrameReader(onBatch);
  const scratch = Buffer.allocUnsafeSlow(scratchBytes);
  let direct: Buffer | undefined;
  return net.connect({
    port,
    host: '127.0.0.1',
    noDelay: true,
    onread: {
      buffer: () => {
        direct = reader.space();
        return direct ?? scratch;
      },
      callback: (count) => {
        if (direct === undefined) reader.push(scratch.subarray(0, count));
        else reader.filled(count);
        return true;
      },
    },
  });
}

class FrameReader {
  readonly #onBatch: (batch: Buffer) => void;
  readonly #head = Buffer.alloc(headerBytes);
  #headFilled = 0;
  #batch: Buffer | undefined;
  #batchFilled = 0;

  constructor(onBatch: (batch: Buffer) => void) {
    this.#onBatch = onBatch;
  }

  space(): Buffer | undefined {
    if (this.#batch === undefined) return undefined;
    const left = this.#batch.length - this.#batchFilled;
    return left < minDirectBytes ? undefined : this.#batch.subarray(this.#batchFilled);
  }

  filled(count: number): void {
    this.#batchFilled += count;
    this.#finish();
  }

  push(chunk: Buffer): void {
    let at = 0;
    while (at < chunk.length) {
      if (this.#batch === undefined) {
        const taken = chunk.copy(this.#head, this.#headFilled, at);
        this.#headFilled += taken;
        at += taken;
        if (this.#headFilled < headerBytes) return;
        this.#batch = Buffer.allocUnsafe(this.#head.readUInt32BE(0));
      }
      const taken = chunk.copy(this.#batch, this.#batchFilled, at);
      this.#batchFilled += taken;
      at += taken;
      this.#finish();
    }
  }

  #finish(): void {
    const batch = this.#batch;
    if (batch === undefined || this.#batchFilled < batch.length) return;
    this.#batch = undefined;
    this.#batchFilled = 0;
    this.#headFilled = 0;
    this.#onBatch(batch);
  }
}

const windowBytes = 1024 * 1024;

const bytesOf = (bytes: Buffer): Buffer => bytes;

/** The client streams batches, and the server streams cumulative acknowledgement counts. */
export const bareMethod = {
  produce: {
    path: '/bench.v1.Pipeline/Produce',
    requestStream: true,
    responseStream: true,
    requestSerialize: bytesOf,
    requestDeserialize: bytesOf,
    responseSerialize: bytesOf,
    responseDeserialize: bytesOf,
  },
};

const options = {
  'grpc.max_receive_message_length': -1,
  'grpc-node.flow_control_window': windowBytes,
  'grpc.enable_channelz': 0,
  'grpc.enable_retries': 0,
  'grpc.service_config_disable_resolution': 1,
  'grpc.use_local_subchannel_pool': 1,
};

export function openStream(address: string): ClientDuplexStream<Buffer, Buffer> {
  const client = new Client(address, credentials.createInsecure(), {
    ...options,
    'grpc.enable_http_proxy': 0,
  });
  const { path, requestSerialize, responseDeserialize } = bareMethod.produce;
  return client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize);
}

interface WindowInternals {
  commonServerOptions: { settings?: object };
  http2Servers: Map<
    { on(event: 'session', listener: (session: WindowSession) => void): void },
    unknown
  >;
}

interface WindowSession {
  setLocalWindowSize(bytes: number): void;
}

export function createServer(): Server {
  const server = new Server(options);
  const internals = server as unknown as WindowInternals;
  const { settings } = internals.commonServerOptions;
  internals.commonServerOptions.settings = { ...settings, initialWindowSize: windowBytes };
  return server;
}

/**
 * Sets the connection-level window, which the grpc-js server option does not. Call after binding.
 */
export function widenConnections(server: Server): void {
  const internals = server as unknown as WindowInternals;
  if (internals.http2Servers.size === 0)
    throw new Error('cannot set the connection window: grpc-js has no bound HTTP/2 server');
  for (const http2Server of internals.http2Servers.keys())
    http2Server.on('session', (session) => session.setLocalWindowSize(windowBytes));
}
