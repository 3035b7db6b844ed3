/** Keeps calls that are meant for another cluster or another node from the services, whatever their method. */
import type { NodeId } from '../../proto/model/ids.ts';
import { checkCallTarget } from '../../proto/rpc/call-target.ts';
import type { RpcRegistry } from '../../proto/runtime/rpc.ts';

/** The same registry. The ids are those of the data directory: clients come before the first metadata does. */
export function addressedCalls(
  registry: RpcRegistry,
  clusterId: string,
  node: NodeId,
): RpcRegistry {
  return {
    unary: (method, handler) =>
      registry.unary(method, (request, context) => {
        checkCallTarget(context.headers, clusterId, node);
        return handler(request, context);
      }),
    stream: (method, handler) =>
      registry.stream(method, (stream, context) => {
        checkCallTarget(context.headers, clusterId, node);
        return handler(stream, context);
      }),
  };
}
