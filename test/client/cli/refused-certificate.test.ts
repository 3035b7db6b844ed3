import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';
import { runCommand } from '../../../client/cli/command-line.ts';
import { consumeCommand } from '../../../client/cli/commands/consume.ts';
import { GrpcFixture } from '../../proto/rpc/grpc/grpc-fixture.ts';

const path = (name: string): string =>
  fileURLToPath(new URL(`../../proto/rpc/grpc/certificates/${name}.pem`, import.meta.url));
const pem = (name: string): Buffer => readFileSync(path(name));

/** What a verb says that trusts this authority and shows this certificate to a server that asks for one. */
async function toldWith(authority: string, certificate?: string): Promise<string> {
  const own = { certificate: pem('server'), key: pem('server.key') };
  const bed = new GrpcFixture({ tls: { ...own, clientAuthority: pem('authority') } });
  await bed.start();
  let told = '';
  const sink = {
    write(chunk: Uint8Array | string) {
      told += chunk.toString();
      return true;
    },
    once: () => undefined,
  };
  const environment = {
    HIGHWATER_BROKERS: `127.0.0.1:${bed.port}`,
    HIGHWATER_CLIENT_TLS_CA: authority && path(authority),
    HIGHWATER_CLIENT_TLS_CERT: certificate && path(certificate),
    HIGHWATER_CLIENT_TLS_KEY: certificate && path(`${certificate}.key`),
  };
  const host = { out: sink, err: sink, signal: new AbortController().signal, environment };
  const verb = { name: 'consume', summary: '', ...consumeCommand };
  const code = await runCommand(verb, ['orders', '--timeout', '1000'], host);
  await bed.close();
  expect(code).toBe(authority === '' ? 2 : 3);
  return told;
}

it('whose certificate is refused is told to look at that, and not to turn TLS on', async () => {
  const told = await toldWith('authority', 'stranger');
  expect(told).toMatch(/certificate has expired or is of an authority.*\n.*--tls-cert/);
  expect(told).not.toMatch(/wants TLS|--tls-ca/);
});

it('who shows no certificate is told to, and not to turn TLS on', async () => {
  const told = await toldWith('authority');
  expect(told).toMatch(/asks for a certificate of this client.*\n.*--tls-cert/);
  expect(told).not.toMatch(/SSL routines|--tls-ca/);
});

it("who does not accept the broker's certificate is not sent to look at its own", async () => {
  const told = await toldWith('stranger-authority', 'alice');
  expect(told).toMatch(/does not accept the certificate of what answers there.*\n.*--tls-ca/);
  expect(told).not.toMatch(/--tls-cert/);
});

it('whose certificate has expired is told so, and when', async () => {
  const told = await toldWith('authority', 'expired');
  expect(told).toMatch(/this client's certificate expired at 2021-01-01T00:00:00.*\n.*--tls-cert/);
  expect(told).not.toMatch(/does not accept|--tls-ca/);
});

it('a variable that is empty names no file', async () => {
  expect(await toldWith('authority', '')).toMatch(/asks for a certificate of this client/);
});

it('an empty authority does not turn TLS off', async () => {
  expect(await toldWith('')).toMatch(/HIGHWATER_CLIENT_TLS_CA is empty/);
});
