/** Channels whose calls are looked at as they end, whoever makes them. */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { RpcChannel, RpcConnector } from '../../proto/runtime/rpc.ts';

export interface CallWatcher {
  /** A call has its answer, or a stream its first message. */
  readonly answered?: () => void;
  /** A call has failed, or a stream before its first message. Returns what the caller is told. */
  readonly failed: (error: HighwaterError) => HighwaterError;
}

/** `watcherOf` is asked for each call, as that begins. */
export function watchedConnector(
  connector: RpcConnector,
  watcherOf: (address: string, purpose: string) => CallWatcher,
): RpcConnector {
  return {
    connect: (address, purpose) =>
      watched(connector.connect(address, purpose), () => watcherOf(address, purpose)),
  };
}

function watched(channel: RpcChannel, watch: () => CallWatcher): RpcChannel {
  return {
    address: channel.address,
    unary(method, request, options) {
      const { answered, failed } = watch();
      return channel.unary(method, request, options).then(
        (response) => {
          answered?.();
          return response;
        },
        (caught: unknown) => Promise.reject(failed(HighwaterError.from(caught))),
      );
    },
    stream(method, handlers, options) {
      const { answered, failed } = watch();
      let isAnswered = false;
      const looking: typeof handlers = {
        ...handlers,
        onMessage(message) {
          if (!isAnswered) answered?.();
          isAnswered = true;
          handlers.onMessage(message);
        },
        onClose: (error) => handlers.onClose(isAnswered ? error : error && failed(error)),
      };
      return channel.stream(method, looking, options);
    },
    close: () => channel.close(),
  };
}
