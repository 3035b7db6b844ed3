import type { RpcChannel, RpcHeaders } from '../runtime/rpc.ts';

/** Wraps a channel so that each call also carries the headers that `extra` returns at its start. */
export function withHeaders(channel: RpcChannel, extra: () => RpcHeaders): RpcChannel {
  return {
    address: channel.address,
    unary: (method, request, options) =>
      channel.unary(method, request, { ...options, headers: { ...options.headers, ...extra() } }),
    stream: (method, handlers, options) =>
      channel.stream(method, handlers, { headers: { ...options?.headers, ...extra() } }),
    receivedBytes: () => channel.receivedBytes(),
    close: () => channel.close(),
  };
}
