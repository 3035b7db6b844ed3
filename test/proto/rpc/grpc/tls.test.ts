import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect as connectTcp, createServer, type Socket } from 'node:net';
import { afterEach, describe, expect, it } from 'vitest';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { limits } from '../../../../proto/model/limits.ts';
import { type ClientTls, GrpcConnector } from '../../../../proto/rpc/grpc/connector.ts';
import type { ServerTls } from '../../../../proto/rpc/grpc/server-credentials.ts';
import { type LogLine, recordingLogger } from '../../link/link-world.ts';
import { chat, echo } from '../raw-methods.ts';
import { deadlineMs, text } from '../rpc-fixture.ts';
import { GrpcFixture, realClock } from './grpc-fixture.ts';

const pem = (name: string) => readFileSync(new URL(`./certificates/${name}.pem`, import.meta.url));
const serverTls: ServerTls = { certificate: pem('server'), key: pem('server.key') };
const mutualTls: ServerTls = { ...serverTls, clientAuthority: pem('authority') };
const renewedTls: ServerTls = {
  certificate: pem('renewed-server'),
  key: pem('renewed-server.key'),
};
const trusting: ClientTls = { authority: pem('authority') };
const alice: ClientTls = { ...trusting, certificate: pem('alice'), key: pem('alice.key') };
const stranger: ClientTls = { ...trusting, certificate: pem('stranger'), key: pem('stranger.key') };

/** Of the whole file: Node says each only once. */
const warnings: Error[] = [];
process.on('warning', (warning) => warnings.push(warning));

