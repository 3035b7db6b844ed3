/** A channel that is closed while its connection is being made or ended: where packets are dropped that takes minutes. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { afterEach, expect, it } from 'vitest';
import { echo } from '../raw-methods.ts';
import { deadlineMs } from '../rpc-fixture.ts';
import { GrpcFixture } from './grpc-fixture.ts';

let bed: GrpcFixture;
afterEach(() => bed.close());

it('leaves no socket behind that would keep its process', async () => {
  bed = new GrpcFixture();
  await bed.start();
  const begun = firstSocket();
  const channel = bed.connector.connect(`127.0.0.1:${bed.port}`, 'test');
  const answer = channel.unary(echo, Buffer.from('here?'), { deadlineMs }).catch(() => 'none');
  const socket = await begun;
  expect(socket.connecting).toBe(true);
  await channel.close();
  expect(socket.destroyed).toBe(true);
  expect(await answer).toBe('none');
});

it('does not keep its socket for a server that never hears of the end', async () => {
  bed = new GrpcFixture();
  bed.server.unary(echo, (request) => Promise.resolve(request));
  const channel = await bed.start();
  const begun = firstSocket();
  await channel.unary(echo, Buffer.from('here?'), { deadlineMs });
  const socket = await begun;
  const closed = once(socket, 'close');
  bed.forgetConnections();
  await channel.close();
  await closed;
  expect(socket.destroyed).toBe(true);
});

/** The next socket of this process that begins to connect. */
function firstSocket(): Promise<Socket> {
  return new Promise((resolve) => {
    const told = (message: unknown): void => {
      unsubscribe('net.client.socket', told);
      resolve((message as { readonly socket: Socket }).socket);
    };
    subscribe('net.client.socket', told);
  });
}
