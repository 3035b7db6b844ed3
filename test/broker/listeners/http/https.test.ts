/** A node with TLS whose HTTP listener is on a non-loopback address. */
import { once } from 'node:events';
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { Agent, get, type RequestOptions } from 'node:https';
import net from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import tls from 'node:tls';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { createNodeRuntime } from '../../../../broker/main/disk-runtime.ts';
import { type RunningNode, startNode } from '../../../../broker/main/node.ts';
import { type ProcessRuntime } from '../../../../broker/main/node-runtime.ts';
import { startConsole } from '../../../../tools/console/server/start-console.ts';
import { singleNodeConfig } from '../../main/single-node.ts';

const pem = (name: string) =>
  new URL(`../../../proto/rpc/grpc/certificates/${name}.pem`, import.meta.url);
const keyPair = (name: string) => ({
  cert: readFileSync(pem(name)),
  key: readFileSync(pem(`${name}.key`)),
});
const ca = readFileSync(pem('authority'));
let folder: string;
let runtime: ProcessRuntime;
let node: RunningNode;

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'highwater-https-'));
  install('server');
  const lines = ['s3cret prometheus read', 'cert:O=example,CN=alice alice read'];
  writeFileSync(join(folder, 'tokens'), [...lines, 'cert:CN=both-uses other read'].join('\n'));
  copyFileSync(pem('authority'), join(folder, 'ca.pem'));
  const settings = singleNodeConfig(join(folder, 'data'), {
    ...{ 'http-listen': '0.0.0.0:0', console: 'on', 'tokens-file': join(folder, 'tokens') },
    ...{ 'tls-cert': join(folder, 'node.pem'), 'tls-key': join(folder, 'node.key') },
    'tls-ca': join(folder, 'ca.pem'),
  });
  runtime = createNodeRuntime(settings);
  node = await startNode(settings, runtime, new AbortController().signal, startConsole);
});

afterEach(async () => {
  await node.kill();
  rmSync(folder, { recursive: true });
});

function install(name: string): void {
  copyFileSync(pem(name), join(folder, 'node.pem'));
  copyFileSync(pem(`${name}.key`), join(folder, 'node.key'));
}

const endpoint = (address = node.addresses.http) => ({
  host: '127.0.0.1',
  port: Number(address.split(':')[1]),
});

function status(path: string, options: RequestOptions = {}): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    get({ ...endpoint(), path, ca, agent: false, ...options }, (response) =>
      resolve(response.resume().statusCode),
    ).on('error', reject);
  });
}

describe('TLS listeners', () => {
  it('serves only HTTPS, and /healthz needs no credentials', async () => {
    await expect(fetch(`http://127.0.0.1:${endpoint().port}/healthz`)).rejects.toThrow(
      'fetch failed',
    );
    expect(await status('/healthz')).toBe(200);
    expect(await status('/metrics')).toBe(401);
    expect(await status('/metrics', { headers: { authorization: 'Bearer s3cret' } })).toBe(200);
  });

  it('accepts a verified client certificate for /metrics but not for the console', async () => {
    expect(await status('/metrics', keyPair('alice'))).toBe(200);
    // Its subject has a role, but another authority signed it.
    expect(await status('/metrics', keyPair('both-uses'))).toBe(401);
    expect(await status('/api/groups', keyPair('alice'))).toBe(401);
  });

  it('grants the same access when an HTTPS client sends a second request', async () => {
    const twice = async (credentials: RequestOptions) => {
      const options = { ...credentials, agent: new Agent() };
      return [await status('/metrics', options), await status('/metrics', options)];
    };
    expect(await twice(keyPair('alice'))).toEqual([200, 200]);
    expect(await twice(keyPair('both-uses'))).toEqual([401, 401]);
    expect(await twice({})).toEqual([401, 401]);
  });

  it('serves a reloaded certificate', async () => {
    install('renewed-server');
    runtime.reload();
    const socket = tls.connect({ ...endpoint(), rejectUnauthorized: false });
    await once(socket, 'secureConnect');
    expect(socket.getPeerCertificate().subject.CN).toBe('renewed');
    socket.destroy();
  });

  it('does not delay shutdown for a connection that never starts its handshake', async () => {
    const closed = once(net.connect(endpoint()), 'close');
    await status('/healthz');
    await node.kill();
    await closed;
  });

  it.for(['http', 'grpc', 'peer'] as const)(
    'rejects TLS 1.2 renegotiation on the %s listener, which would skip verification',
    async (name) => {
      const protocols = name === 'grpc' ? { ALPNProtocols: ['h2'] } : {};
      const credentials = { ...keyPair('server'), ca, ...protocols };
      if (name === 'peer') {
        // The peer listener requires a certificate with the serverAuth key usage.
        writeFileSync(
          join(folder, 'ca.pem'),
          Buffer.concat([ca, readFileSync(pem('uses-authority'))]),
        );
        runtime.reload();
        Object.assign(credentials, keyPair('both-uses'));
      }
      const socket = tls.connect({
        ...endpoint(node.addresses[name]),
        ...credentials,
        maxVersion: 'TLSv1.2',
      });
      await once(socket.resume(), 'secureConnect');
      const outcome = await new Promise((resolve) => {
        socket.on('error', () => resolve('refused')).on('close', () => resolve('refused'));
        socket.renegotiate({}, (error) => resolve(error === null ? 'negotiated' : 'refused'));
      });
      socket.destroy();
      expect(outcome).toBe('refused');
    },
  );

  it.for(['http', 'grpc', 'peer'] as const)(
    'does not resume TLS sessions on the %s listener, which would skip the expiry check',
    async (name) => {
      const both = Buffer.concat([ca, readFileSync(pem('uses-authority'))]);
      writeFileSync(join(folder, 'ca.pem'), both);
      runtime.reload();
      const protocols = name === 'grpc' ? { ALPNProtocols: ['h2'] } : {};
      for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
        const credentials = {
          ...endpoint(node.addresses[name]),
          ...keyPair('both-uses'),
          ...protocols,
        };
        const first = tls.connect({ ...credentials, ca, maxVersion }).resume();
        const [session] = (await once(first, 'session')) as [Buffer];
        const second = tls.connect({ ...credentials, ca, maxVersion, session });
        await once(second, 'secureConnect');
        const isResumed = second.isSessionReused();
        for (const socket of [first, second]) socket.destroy();
        expect(isResumed, maxVersion).toBe(false);
      }
    },
  );
});
