import { decodeResponse, encodeRequest } from '../../../proto/kafka/envelope.ts';
import { FrameReader } from '../../../proto/kafka/frame-reader.ts';
import type { Decoded, Encodable, KafkaApi } from '../../../proto/kafka/schema.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { ByteSocket, SocketHandlers } from '../../../proto/runtime/socket.ts';

/** Kafka's default limit on a request, and twice its limit on a fetch response. */
const maxResponseBytes = 110 * 1024 * 1024;

/**
 * One connection that sends Kafka requests exactly as given, with no retries or metadata handling.
 * Requests are pipelined, and reject with CONNECTION_LOST if the connection closes.
 */
export class KafkaConnection implements SocketHandlers, Disposable {
  readonly socket: ByteSocket;
  clientId = 'highwater-cli';
  readonly #frames = new FrameReader();
  readonly #receivers: ((frame: Buffer | undefined) => void)[] = [];
  #isClosed = false;
  #correlationId = 0;

  constructor(socket: ByteSocket) {
    this.socket = socket;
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
    if (correlationId === expected) return response;
    this.close();
    throw new HighwaterError(
      'CONNECTION_LOST',
      `${this.socket.remote} answered request ${correlationId} instead of ${expected}`,
    );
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
  }

  #deliver(): void {
    while (this.#receivers.length > 0) {
      const frame = this.#frames.next(Number.POSITIVE_INFINITY);
      if (frame !== undefined || this.#isClosed) this.#receivers.shift()?.(frame);
      // The text of another protocol, such as HTTP, reads as a huge length.
      else if (this.#frames.declaredBytes > maxResponseBytes) return this.close();
      else return;
    }
  }
}
