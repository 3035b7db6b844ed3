import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { expect, it } from 'vitest';
import { GrpcFixture } from './grpc-fixture.ts';

it('a client that never closes its side does not keep the process of a stopped server alive', async () => {
  const { server } = new GrpcFixture();
  const port = await server.listen('127.0.0.1', 0);
  const accepted: Socket[] = [];
  const note = (message: unknown): void => {
    const { socket } = message as { readonly socket: Socket };
    if (socket.localPort === port) accepted.push(socket);
  };
  subscribe('net.server.socket', note);
  const client = connect({ host: '127.0.0.1', port, allowHalfOpen: true });
  client.on('error', () => undefined);
  await once(client, 'data');
  unsubscribe('net.server.socket', note);
  await server.stop(0);
  expect(accepted.map(({ destroyed }) => destroyed)).toEqual([true]);
  client.destroy();
});
