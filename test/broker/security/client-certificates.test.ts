import type { X509Certificate } from 'node:crypto';
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { get } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import tls from 'node:tls';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createNodeRuntime } from '../../../broker/main/disk-runtime.ts';
import { startNode } from '../../../broker/main/node.ts';
import { type NodeRuntime } from '../../../broker/main/node-runtime.ts';
import { connect } from '../../../client/connect.ts';
import { hasPeerName } from '../../../proto/link/node/certificate-checks.ts';
import { startConsole } from '../../../tools/console/server/start-console.ts';
import { singleNodeConfig } from '../main/single-node.ts';

const pathOf = (file: string) =>
  join(import.meta.dirname, '../../proto/link/node/certificates', file);
const chainOf = (name: string) => join(import.meta.dirname, `chains/${name}.pem`);
const ca = readFileSync(pathOf('authority.pem'));
/** `stranger` has the names of a node and may be a server, but is from the clients' CA. */
const tlsOf = (name: 'node' | 'stranger' | 'client') => ({
  ca,
  cert: readFileSync(pathOf(`${name}.pem`)),
  key: readFileSync(pathOf(`${name}.key`)),
});

function setUp(settings: Record<string, string> = {}) {
  const folder = mkdtempSync(join(tmpdir(), 'highwater-client-ca-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const clientCa = join(folder, 'clients.pem');
  copyFileSync(pathOf('foreign-authority.pem'), clientCa);
  const config = singleNodeConfig(join(folder, 'data'), {
    'tls-cert': pathOf('node.pem'),
    'tls-key': pathOf('node.key'),
    'tls-ca': pathOf('authority.pem'),
    'tls-client-ca': clientCa,
    ...settings,
  });
  const runtime = createNodeRuntime(config);
  const start = async () => {
    const node = await startNode(config, runtime, new AbortController().signal, startConsole);
    onTestFinished(() => node.kill());
    return node.addresses;
  };
  return { runtime, clientCa, start };
}

async function isAcceptedAsPeer({ network }: NodeRuntime, name: 'node' | 'stranger') {
  let isAccepted: boolean | undefined;
  const listener = await network.listen('127.0.0.1', 0, () => ({
    ...{ onOpen() {}, space: () => undefined, onFilled() {} },
    onBytes: () => (isAccepted ??= true),
    onClose: () => (isAccepted ??= false),
  }));
  tls
    .connect({ host: '127.0.0.1', port: listener.port, ...tlsOf(name) })
    .on('error', () => undefined)
    .end('hello');
  await expect.poll(() => isAccepted, { interval: 5 }).toBeDefined();
  await listener.close();
  return isAccepted;
}

describe('tls-client-ca', () => {
  it('is trusted on the client port, but not on the peer port', { tags: 'slow' }, async () => {
    const { runtime, start } = setUp();
    await using client = await connect({ brokers: [(await start()).grpc], tls: tlsOf('stranger') });
    expect(await client.admin.listTopics()).toEqual([]);
    expect(await isAcceptedAsPeer(runtime, 'stranger')).toBe(false);
    expect(await isAcceptedAsPeer(runtime, 'node')).toBe(true);
  });

  it.each(['root', 'middle'])("may not be the %s certificate of the nodes' CA", (name) => {
    expect(() => setUp({ 'tls-ca': chainOf('root'), 'tls-client-ca': chainOf(name) })).toThrow(
      'clients could act as nodes',
    );
  });
});

describe('tls-peer-names', () => {
  it("keeps other certificates of the nodes' CA off the peer port", async () => {
    const accepts = (names: string) =>
      isAcceptedAsPeer(setUp({ 'tls-peer-names': names }).runtime, 'node');
    expect(await accepts('other,127.0.0.2')).toBe(false);
    expect(await accepts('other,127.0.0.1')).toBe(true);
  });

  it('must cover the certificate of the node itself', () => {
    const quorum = '1@127.0.0.1:9093,2@127.0.0.1:9193';
    expect(() => setUp({ 'tls-peer-names': 'other', quorum })).toThrow('other nodes would refuse');
  });

  it.each([
    ['DNS:x, DNS:A.nodes.org', 'a.Nodes.org', true],
    ['DNS:a.nodes.org', '*.nodes.org', true],
    ['DNS:*.nodes.org', '*.nodes.org', true],
    ['DNS:*.nodes.org', 'a.nodes.org', false],
    ['DNS:a.b.nodes.org', '*.nodes.org', false],
    ['URI:a.nodes.org', '*.nodes.org', false],
  ])('matches %s against %s: %s', (subjectAltName, name, matches) => {
    expect(hasPeerName({ subjectAltName } as X509Certificate, [name])).toBe(matches);
  });
});

describe('console-client-auth', { tags: 'slow' }, () => {
  it('needs both a current certificate and a login, except for probes and metrics', async () => {
    const { runtime, clientCa, start } = setUp({
      ...{ 'console-client-auth': 'required', 'tls-client-auth': 'none' },
      ...{ 'super-user': 'root', 'super-user-password': 'password' },
    });
    const { http, grpc } = await start();
    // The console needs a broker that is ready.
    await using _ = await connect({
      brokers: [grpc],
      tls: { ca },
      user: 'root',
      password: 'password',
    });
    const statuses = (options: object) =>
      Promise.all(
        ['/api/groups', '/metrics', '/healthz'].map(
          (path) =>
            new Promise((resolve, reject) => {
              get(`https://${http}${path}`, { ca, agent: false, ...options }, (response) =>
                resolve(response.resume().statusCode),
              ).on('error', reject);
            }),
        ),
      );
    const auth = 'root:password';
    expect(await statuses({ auth })).toEqual([403, 200, 200]);
    expect(await statuses(tlsOf('stranger'))).toEqual([401, 401, 200]);
    expect(await statuses({ auth, ...tlsOf('stranger') })).toEqual([200, 200, 200]);

    copyFileSync(pathOf('clients-authority.pem'), clientCa);
    runtime.reload();
    expect(await statuses({ auth, ...tlsOf('stranger') })).toEqual([403, 200, 200]);
    expect(await statuses({ auth, ...tlsOf('client') })).toEqual([200, 200, 200]);
  });
});
