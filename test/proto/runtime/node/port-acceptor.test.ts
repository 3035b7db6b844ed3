import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { PortAcceptor } from '../../../../proto/runtime/node/port-acceptor.ts';
import { realClock } from '../../rpc/grpc/grpc-fixture.ts';
import { preface } from '../../rpc/grpc/raw-frames.ts';

type Options = ConstructorParameters<typeof PortAcceptor>[0];

/** Starts a plaintext acceptor, and returns a function that connects to it. */
async function listen(options: Partial<Options>): Promise<() => Promise<Socket>> {
  const acceptor = new PortAcceptor({
    clock: realClock,
    logger: silentLogger,
    tls: undefined,
    maxConnections: 100,
    maxConnectionsPerAddress: 100,
    handshakeMs: 60_000,
    onHttp2: (socket) => socket.destroy(),
    onOtherProtocol: (socket) => socket.destroy(),
    ...options,
  });
  const port = await acceptor.listen('127.0.0.1', 0);
  onTestFinished(() => {
    acceptor.closeConnections();
    return acceptor.stop();
  });
  return async () => {
    const socket = connect(port, '127.0.0.1').on('error', () => undefined);
    await once(socket, 'connect');
    return socket;
  };
}

describe('PortAcceptor', () => {
  it('passes a silent connection to the other protocol, which gets its later bytes', async () => {
    const dial = await listen({
      handshakeMs: 1,
      onOtherProtocol: (socket) => socket.pipe(socket).write('ready'),
    });
    const client = await dial();
    await once(client, 'data');
    client.write('late');
    expect(String(await once(client, 'data'))).toBe('late');
  });

  it('passes on one HTTP/2 connection per tick if their first packets may be full of calls', async () => {
    const positionsInTick: number[] = [];
    let count = 0;
    const dial = await listen({
      onHttp2() {
        positionsInTick.push(++count);
        realClock.soon(() => {
          count = 0;
        });
      },
    });
    const clients = [await dial(), await dial(), await dial()];
    for (const client of clients) client.write(Buffer.concat([preface, Buffer.alloc(10_000)]));
    await expect.poll(() => positionsInTick).toEqual([1, 1, 1]);
  });
});
