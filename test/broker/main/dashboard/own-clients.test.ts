import { copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';
import { OwnClients } from '../../../../broker/observability/console/client-pool.ts';
import { openCertificates } from '../../../../broker/security/certificates.ts';
import { type Cluster, startCluster } from '../../../../broker/testing/cluster.ts';
import type { Clock } from '../../../../proto/runtime/clock.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { nodeRandom } from '../../../../proto/runtime/node/node-random.ts';

it('a client is not closed because the one before it could not be opened', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  const rests = new Set<() => void>();
  const clock: Clock = {
    ...nodeClock,
    // The time after which a client is closed that nobody asks for: it passes when the test says so.
    after(ms, callback) {
      if (ms < 60_000) return nodeClock.after(ms, callback);
      rests.add(callback);
      return { cancel: () => void rests.delete(callback) };
    },
  };
  let brokers: readonly string[] = [];
  const clients = new OwnClients({
    certificates: undefined,
    clock,
    random: nodeRandom,
    brokers: () => brokers,
  });
  await expect(clients.of(undefined)).rejects.toMatchObject({ code: 'INVALID_CONFIG' });
  const [first] = rests;
  brokers = cluster.brokers;
  const client = await clients.of(undefined);
  if (first !== undefined && rests.has(first)) first();
  expect((await client.admin.describeCluster()).brokers).toHaveLength(1);
  await clients.close();
});

it('a question that comes while the node stops opens no client, which nobody would close', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  const { ask, clients } = askThrough(cluster, {});
  await clients.close();
  await expect(ask()).rejects.toMatchObject({ code: 'CLOSED' });
});

it('trusts the certificate of a node that signed it itself', async () => {
  const settings = { 'tls-cert': pem('alone'), 'tls-key': pem('alone.key') };
  await using cluster = await startCluster({ nodes: 1, settings });
  const { ask, clients } = askThrough(cluster, settings);
  expect((await ask()).brokers).toHaveLength(1);
  await clients.close();
});

it('goes on after the certificates and their authority were renewed', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'highwater-own-clients-'));
  const place = (name: string, authority: string): void => {
    copyFileSync(pem(name), join(folder, 'node.pem'));
    copyFileSync(pem(`${name}.key`), join(folder, 'node.key'));
    copyFileSync(pem(authority), join(folder, 'ca.pem'));
  };
  place('server', 'authority');
  const settings = {
    'tls-cert': join(folder, 'node.pem'),
    'tls-key': join(folder, 'node.key'),
    'tls-ca': join(folder, 'ca.pem'),
  };
  await using cluster = await startCluster({ nodes: 1, settings });
  const { ask, clients, certificates } = askThrough(cluster, settings);
  await ask();
  place('renewed-server', 'stranger-authority');
  certificates?.renew();
  await cluster.restart(1);
  await cluster.ready();
  expect((await ask()).brokers).toHaveLength(1);
  await clients.close();
  rmSync(folder, { recursive: true });
});

/** As the dashboard of a node with these settings asks its cluster. */
function askThrough({ brokers }: Cluster, settings: Readonly<Record<string, string>>) {
  const at = { 'peer-listen': '127.0.0.1:0', quorum: '1@127.0.0.1:0' };
  const given = new Map(Object.entries({ ...settings, ...at }));
  const certificates = openCertificates(given, silentLogger);
  const machine = { clock: nodeClock, random: nodeRandom, certificates };
  const clients = new OwnClients({ ...machine, brokers: () => brokers });
  const ask = async () => (await clients.of(undefined)).admin.describeCluster({ timeoutMs: 5_000 });
  return { certificates, clients, ask };
}

function pem(name: string): string {
  const url = new URL(`../../../proto/rpc/grpc/certificates/${name}.pem`, import.meta.url);
  return fileURLToPath(url);
}
