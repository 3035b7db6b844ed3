import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import { type AddressInfo, createServer as createTcpServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createServer as createTlsServer } from 'node:tls';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { createNodeRuntime } from '../../broker/main/disk-runtime.ts';
import { type RunningNode, startNode } from '../../broker/main/node.ts';
import { type ConnectOptions, connect } from '../../client/connect.ts';
import type { ClientTls } from '../../proto/rpc/grpc/connector.ts';
import { silentLogger } from '../../proto/runtime/logger.ts';
import { singleNodeConfig } from '../broker/main/single-node.ts';
import { rejection } from './support/rejection.ts';

describe('connect diagnostics', () => {
  const pem = (name: string): Buffer =>
    readFileSync(new URL(`../proto/rpc/grpc/certificates/${name}.pem`, import.meta.url));

  const page: RequestListener = (_, response) => void response.end('a console');

  it.concurrent.each([
    ['an HTTP server instead of gRPC', false, {}, /does not speak plaintext gRPC.*client port/],
    ['plaintext instead of TLS', false, { tls: {} }, /does not speak TLS.*connect without TLS/],
    ['TLS instead of plaintext', true, {}, /closed the connection immediately.*requires TLS/],
  ])(
    'explain the likely cause when the address leads to %s',
    { tags: 'slow' },
    async (_, isSecure, tls, text) => {
      const secure = { key: pem('server.key'), cert: pem('server') };
      const server = isSecure ? createSecureServer(secure, page) : createServer(page);
      await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
      const { port } = server.address() as AddressInfo;
      const options: ConnectOptions = {
        brokers: [`127.0.0.1:${port}`],
        connectTimeoutMs: 3_000,
        ...tls,
      };
      const error = await rejection(connect(options));
      expect(error.code).toBe('CONNECTION_LOST');
      expect(error.message).toMatch(text);
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  );

  it.concurrent('explain a server that hangs up on a TLS handshake', { tags: 'slow' }, async () => {
    const server = createTcpServer((socket) => socket.once('data', () => socket.end()));
    await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
    const { port } = server.address() as AddressInfo;
    const options = { brokers: [`127.0.0.1:${port}`], connectTimeoutMs: 3_000, tls: true };
    const error = await rejection(connect(options));
    server.close();
    expect(error.message).toMatch('during the TLS handshake: check whether it uses TLS');
  });

  it('treat a null client certificate as absent', { tags: 'slow' }, async () => {
    const secure = { key: pem('server.key'), cert: pem('server'), ALPNProtocols: ['h2'] };
    const server = createTlsServer(secure, (socket) => {
      socket
        .on('error', () => undefined)
        .resume()
        .end();
    });
    onTestFinished(() => void server.close());
    await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
    const { port } = server.address() as AddressInfo;
    const tls = { ca: pem('authority'), cert: null as never, key: null as never };
    const connecting = connect({ brokers: [`127.0.0.1:${port}`], connectTimeoutMs: 3_000, tls });
    const error = await rejection(connecting);
    expect(error.message).toMatch(/closed the connection immediately/);
    expect(error.details['hasCertificate']).toBeUndefined();
  });
});

describe('connect with a token', () => {
  /** The tests use 0.0.0.0, which does not count as loopback but never leaves the machine. */
  async function collectWarnings(options: ConnectOptions): Promise<string[]> {
    const warnings: string[] = [];
    const onWarning = ({ message }: Error): number => warnings.push(message);
    process.on('warning', onWarning);
    onTestFinished(() => void process.off('warning', onWarning));
    await connect({ ...options, connectTimeoutMs: 50 }).catch(() => undefined);
    return warnings;
  }

  it('warns once about plaintext to a remote address, without revealing the token', async () => {
    const warnings = await collectWarnings({
      brokers: ['0.0.0.0:1', '0.0.0.0:2'],
      token: 's3cret',
    });
    expect(warnings).toEqual([expect.stringMatching(/0\.0\.0\.0:\d without TLS/)]);
    expect(warnings.join()).not.toContain('s3cret');
  });

  it.for<ConnectOptions>([
    { brokers: ['127.0.0.1:1', '[::1]:1', 'localhost:1'], token: 's3cret' },
    { brokers: ['0.0.0.0:1'], token: 's3cret', tls: {} },
    { brokers: ['0.0.0.0:1'] },
  ])('does not warn on loopback, with TLS or without a token: %j', async (options) => {
    expect(await collectWarnings(options)).toEqual([]);
  });
});

describe('connect with a TLS callback', () => {
  let node: RunningNode;

  const folder = mkdtempSync(join(tmpdir(), 'highwater-renewed-'));

  beforeAll(async () => {
    const settings = singleNodeConfig(folder, {
      'tls-cert': path('both-uses'),
      'tls-key': path('both-uses.key'),
      'tls-ca': path('uses-authority'),
    });
    const runtime = { ...createNodeRuntime(settings), logger: silentLogger };
    node = await startNode(settings, runtime, new AbortController().signal);
  });

  afterAll(async () => {
    await node.kill();
    rmSync(folder, { recursive: true });
  });

  const path = (name: string): string =>
    fileURLToPath(new URL(`../proto/rpc/grpc/certificates/${name}.pem`, import.meta.url));

  const loadTls = (cert: string, key = cert): ClientTls => ({
    ca: readFileSync(path('uses-authority')),
    cert: readFileSync(path(cert)),
    key: readFileSync(path(`${key}.key`)),
  });

  const connectWith = (tls: () => ClientTls) => connect({ brokers: [node.addresses.grpc], tls });

  it('succeeds once the expired certificate is renewed', async () => {
    let calls = 0;
    await using client = await connectWith(() => loadTls(calls++ < 5 ? 'expired' : 'both-uses'));
    expect(await client.admin.listTopics()).toEqual([]);
  });

  it.for<[string, () => ClientTls]>([
    ['a file is gone', () => loadTls('none')],
    ['the key is not replaced yet', () => loadTls('alice', 'both-uses')],
  ])('keeps the previous certificate and warns once when %s', async ([name, broken]) => {
    const warnings: unknown[] = [];
    const onWarning = ({ code }: NodeJS.ErrnoException): number => warnings.push(code);
    process.on('warning', onWarning);
    onTestFinished(() => void process.off('warning', onWarning));
    let tls = () => loadTls('both-uses');
    await using client = await connectWith(() => tls());
    tls = broken;
    const topic = name.replaceAll(' ', '-');
    await client.admin.createTopic({ name: topic });
    // Producing opens a new connection.
    expect(await client.producer().send({ topic, value: 'v' })).toMatchObject({ offset: 0n });
    expect(warnings).toEqual(['HIGHWATER_TLS_NOT_RENEWED']);
  });

  it('rejects an async callback', async () => {
    const asyncTls = async () => loadTls('both-uses');
    await expect(connectWith(asyncTls as () => ClientTls)).rejects.toThrow('not a promise');
  });
});
