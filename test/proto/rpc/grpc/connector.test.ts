import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import dns from 'node:dns';
import { once } from 'node:events';
import http2 from 'node:http2';
import type { Socket } from 'node:net';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import type { HighwaterError } from '../../../../proto/model/errors.ts';
import type { RpcChannel } from '../../../../proto/runtime/rpc.ts';
import { chat, echo } from '../raw-methods.ts';
import { rejection, text, timeoutMs } from '../rpc-fixture.ts';
import { StreamProbe } from '../stream-probe.ts';
import { GrpcFixture } from './grpc-fixture.ts';

describe('GrpcConnector address resolution', () => {
  let fixture: GrpcFixture;
  beforeEach(async () => {
    fixture = new GrpcFixture();
    fixture.server.unary(echo, async (request) => request);
    await fixture.start();
  });
  afterEach(async () => {
    vi.restoreAllMocks();
    vi.unstubAllEnvs();
    await fixture.close();
  });

  async function callEcho(host: string): Promise<string> {
    const channel = fixture.connector.connect(`${host}:${fixture.port}`, 'test');
    const response = await channel.unary(echo, Buffer.from('here'), { timeoutMs });
    await channel.close();
    return String(response);
  }

  it('reuses a DNS lookup that an earlier channel started', async () => {
    const resolver = vi.spyOn(dns.promises, 'lookup');
    let finishLookup = (): void => undefined;
    resolver.mockReturnValueOnce(
      new Promise((resolve) => {
        finishLookup = () => resolve([{ address: '127.0.0.1', family: 4 }] as never);
      }),
    );
    resolver.mockRejectedValue(new Error('asked again'));
    const former = fixture.connector.connect(`slow.test:${fixture.port}`, 'test');
    await former.unary(echo, Buffer.alloc(0), { timeoutMs: 20 }).catch(() => former.close());
    const pending = callEcho('slow.test');
    setImmediate(finishLookup);
    expect(await pending).toBe('here');
  });

  it.each(['grpc_proxy', 'https_proxy', 'http_proxy'])(
    'ignores the %s environment variable',
    async (name) => {
      vi.stubEnv('no_proxy', '');
      vi.stubEnv(name, 'http://127.0.0.1:1');
      expect(await callEcho('127.0.0.1')).toBe('here');
    },
  );
});

describe('closing a gRPC channel', () => {
  let fixture: GrpcFixture;
  afterEach(() => fixture.close());

  it('destroys a socket that is still connecting', async () => {
    fixture = new GrpcFixture();
    await fixture.start();
    const created = firstSocket();
    const channel = fixture.connector.connect(`127.0.0.1:${fixture.port}`, 'test');
    const response = channel.unary(echo, Buffer.from('here?'), { timeoutMs }).catch(() => 'none');
    const socket = await created;
    expect(socket.connecting).toBe(true);
    await channel.close();
    expect(socket.destroyed).toBe(true);
    expect(await response).toBe('none');
  });

  it('destroys the socket if the server never acknowledges the close', {
    tags: 'slow',
  }, async () => {
    fixture = new GrpcFixture();
    fixture.server.unary(echo, (request) => Promise.resolve(request));
    const channel = await fixture.start();
    const created = firstSocket();
    await channel.unary(echo, Buffer.from('here?'), { timeoutMs });
    const socket = await created;
    const closed = once(socket, 'close');
    fixture.forgetConnections();
    await channel.close();
    await closed;
    expect(socket.destroyed).toBe(true);
  });

  /** The next socket of this process that begins to connect. */
  function firstSocket(): Promise<Socket> {
    return new Promise((resolve) => {
      const onSocket = (message: unknown): void => {
        unsubscribe('net.client.socket', onSocket);
        resolve((message as { readonly socket: Socket }).socket);
      };
      subscribe('net.client.socket', onSocket);
    });
  }
});

describe('gRPC call cancelled in the tick in which it started', () => {
  let fixture: GrpcFixture;
  let channel: RpcChannel;
  let handled: string[];

  /** Calls on a connection arrive in order, so this also flushes all earlier calls. */
  const callEcho = (word: string) => channel.unary(echo, text(word), { timeoutMs });

  beforeEach(async () => {
    fixture = new GrpcFixture();
    handled = [];
    fixture.server.unary(echo, async (request) => {
      handled.push(request.toString());
      return request;
    });
    fixture.server.stream(chat, () => new StreamProbe());
    channel = await fixture.start();
    await callEcho('before');
  });

  afterEach(() => fixture.close());

  it.each([
    ['CANCELLED', timeoutMs],
    ['DEADLINE_EXCEEDED', 0],
  ])('never reaches the handler after failing with %s, not-written', async (code, ms) => {
    const error = await new Promise((resolve) => {
      // Start from a macrotask, so that the status is reported before any microtask runs.
      fixture.later(() => {
        const controller = new AbortController();
        const options = { timeoutMs: ms, signal: controller.signal };
        resolve(rejection(channel.unary(echo, text('given up'), options)));
        if (code === 'CANCELLED') controller.abort();
      });
    });
    expect(error).toMatchObject({ code, outcome: 'not-written' });
    await callEcho('after');
    expect(handled).toEqual(['before', 'after']);
  });

  it('leaves no stream open at the server', async () => {
    const client = new StreamProbe();
    channel.stream(chat, client).cancel();
    expect(await client.closed).toMatchObject({ code: 'CANCELLED' });
    await callEcho('after');
    expect(fixture.server.usage().calls).toBe(0);
  });
});

describe('long-lived gRPC channel', () => {
  let fixture: GrpcFixture;
  afterEach(async () => {
    vi.restoreAllMocks();
    await fixture.close();
  });

  it('reconnects when the connection runs out of HTTP/2 stream IDs', async () => {
    fixture = new GrpcFixture();
    fixture.server.unary(echo, async (request) => request);
    const connect = vi.spyOn(http2, 'connect');
    const channel = await fixture.start();
    const callEcho = (): Promise<string> =>
      channel.unary(echo, text('answered'), { timeoutMs }).then(
        (response) => response.toString(),
        ({ code }: HighwaterError) => code,
      );
    await callEcho();
    // `setNextStreamID` is missing from the types.
    const session = connect.mock.results[0]?.value as { setNextStreamID(id: number): void };
    session.setNextStreamID(2 ** 31 - 1);
    const outcomes = [await callEcho(), await callEcho(), await callEcho()];
    expect(outcomes).toEqual(['answered', 'CONNECTION_LOST', 'answered']);
  });
});
