import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';
import { runVerb } from '../../../client/cli/run-verb.ts';
import { consumeVerb } from '../../../client/cli/verbs/consume-verb.ts';
import { GrpcBed } from '../../proto/rpc/grpc/grpc-bed.ts';

const path = (name: string): string =>
  fileURLToPath(new URL(`../../proto/rpc/grpc/certificates/${name}.pem`, import.meta.url));
const pem = (name: string): Buffer => readFileSync(path(name));

it('whose certificate is refused is told to look at that, and not to turn TLS on', async () => {
  const own = { certificate: pem('server'), key: pem('server.key') };
  const bed = new GrpcBed({ tls: { ...own, clientAuthority: pem('authority') } });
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
    HIGHWATER_CLIENT_TLS_CA: path('authority'),
    HIGHWATER_CLIENT_TLS_CERT: path('stranger'),
    HIGHWATER_CLIENT_TLS_KEY: path('stranger.key'),
  };
  const host = { out: sink, err: sink, signal: new AbortController().signal, environment };
  const verb = { name: 'consume', summary: '', ...consumeVerb };
  const code = await runVerb(verb, ['orders', '--timeout', '1000'], host);
  await bed.close();
  expect(told).toMatch(/certificate has expired or is of an authority.*\n.*--tls-cert/);
  expect(told).not.toMatch(/wants TLS|--tls-ca/);
  expect(code).toBe(3);
});
