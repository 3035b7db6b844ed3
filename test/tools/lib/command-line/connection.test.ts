import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { afterEach, describe, expect, it } from 'vitest';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { consumeCommand } from '../../../../tools/cli/commands/consume.ts';
import type { Command } from '../../../../tools/lib/command-line/command.ts';
import { runCommand } from '../../../../tools/lib/command-line/command-line.ts';
import { clusterOptions, withClient } from '../../../../tools/lib/command-line/connection.ts';
import { FakeCluster } from '../../../client/support/fake-cluster.ts';
import { runSimulated } from '../../../client/support/run-command.ts';
import { GrpcFixture } from '../../../proto/rpc/grpc/grpc-fixture.ts';

describe('CLI connection errors', () => {
  let cluster: FakeCluster;
  afterEach(() => cluster.close());

  /** Connects, then fails as if one broker were down. */
  const command: Command = {
    options: clusterOptions,
    examples: [],
    run: (context) =>
      withClient(context, () =>
        Promise.reject(new HighwaterError('CONNECTION_LOST', 'connect ECONNREFUSED 10.0.0.3:9092')),
      ),
  };

  it('does not suggest --brokers when only one broker is unreachable', async () => {
    cluster = new FakeCluster();
    const { code, err } = await runSimulated(cluster, command, '');
    expect(err).toMatch(/ECONNREFUSED.*\n.*cluster describe/);
    expect(err).not.toContain('--brokers');
    expect(code).toBe(1);
  });

  it('exits with 3 and suggests checking the address when no broker responds', async () => {
    cluster = new FakeCluster();
    for (const id of [1, 2, 3]) cluster.hang(id);
    const { code, err } = await runSimulated(cluster, command, '');
    expect(err).toMatch(/could not connect to .*[\s\S]*Check that a broker listens/);
    expect(code).toBe(3);
  });

  it('names the timeout when it expires during the first connection attempt', async () => {
    cluster = new FakeCluster();
    for (const id of [1, 2, 3]) cluster.hang(id);
    const { code, err } = await runSimulated(cluster, command, '--timeout 200');
    expect(err).toMatch(/could not connect to .* within 200 ms \[CONNECTION_LOST\]/);
    expect(code).toBe(3);
  });
});

const path = (name: string): string =>
  fileURLToPath(new URL(`../../../proto/rpc/grpc/certificates/${name}.pem`, import.meta.url));
const pem = (name: string): Buffer => readFileSync(path(name));

/** Runs `consume` against a server that requires mutual TLS, and returns its output. */
async function connectWith(ca: string, cert?: string): Promise<string> {
  const serverTls = { cert: pem('server'), key: pem('server.key') };
  const server = new GrpcFixture({ tls: { ...serverTls, clientCa: pem('authority') } });
  await server.start();
  let output = '';
  const sink = {
    write(chunk: Uint8Array | string) {
      output += chunk.toString();
      return true;
    },
    once: () => undefined,
  };
  const environment = {
    HIGHWATER_BROKERS: `127.0.0.1:${server.port}`,
    HIGHWATER_CLIENT_TLS_CA: ca && path(ca),
    HIGHWATER_CLIENT_TLS_CERT: cert && path(cert),
    HIGHWATER_CLIENT_TLS_KEY: cert && path(`${cert}.key`),
  };
  const host = { out: sink, err: sink, signal: new AbortController().signal, environment };
  const command = { name: 'consume', summary: '', ...consumeCommand };
  const code = await runCommand(command, ['orders', '--timeout', '5000'], host);
  await server.close();
  expect(code).toBe(ca === '' ? 2 : 3);
  return output;
}

// Each test waits out a timeout that must leave a busy machine time for the handshake.
describe.concurrent('CLI TLS errors', { tags: 'slow' }, () => {
  it('points to --tls-cert when the client certificate is rejected', async () => {
    const output = await connectWith('authority', 'stranger');
    expect(output).toMatch(
      /certificate has not expired, that the broker trusts its authority.*\n.*--tls-cert/,
    );
    expect(output).not.toMatch(/requires TLS|--tls-ca/);
  });

  it('points to --tls-cert when a required client certificate is missing', async () => {
    const output = await connectWith('authority');
    expect(output).toMatch(/requires a client certificate.*\n.*--tls-cert/);
    expect(output).not.toMatch(/SSL routines|--tls-ca/);
  });

  it('points to --tls-ca when the broker certificate is not trusted', async () => {
    const output = await connectWith('stranger-authority', 'alice');
    expect(output).toMatch(/does not accept the certificate of the server.*\n.*--tls-ca/);
    expect(output).not.toMatch(/--tls-cert/);
  });

  it('reports when the client certificate expired', async () => {
    const output = await connectWith('authority', 'expired');
    expect(output).toMatch(
      /this client's certificate expired at 2021-01-01T00:00:00.*\n.*--tls-cert/,
    );
    expect(output).not.toMatch(/does not accept|--tls-ca/);
  });

  it('treats empty certificate variables as unset', async () => {
    expect(await connectWith('authority', '')).toMatch(/requires a client certificate/);
  });

  it('rejects an empty CA variable instead of disabling TLS', async () => {
    expect(await connectWith('')).toMatch(/HIGHWATER_CLIENT_TLS_CA is empty/);
  });
});
