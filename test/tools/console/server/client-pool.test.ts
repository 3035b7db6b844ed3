import { X509Certificate } from 'node:crypto';
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { createNodeConfig } from '../../../../broker/config/node-settings.ts';
import { openCertificates } from '../../../../broker/security/certificates.ts';
import type { Clock } from '../../../../proto/runtime/clock.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { nodeRandom } from '../../../../proto/runtime/node/node-random.ts';
import { ClientPool } from '../../../../tools/console/server/client-pool.ts';
import { consoleClientFactory } from '../../../../tools/console/server/start-console.ts';
import { startDevCluster } from '../../../../tools/testing/dev-cluster.ts';
import type { InProcessCluster } from '../../../../tools/testing/in-process-cluster.ts';

describe('web console client pool', () => {
  it('does not let the idle timer of a failed connection close the next client', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const idleTimers = new Set<() => void>();
    const clock: Clock = {
      ...nodeClock,
      // Capture the idle timers, so that the test can fire them.
      after(ms, callback) {
        if (ms < 60_000) return nodeClock.after(ms, callback);
        idleTimers.add(callback);
        return { cancel: () => void idleTimers.delete(callback) };
      },
    };
    let brokers: readonly string[] = [];
    const open = consoleClientFactory({ clock, random: nodeRandom });
    const clients = new ClientPool({
      clock,
      certificates: undefined,
      connect: () => open(brokers),
    });
    await expect(clients.get(undefined)).rejects.toMatchObject({ code: 'INVALID_CONFIG' });
    const [first] = idleTimers;
    brokers = cluster.brokers;
    const client = await clients.get(undefined);
    if (first !== undefined && idleTimers.has(first)) first();
    expect((await client.admin.describeCluster()).brokers).toHaveLength(1);
    await clients.close();
  });

  it('keeps capacity for others when one user opens many sessions', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const { clients } = createPool(cluster, {});
    const open = (name: string, token: number) =>
      clients.get({ name, host: '10.0.0.1', authorization: `Bearer ${token}` });
    for (let token = 0; token < 8; token++) await open('greedy', token);
    await expect(open('greedy', 8)).rejects.toMatchObject({ code: 'OVERLOADED' });
    await open('other', 9);
    await clients.close();
  });

  it('opens no client after it has been closed', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const { describeCluster, clients } = createPool(cluster, {});
    await clients.close();
    await expect(describeCluster()).rejects.toMatchObject({ code: 'CLOSED' });
  });

  it("trusts the node's self-signed certificate", async () => {
    const settings = { 'tls-cert': pem('alone'), 'tls-key': pem('alone.key') };
    await using cluster = await startDevCluster({ nodes: 1, settings });
    const { describeCluster, clients } = createPool(cluster, settings);
    expect((await describeCluster()).brokers).toHaveLength(1);
    await clients.close();
  });

  it("does not give a user without a token the roles of the node's certificate", async () => {
    const folder = mkdtempSync(join(tmpdir(), 'highwater-own-clients-'));
    const { subject } = new X509Certificate(readFileSync(pem('server')));
    writeFileSync(join(folder, 'tokens'), `cert:${subject.replaceAll('\n', ',')} node admin`);
    const settings = {
      'tls-cert': pem('server'),
      'tls-key': pem('server.key'),
      'tls-ca': pem('authority'),
    };
    await using cluster = await startDevCluster({
      nodes: 1,
      settings: { ...settings, 'tokens-file': join(folder, 'tokens') },
    });
    const { describeCluster, clients } = createPool(cluster, settings);
    await expect(describeCluster()).rejects.toThrow('unknown bearer token');
    await clients.close();
    rmSync(folder, { recursive: true });
  });

  it('reconnects after the certificates and their CA are rotated', { tags: 'slow' }, async () => {
    const folder = mkdtempSync(join(tmpdir(), 'highwater-own-clients-'));
    const install = (name: string, ca: string): void => {
      copyFileSync(pem(name), join(folder, 'node.pem'));
      copyFileSync(pem(`${name}.key`), join(folder, 'node.key'));
      copyFileSync(pem(ca), join(folder, 'ca.pem'));
    };
    install('server', 'authority');
    const settings = {
      'tls-cert': join(folder, 'node.pem'),
      'tls-key': join(folder, 'node.key'),
      'tls-ca': join(folder, 'ca.pem'),
    };
    await using cluster = await startDevCluster({ nodes: 1, settings });
    const { describeCluster, clients, certificates } = createPool(cluster, settings);
    await describeCluster();
    install('renewed-server', 'stranger-authority');
    certificates?.reload();
    await cluster.restart(1);
    await cluster.ready();
    expect((await describeCluster()).brokers).toHaveLength(1);
    await clients.close();
    rmSync(folder, { recursive: true });
  });
});

/** Creates the pool that the console of a node with these settings would use. */
function createPool({ brokers }: InProcessCluster, settings: Readonly<Record<string, string>>) {
  const addresses = { 'peer-listen': '127.0.0.1:0', quorum: '1@127.0.0.1:0' };
  const certificates = openCertificates(createNodeConfig({ ...settings, ...addresses }), {
    logger: silentLogger,
    clock: nodeClock,
    readFile: readFileSync,
  });
  const open = consoleClientFactory({ clock: nodeClock, random: nodeRandom });
  const clients = new ClientPool({
    clock: nodeClock,
    certificates,
    connect: (user, current) => open(brokers, user, current),
  });
  const describeCluster = async () =>
    (await clients.get(undefined)).admin.describeCluster({ timeoutMs: 5_000 });
  return { certificates, clients, describeCluster };
}

function pem(name: string): string {
  const url = new URL(`../../../proto/rpc/grpc/certificates/${name}.pem`, import.meta.url);
  return fileURLToPath(url);
}