describe('TLS', () => {
  let bed: GrpcFixture;
  afterEach(() => bed.close());

  async function start(tls?: ServerTls): Promise<void> {
    bed = new GrpcFixture(tls === undefined ? {} : { tls });
    bed.server.unary(echo, async (_request, context) => text(context.certificateSubject ?? '-'));
    await bed.start();
  }

  /** The subject that the server saw, or the error of the call. */
  async function ask(tls?: ClientTls): Promise<string> {
    const options = tls === undefined ? {} : { tls: () => tls };
    const connector = new GrpcConnector({ clock: realClock, ...options });
    const channel = connector.connect(`127.0.0.1:${bed.port}`, 'test');
    try {
      return (await channel.unary(echo, text('who'), { deadlineMs })).toString();
    } catch (error) {
      const { code, outcome } = HighwaterError.from(error);
      return `${code} ${outcome}`;
    } finally {
      await channel.close();
    }
  }

  it('serves who trusts its certificate, without asking for one', async () => {
    await start(serverTls);
    expect(await ask(trusting)).toBe('-');
    expect(await ask(stranger)).toBe('-');
  });

  it('is no reason for a warning where the server has an address and no name', async () => {
    await start(serverTls);
    expect(await ask(trusting)).toBe('-');
    expect(warnings).toEqual([]);
  });

  it('is refused by who does not trust its certificate, and nothing was written', async () => {
    await start(renewedTls);
    expect(await ask(trusting)).toBe('CONNECTION_LOST not-written');
  });

  it('leaves room for others where one address begins handshakes and never ends them (F7)', async () => {
    const bounds = { maxConnections: 8, maxConnectionsPerAddress: 4 };
    bed = new GrpcFixture({ tls: serverTls, limits: bounds });
    bed.server.unary(echo, async (request) => request);
    await bed.start();
    const silent = Array.from({ length: 8 }, () => connectTcp(bed.port, '127.0.0.1').resume());
    await expect.poll(() => silent.filter((socket) => socket.closed)).toHaveLength(4);
    for (const socket of silent) socket.destroy();
    // At their limit the handshakes would lose their places anyway.
    await expect.poll(() => ask(trusting), { timeout: limits.maxRpcHandshakeMs / 2 }).toBe('who');
  });

  it('tells handlers the subject of a verified client certificate', async () => {
    await start(mutualTls);
    expect(await ask(alice)).toBe('O=example,CN=alice');
  });

  it('does not take a subject with commas in a value for the one that it spells', async () => {
    const clientAuthority = Buffer.concat([pem('authority'), pem('open-authority')]);
    await start({ ...mutualTls, clientAuthority });
    const poser = { ...trusting, certificate: pem('poser'), key: pem('poser.key') };
    expect(await ask(poser)).toBe('O=example\\,CN=alice');
    expect(await ask(alice)).toBe('O=example,CN=alice');
  });

  it('refuses clients without a certificate, or with one of another authority', async () => {
    await start(mutualTls);
    expect(await ask(trusting)).toMatch(/^CONNECTION_LOST/);
    expect(await ask(stranger)).toMatch(/^CONNECTION_LOST/);
    expect(await ask(alice)).toBe('O=example,CN=alice');
  });

  it('logs why it refuses a certificate, and not for each attempt', async () => {
    const lines: LogLine[] = [];
    const clock = { ...realClock, now: () => 0 };
    bed = new GrpcFixture({ tls: mutualTls, clock, logger: recordingLogger(lines) });
    bed.server.unary(echo, async (request) => request);
    await bed.start();
    for (const tls of [stranger, stranger, trusting, alice]) await ask(tls);
    const told = lines.filter(({ event }) => event === 'rpc-certificate-refused');
    expect(told).toHaveLength(1);
    expect(told[0]?.fields['detail']).toMatch(/certificate was refused: UNABLE_TO_/);
    expect(told[0]?.fields['remote']).toMatch(/^127\.0\.0\.1:[1-9]/);
  });

  it('does not talk plaintext on a TLS port, nor TLS on a plaintext one', async () => {
    await start(serverTls);
    expect(await ask()).toMatch(/^CONNECTION_LOST/);
    const socket = connectTcp(bed.port, '127.0.0.1');
    socket.on('error', () => {});
    socket.resume();
    socket.write('GET / HTTP/1.1\r\n\r\n');
    await once(socket, 'close');
    await bed.close();
    await start();
    expect(await ask(trusting)).toMatch(/^CONNECTION_LOST/);
    expect(await ask()).toBe('-');
  });

  it('is cut off like one without TLS: streams are not told that they are over', async () => {
    for (const tls of [undefined, serverTls]) {
      bed = new GrpcFixture(tls === undefined ? {} : { tls });
      bed.server.stream(chat, (stream) => {
        stream.send(text('hello'));
        return { onMessage: () => undefined, onClose: () => undefined };
      });
      await bed.start();
      const options = tls === undefined ? {} : { tls: () => trusting };
      const connector = new GrpcConnector({ clock: realClock, ...options });
      const channel = connector.connect(`127.0.0.1:${bed.port}`, 'test');
      const ended = new Promise((onClose) => {
        channel.stream(chat, { onMessage: () => bed.server.setUnreachable(true), onClose });
      });
      expect(await ended).toMatchObject({ code: 'CONNECTION_LOST' });
      await channel.close();
      await bed.close();
    }
  });

  it('uses renewed certificates for later connections without a restart', async () => {
    await start(serverTls);
    const trustingRenewed: ClientTls = { authority: pem('stranger-authority') };
    expect(await ask(trustingRenewed)).toBe('CONNECTION_LOST not-written');
    bed.server.reloadTls(renewedTls);
    expect(await ask(trustingRenewed)).toBe('-');
    expect(await ask(trusting)).toBe('CONNECTION_LOST not-written');
  });

  it('keeps its connection where a client renews its certificate, and makes the next with the new one', async () => {
    const clientAuthority = Buffer.concat([pem('authority'), pem('stranger-authority')]);
    let tls = alice;
    const connector = new GrpcConnector({ clock: realClock, tls: () => tls });
    bed = new GrpcFixture({ tls: { ...serverTls, clientAuthority } }, connector);
    bed.server.unary(echo, async (_request, context) => text(context.certificateSubject ?? '-'));
    const channel = await bed.start();
    const who = () => channel.unary(echo, text('who'), { deadlineMs }).then(String, String);
    expect(await who()).toContain('CN=alice');
    tls = stranger;
    expect(await who()).toContain('CN=alice');
    bed.breakConnections();
    await expect.poll(who).toBe(await ask(stranger));
  });

  it('does not change whether clients need a certificate while it runs', async () => {
    await start(mutualTls);
    expect(() => bed.server.reloadTls(serverTls)).toThrow('without a restart');
    expect(await ask(alice)).toBe('O=example,CN=alice');
  });
});

it('a channel that is closed ends a handshake that nobody answers: its process would wait for it', async () => {
  const silent = createServer().listen(0, '127.0.0.1');
  await once(silent, 'listening');
  const { port } = silent.address() as AddressInfo;
  const connector = new GrpcConnector({ clock: realClock, tls: () => trusting });
  const channel = connector.connect(`127.0.0.1:${port}`, 'test');
  const answer = channel.unary(echo, text('who'), { deadlineMs }).catch(() => 'none');
  const [socket] = (await once(silent, 'connection')) as [Socket];
  await once(socket, 'data');
  const ended = once(
    socket.on('error', () => undefined),
    'close',
  );
  await channel.close();
  await ended;
  expect(await answer).toBe('none');
  silent.close();
});
