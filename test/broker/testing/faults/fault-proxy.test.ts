import { connect, createServer, type Server, type Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { clientNodeId, FaultProxy, Flow } from '../../../../broker/testing/faults/fault-proxy.ts';
import { freePorts } from '../../../../broker/testing/free-ports.ts';

const node = 1;

describe('FaultProxy', () => {
  let proxy: FaultProxy;
  let server: Server;
  let client: Socket;
  let received = Buffer.alloc(0);
  let arrived: () => void = () => {};

  beforeEach(async () => {
    const [listen = 0, proxyPort = 0] = await freePorts(2);
    received = Buffer.alloc(0);
    proxy = new FaultProxy();
    server = createServer((socket) =>
      socket.on('data', (chunk: Buffer) => {
        received = Buffer.concat([received, chunk]);
        arrived();
      }),
    );
    await new Promise<void>((resolve) => server.listen(listen, '127.0.0.1', resolve));
    await proxy.proxyClients(node, proxyPort, listen);
    client = connect(proxyPort, '127.0.0.1');
    await new Promise((resolve) => client.once('connect', resolve));
  });

  afterEach(async () => {
    client.destroy();
    await proxy.close();
    await new Promise((resolve) => server.close(resolve));
  });

  function receives(count: number): Promise<void> {
    return new Promise((resolve) => {
      arrived = () => received.length >= count && resolve();
      arrived();
    });
  }

  it('forwards all bytes in order when throttled', async () => {
    const bytes = Buffer.from(Array.from({ length: 20_000 }, (_, index) => index % 251));
    proxy.slow(clientNodeId, node, 200_000);
    client.write(bytes);
    await receives(bytes.length);
    expect(received.equals(bytes)).toBe(true);
    expect(proxy.bytesForwarded(clientNodeId, node)).toBe(bytes.length);
  });

  it('delays all traffic while blocked and forwards it once unblocked', async () => {
    client.write('before');
    await receives(6);
    proxy.hold(clientNodeId, node);
    client.write(' held');
    // Once data has crossed another proxy, the held data would have had time to arrive too.
    const [second = 0, target = 0] = await freePorts(2);
    const other = createServer();
    await new Promise<void>((resolve) => other.listen(target, '127.0.0.1', resolve));
    await proxy.proxyClients(2, second, target);
    const delivered = new Promise((resolve) =>
      other.once('connection', (socket: Socket) => socket.once('data', resolve)),
    );
    const witness = connect(second, '127.0.0.1');
    witness.write('x');
    await delivered;
    expect(received.toString()).toBe('before');
    proxy.heal();
    await receives(11);
    expect(received.toString()).toBe('before held');
    witness.destroy();
    await new Promise((resolve) => other.close(resolve));
  });
});

describe('FaultProxy flow', () => {
  it('pauses the source while the sink is full and resumes when it drains', async () => {
    const [source, sink] = [new PassThrough(), new PassThrough({ highWaterMark: 1 })];
    const meter = { bytes: 0 };
    new Flow(source, sink, meter).forward(Buffer.from('first'));
    source.on('end', () => sink.end());
    source.end(' second');
    await new Promise(setImmediate);
    expect([meter.bytes, source.isPaused()]).toEqual([5, true]);
    expect((await buffer(sink)).toString()).toBe('first second');
  });
});
