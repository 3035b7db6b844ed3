import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect as connectTcp, createServer, type Socket } from 'node:net';
import { afterEach, describe, expect, it } from 'vitest';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { type ClientTls, GrpcConnector } from '../../../../proto/rpc/grpc/connector.ts';
import type { ServerTls } from '../../../../proto/runtime/node/tls.ts';
import { type LogLine, recordingLogger } from '../../link/link-world.ts';
import { chat, echo } from '../raw-methods.ts';
import { text, timeoutMs } from '../rpc-fixture.ts';
import { GrpcFixture, realClock } from './grpc-fixture.ts';

const pem = (name: string) => readFileSync(new URL(`./certificates/${name}.pem`, import.meta.url));
const serverTls: ServerTls = { cert: pem('server'), key: pem('server.key') };
const mutualTls: ServerTls = { ...serverTls, clientCa: pem('authority') };
const renewedTls: ServerTls = {
  cert: pem('renewed-server'),
  key: pem('renewed-server.key'),
};
const trusting: ClientTls = { ca: pem('authority') };
const alice: ClientTls = { ...trusting, cert: pem('alice'), key: pem('alice.key') };
const untrusted: ClientTls = {
  ...trusting,
  cert: pem('stranger'),
  key: pem('stranger.key'),
};

/** Collected for the whole file, because Node emits each warning only once. */
const warnings: Error[] = [];
process.on('warning', (warning) => warnings.push(warning));

