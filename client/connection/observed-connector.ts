/** Wraps a connector to observe the result of every call on its channels. */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { RpcChannel, RpcConnector } from '../../proto/runtime/rpc.ts';

export interface CallObserver {
  /** Called on a unary response, or on the first message of a stream. */
  readonly onResponse?: () => void;
  /** Called when a call fails before any response. Returns the error to pass to the caller. */
  readonly onFailure: (error: HighwaterError) => HighwaterError;
}

/** `createObserver` is called at the start of each call. */
export function observeConnector(
  connector: RpcConnector,
  createObserver: (address: string, purpose: string) => CallObserver,
): RpcConnector {
  return {
    connect: (address, purpose) =>
      observeChannel(connector.connect(address, purpose), () => createObserver(address, purpose)),
  };
}

function observeChannel(channel: RpcChannel, createObserver: () => CallObserver): RpcChannel {
  return {
    address: channel.address,
    receivedBytes: () => channel.receivedBytes(),
    unary(method, request, options) {
      const { onResponse, onFailure } = createObserver();
      return channel.unary(method, request, options).then(
        (response) => {
          onResponse?.();
          return response;
        },
        (caught: unknown) => Promise.reject(onFailure(HighwaterError.from(caught))),
      );
    },
    stream(method, handlers, options) {
      const { onResponse, onFailure } = createObserver();
      let hasResponse = false;
      const observing: typeof handlers = {
        ...handlers,
        onMessage(message) {
          if (!hasResponse) onResponse?.();
          hasResponse = true;
          handlers.onMessage(message);
        },
        onClose: (error) => handlers.onClose(hasResponse ? error : error && onFailure(error)),
      };
      return channel.stream(method, observing, options);
    },
    close: () => channel.close(),
  };
}
