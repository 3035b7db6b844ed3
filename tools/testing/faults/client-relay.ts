/**
 * Applies the test network to a node's client connections. Node's HTTP/2 and TLS code reads straight
 * from a socket, so the node takes the client port itself, and relays each connection to its server
 * on another one. The delay is then below both protocols and TLS, whose handshakes and windows pay it.
 */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { formatHostPort } from '../../../proto/model/network/host-port.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { resetSocket } from '../../../proto/runtime/node/port-acceptor.ts';
import type { RpcServer } from '../../../proto/runtime/rpc.ts';
import type { Host, Network } from '../network.ts';
import { DelayLine } from './delay-line.ts';

/** The most that one direction holds before its sender has to wait, like a large TCP window. */
const windowBytes = 16 * 1024 * 1024;
const loopback = '127.0.0.1';

/** Returns `server` itself if the network's clients connect directly. */
export function withClientRelay(server: RpcServer, network: Network, node: number): RpcServer {
  if (!network.hasClientLinks) return server;
  const listeners: Server[] = [];
  const sockets = new Set<Socket>();
  const relay = (client: Socket, port: number): void => {
    const inner = connect({ host: loopback, port, noDelay: true });
    for (const socket of [client, inner])
      sockets.add(socket.once('close', () => sockets.delete(socket)));
    // The client sends after one round trip, and its bytes then take half of another.
    forward(client, inner, network, ['client', node]).putHandshake(1.5);
    forward(inner, client, network, [node, 'client']);
  };
  return {
    unary: (method, handler) => server.unary(method, handler),
    stream: (method, handler) => server.stream(method, handler),
    sharePort: (protocol) => server.sharePort(protocol),
    async listen(host, port, name) {
      const innerPort = await server.listen(loopback, 0, name);
      const listener = createServer({ noDelay: true }, (client) => relay(client, innerPort));
      listeners.push(listener);
      await once(listener.listen(port, host), 'listening').catch((cause: Error) => {
        const message = `cannot listen on ${formatHostPort({ host, port })}: ${cause.message}`;
        throw new HighwaterError('INVALID_CONFIG', message, { cause });
      });
      return (listener.address() as AddressInfo).port;
    },
    stop(graceMs) {
      for (const listener of listeners) listener.close();
      // The last bytes are still delivered, but a cut link must not keep the process alive.
      for (const socket of sockets) socket.unref();
      return server.stop(graceMs);
    },
  };
}

function forward(source: Socket, sink: Socket, network: Network, ends: [Host, Host]): DelayLine {
  const line = new DelayLine(network, ends, nodeClock, () => close(true));
  const close = (isReset: boolean): void => {
    line.close();
    if (isReset) resetSocket(sink);
    else sink.destroySoon();
  };
  let heldBytes = 0;
  const write = (slice: Buffer): void =>
    void sink.write(slice, () => {
      heldBytes -= slice.length;
      if (heldBytes < windowBytes) source.resume();
    });
  source.on('data', (chunk: Buffer) => {
    heldBytes += chunk.length;
    if (heldBytes >= windowBytes) source.pause();
    line.putBytes(chunk, write);
  });
  // An error is followed by `close`.
  source.on('error', () => undefined);
  source.once('close', (hadError) => line.putEvent(() => close(hadError)));
  return line;
}
