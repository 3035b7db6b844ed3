/** A channel that carries the streams of several users: how many there are, and whether any of them hears something. */
import type {
  RpcChannel,
  RpcHeaders,
  RpcStream,
  RpcStreamHandlers,
  StreamMethod,
} from '../../proto/runtime/rpc.ts';

/**
 * HTTP/2 lets a stream beyond the other side's bound wait without a word. A broker takes more, but a proxy before it
 * may take the 100 that the standard recommends at least; and each user may need one more, for a probe.
 */
const streamsMax = 100 / 2;

export class SharedChannel {
  readonly channel: RpcChannel;
  readonly #headers: RpcHeaders;
  #streams = 0;
  #messagesHeard = 0;

  constructor(channel: RpcChannel, headers: RpcHeaders) {
    this.channel = channel;
    this.#headers = headers;
  }

  get isFull(): boolean {
    return this.#streams >= streamsMax;
  }

  /** On all its streams. While this grows, the connection is in no doubt. */
  get messagesHeard(): number {
    return this.#messagesHeard;
  }

  stream<Request, Response>(
    method: StreamMethod<Request, Response>,
    handlers: RpcStreamHandlers<Response>,
  ): RpcStream<Request> {
    const counted: RpcStreamHandlers<Response> = {
      ...handlers,
      onMessage: (message) => {
        this.#messagesHeard++;
        handlers.onMessage(message);
      },
      onClose: (error) => {
        this.#streams--;
        handlers.onClose(error);
      },
    };
    this.#streams++;
    return this.channel.stream(method, counted, { headers: this.#headers });
  }
}