describe('gRPC over TLS', () => {
  let fixture: GrpcFixture;
  afterEach(() => fixture.close());

  async function start(tls?: ServerTls): Promise<void> {
    fixture = new GrpcFixture(tls === undefined ? {} : { tls });
    fixture.server.unary(echo, async (_request, context) =>
      text(context.certificateSubject ?? '-'),
    );
    await fixture.start();
  }

  /** The subject that the server saw, or the error of the call. */
  async function callEcho(tls?: ClientTls): Promise<string> {
    const options = tls === undefined ? {} : { tls: () => tls };
    const connector = new GrpcConnector({ clock: realClock, ...options });
    const channel = connector.connect(`127.0.0.1:${fixture.port}`, 'test');
    try {
      return (await channel.unary(echo, text('who'), { timeoutMs })).toString();
    } catch (error) {
      const { code, outcome } = HighwaterError.from(error);
      return `${code} ${outcome}`;
    } finally {
      await channel.close();
    }
  }

  it('serves clients that trust the server, without requesting a client certificate', async () => {
    await start(serverTls);
    expect(await callEcho(trusting)).toBe('-');
    expect(await callEcho(untrusted)).toBe('-');
  });

  it('emits no process warning when connecting by IP address', async () => {
    await start(serverTls);
    expect(await callEcho(trusting)).toBe('-');
    expect(warnings).toEqual([]);
  });

  it('fails as not-written when the client does not trust the server', async () => {
    await start(renewedTls);
    expect(await callEcho(trusting)).toBe('CONNECTION_LOST not-written');
  });

  it('closes unfinished handshakes to make room for a client', async () => {
    const overrides = { maxConnections: 8, maxConnectionsPerAddress: 4 };
    fixture = new GrpcFixture({ tls: serverTls, limits: overrides });
    fixture.server.unary(echo, async (request) => request);
    await fixture.start();
    const silent = Array.from({ length: 8 }, () => connectTcp(fixture.port, '127.0.0.1').resume());
    await expect.poll(() => silent.filter((socket) => socket.closed)).toHaveLength(3);
    expect(await callEcho(trusting)).toBe('who');
    for (const socket of silent) socket.destroy();
  });

  it('passes the subject of a verified client certificate to handlers', async () => {
    await start(mutualTls);
    expect(await callEcho(alice)).toBe('O=example,CN=alice');
  });

  it('escapes commas so that one subject cannot impersonate another', async () => {
    const clientCa = Buffer.concat([pem('authority'), pem('open-authority')]);
    await start({ ...mutualTls, clientCa });
    const impostor = { ...trusting, cert: pem('poser'), key: pem('poser.key') };
    expect(await callEcho(impostor)).toBe('O=example\\,CN=alice');
    expect(await callEcho(alice)).toBe('O=example,CN=alice');
  });

  it('rejects clients with no certificate or one from an untrusted CA', async () => {
    await start(mutualTls);
    expect(await callEcho(trusting)).toMatch(/^CONNECTION_LOST/);
    expect(await callEcho(untrusted)).toMatch(/^CONNECTION_LOST/);
    expect(await callEcho(alice)).toBe('O=example,CN=alice');
  });

  it('logs the reason for a rejected certificate once, not per attempt', async () => {
    const lines: LogLine[] = [];
    const clock = { ...realClock, now: () => 0 };
    fixture = new GrpcFixture({ tls: mutualTls, clock, logger: recordingLogger(lines) });
    fixture.server.unary(echo, async (request) => request);
    await fixture.start();
    for (const tls of [untrusted, untrusted, trusting, alice]) await callEcho(tls);
    const logged = lines.filter(({ event }) => event === 'rpc-certificate-rejected');
    expect(logged).toHaveLength(1);
    expect(logged[0]?.fields['detail']).toMatch(/certificate was rejected: UNABLE_TO_/);
    expect(logged[0]?.fields['remote']).toMatch(/^127\.0\.0\.1:[1-9]/);
  });

  it('rejects plaintext on a TLS port and TLS on a plaintext port', async () => {
    await start(serverTls);
    expect(await callEcho()).toMatch(/^CONNECTION_LOST/);
    const socket = connectTcp(fixture.port, '127.0.0.1');
    socket.on('error', () => {});
    socket.resume();
    socket.write('GET / HTTP/1.1\r\n\r\n');
    await once(socket, 'close');
    await fixture.close();
    await start();
    expect(await callEcho(trusting)).toMatch(/^CONNECTION_LOST/);
    expect(await callEcho()).toBe('-');
  });

  it('setUnreachable fails streams with CONNECTION_LOST, with or without TLS', async () => {
    for (const tls of [undefined, serverTls]) {
      fixture = new GrpcFixture(tls === undefined ? {} : { tls });
      fixture.server.stream(chat, (stream) => {
        stream.send(text('hello'));
        return { onMessage: () => undefined, onClose: () => undefined };
      });
      await fixture.start();
      const options = tls === undefined ? {} : { tls: () => trusting };
      const connector = new GrpcConnector({ clock: realClock, ...options });
      const channel = connector.connect(`127.0.0.1:${fixture.port}`, 'test');
      const ended = new Promise((onClose) => {
        channel.stream(chat, { onMessage: () => fixture.server.setUnreachable(true), onClose });
      });
      expect(await ended).toMatchObject({ code: 'CONNECTION_LOST' });
      await channel.close();
      await fixture.close();
    }
  });

  it('uses renewed certificates for later connections without a restart', async () => {
    await start(serverTls);
    const trustingRenewed: ClientTls = { ca: pem('stranger-authority') };
    expect(await callEcho(trustingRenewed)).toBe('CONNECTION_LOST not-written');
    fixture.server.reloadTls(renewedTls);
    expect(await callEcho(trustingRenewed)).toBe('-');
    expect(await callEcho(trusting)).toBe('CONNECTION_LOST not-written');
  });

  it('uses a renewed client certificate for the next connection without closing the current one', async () => {
    const clientCa = Buffer.concat([pem('authority'), pem('stranger-authority')]);
    let tls = alice;
    const connector = new GrpcConnector({ clock: realClock, tls: () => tls });
    fixture = new GrpcFixture({ tls: { ...serverTls, clientCa } }, connector);
    fixture.server.unary(echo, async (_request, context) =>
      text(context.certificateSubject ?? '-'),
    );
    const channel = await fixture.start();
    const fetchSubject = () => channel.unary(echo, text('who'), { timeoutMs }).then(String, String);
    expect(await fetchSubject()).toContain('CN=alice');
    tls = untrusted;
    expect(await fetchSubject()).toContain('CN=alice');
    fixture.breakConnections();
    await expect.poll(fetchSubject).toBe(await callEcho(untrusted));
  });

  it('rejects a reload that would turn off mutual TLS', async () => {
    await start(mutualTls);
    expect(() => fixture.server.reloadTls(serverTls)).toThrow('without a restart');
    expect(await callEcho(alice)).toBe('O=example,CN=alice');
  });
});

it('closing a gRPC channel aborts an unanswered TLS handshake', async () => {
  const silent = createServer().listen(0, '127.0.0.1');
  await once(silent, 'listening');
  const { port } = silent.address() as AddressInfo;
  const connector = new GrpcConnector({ clock: realClock, tls: () => trusting });
  const channel = connector.connect(`127.0.0.1:${port}`, 'test');
  const response = channel.unary(echo, text('who'), { timeoutMs }).catch(() => 'none');
  const [socket] = (await once(silent, 'connection')) as [Socket];
  await once(socket, 'data');
  const ended = once(
    socket.on('error', () => undefined),
    'close',
  );
  await channel.close();
  await ended;
  expect(await response).toBe('none');
  silent.close();
});
