import { once } from 'node:events';
import { connect } from 'node:net';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import { decodeResponse, encodeRequest } from '../../proto/kafka/envelope.ts';
import { FrameReader } from '../../proto/kafka/frame-reader.ts';
import type { Decoded, Encodable, KafkaApi } from '../../proto/kafka/schema.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { invariant } from '../../proto/model/invariant.ts';
import { attachSocket } from '../../proto/runtime/node/node-socket.ts';
import type { ByteSocket, SocketHandlers } from '../../proto/runtime/socket.ts';
import type { MemoryRpcHost } from './rpc/memory-rpc-network.ts';

/**
 * One connection that sends Kafka requests exactly as given, with no retries or metadata handling.
 * Requests are pipelined, and reject with CONNECTION_LOST if the connection closes.
 */
export class KafkaTestClient implements SocketHandlers, Disposable {
  /** For writing malformed bytes, and for pausing reads. */
  readonly socket: ByteSocket;
  readonly closed: Promise<void>;
  clientId = 'test';
  readonly #frames = new FrameReader();
  readonly #receivers: ((frame: Buffer | undefined) => void)[] = [];
  #resolveClosed: () => void = () => undefined;
  #isClosed = false;
  #correlationId = 0;

  constructor(socket: ByteSocket) {
    this.socket = socket;
    this.closed = new Promise((resolve) => {
      this.#resolveClosed = resolve;
    });
  }

  /** Connects to a real broker at `host:port`. */
  static async connect(address: string, tls?: ConnectionOptions): Promise<KafkaTestClient> {
    const { hostname: host, port } = new URL(`kafka://${address}`);
    const target = { host, port: Number(port), noDelay: true };
    const socket = tls === undefined ? connect(target) : connectTls({ ...target, ...tls });
    await once(socket, tls === undefined ? 'connect' : 'secureConnect');
    return attachSocket(socket, (opened) => new KafkaTestClient(opened));
  }

  /** Connects to a simulated broker. */
  static dial(from: MemoryRpcHost, address: string): Promise<KafkaTestClient> {
    return from.dial(address, (socket) => new KafkaTestClient(socket));
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  async send<Api extends KafkaApi>(
    api: Api,
    version: number,
    request: Encodable<Api['request']>,
  ): Promise<Decoded<Api['response']>> {
    const expected = this.sendOnly(api, version, request);
    const { correlationId, response } = decodeResponse(api, version, await this.nextFrame());
    invariant(correlationId === expected, `response ${expected} comes next, not ${correlationId}`);
    return response;
  }

  /** Sends a request without expecting a response, as for `acks=0`. Returns its correlation ID. */
  sendOnly<Api extends KafkaApi>(
    api: Api,
    version: number,
    request: Encodable<Api['request']>,
  ): number {
    const header = { version, correlationId: ++this.#correlationId, clientId: this.clientId };
    this.socket.write(encodeRequest(api, header, request), () => undefined);
    return header.correlationId;
  }

  /** Resolves to the next response that no earlier call is waiting for, undecoded. */
  async nextFrame(): Promise<Buffer> {
    const frame = await new Promise<Buffer | undefined>((resolve) => {
      this.#receivers.push(resolve);
      this.#deliver();
    });
    if (frame !== undefined) return frame;
    throw new HighwaterError('CONNECTION_LOST', `the connection to ${this.socket.remote} closed`);
  }

  close(): void {
    this.socket.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  onBytes(chunk: Buffer): void {
    this.#frames.push(chunk);
    this.#deliver();
  }

  onClose(): void {
    this.#isClosed = true;
    this.#deliver();
    this.#resolveClosed();
  }

  #deliver(): void {
    while (this.#receivers.length > 0) {
      const frame = this.#frames.next(Number.POSITIVE_INFINITY);
      if (frame === undefined && !this.#isClosed) return;
      this.#receivers.shift()?.(frame);
    }
  }
}
