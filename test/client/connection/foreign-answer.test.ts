import { readFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { createServer as createTlsServer } from 'node:tls';
import { expect, it, onTestFinished } from 'vitest';
import { type ConnectOptions, connect } from '../../../client/connect.ts';
import { rejection } from '../support/rejection.ts';

const pem = (name: string): Buffer =>
  readFileSync(new URL(`../../proto/rpc/grpc/certificates/${name}.pem`, import.meta.url));
const page: RequestListener = (_, response) => void response.end('a dashboard');

it.each([
  ['a page where gRPC is expected', false, {}, /does not speak gRPC.*port for clients/],
  ['no TLS where it is expected', false, { tls: {} }, /does not speak TLS.*connect without it/],
  ['TLS where none is expected', true, {}, /ends the connection at once.*wants TLS/],
])('a client that finds %s is told what is probably wrong', async (_, isSecure, tls, text) => {
  const secure = { key: pem('server.key'), cert: pem('server') };
  const server = isSecure ? createSecureServer(secure, page) : createServer(page);
  await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as AddressInfo;
  const options: ConnectOptions = { brokers: [`127.0.0.1:${port}`], connectTimeoutMs: 300, ...tls };
  const error = await rejection(connect(options));
  expect(error.code).toBe('CONNECTION_LOST');
  expect(error.message).toMatch(text);
  server.closeAllConnections();
  await new Promise((resolve) => server.close(resolve));
});

it('a certificate that is null, as settings in JSON have it, is none', async () => {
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
  const tls = { authority: pem('authority'), certificate: null as never, key: null as never };
  const connecting = connect({ brokers: [`127.0.0.1:${port}`], connectTimeoutMs: 1_000, tls });
  const error = await rejection(connecting);
  expect(error.message).toMatch(/ends the connection at once/);
  expect(error.facts['hasCertificate']).toBeUndefined();
});
