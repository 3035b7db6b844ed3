/** Ends the streams of a caller whose rights have changed, whatever their method. */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { RpcRegistry } from '../../proto/runtime/rpc.ts';
import type { Authorizer } from './authorizer.ts';

/** The same registry. A unary call that is under way is let finish: its deadline bounds it. */
export function revocableStreams(registry: RpcRegistry, authorizer: Authorizer): RpcRegistry {
  return {
    unary: (method, handler) => registry.unary(method, handler),
    stream: (method, handler) =>
      registry.stream(method, (stream, context) => {
        const handlers = handler(stream, context);
        const unwatch = authorizer.watch?.(context, () => stream.cancel(rightsChanged()));
        const onClose = handlers.onClose.bind(handlers);
        handlers.onClose = (error) => {
          unwatch?.();
          onClose(error);
        };
        return handlers;
      }),
  };
}

/**
 * Not UNAUTHENTICATED, which tells a producer that nothing on the stream is written. The caller comes again,
 * and is then refused, or goes on with the roles that it has now.
 */
function rightsChanged(): HighwaterError {
  return new HighwaterError('CONNECTION_LOST', 'the rights of the caller have changed');
}
