/** A channel whose calls say whom they are meant for, and that tells when somebody else is at its other end. */
import { metadataService } from '../../proto/generated/highwater/v1/metadata.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type Address, formatHostPort } from '../../proto/model/host-port.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { isMisdirected, targetHeaders } from '../../proto/rpc/call-target.ts';
import type { RpcChannel, RpcHeaders } from '../../proto/runtime/rpc.ts';

/** Who is where, as the metadata says. */
export interface KnownCluster {
  readonly clusterId: string;
  readonly brokers: ReadonlyMap<NodeId, Address>;
}

/** `onMisdirected` is called before the caller hears of it, so that its next call gets another connection. */
export function addressedChannel(
  channel: RpcChannel,
  known: () => KnownCluster,
  onMisdirected: () => void,
): RpcChannel {
  const { address } = channel;
  const headersOf = (path: string, given: RpcHeaders | undefined): RpcHeaders => {
    const { clusterId, brokers } = known();
    // Any node may tell the metadata: how else would a client learn that an address is another's for good?
    const meant = path === metadataService.watchMetadata.path ? [] : [...brokers];
    const nodes = meant.filter(([, at]) => formatHostPort(at) === address).map(([node]) => node);
    return { ...given, ...targetHeaders(clusterId, nodes) };
  };
  const noticed = (error: HighwaterError): HighwaterError => {
    if (!isMisdirected(error)) return error;
    onMisdirected();
    const { code, message, facts, outcome } = error;
    return new HighwaterError(code, `${address}: ${message}`, { facts, outcome });
  };
  return {
    address,
    unary: (method, request, options) =>
      channel
        .unary(method, request, { ...options, headers: headersOf(method.path, options.headers) })
        .catch((caught: unknown) => Promise.reject(noticed(HighwaterError.from(caught)))),
    stream: (method, handlers, options) =>
      channel.stream(
        method,
        { ...handlers, onClose: (error) => handlers.onClose(error && noticed(error)) },
        { headers: headersOf(method.path, options?.headers) },
      ),
    close: () => channel.close(),
  };
}
