/** The HTTP address of a node that has TLS and listens beyond loopback. */
import { once } from 'node:events';
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { Agent, get, type RequestOptions } from 'node:https';
import net from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import tls from 'node:tls';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { createNodeMachine, type NodeMachine } from '../../../broker/main/machine.ts';
import { type RunningNode, startNode } from '../../../broker/main/node.ts';
import { singleNodeConfig } from './lone-node.ts';

const pem = (name: string) =>
  new URL(`../../proto/rpc/grpc/certificates/${name}.pem`, import.meta.url);
const shown = (name: string) => ({
  cert: readFileSync(pem(name)),
  key: readFileSync(pem(`${name}.key`)),
});
const ca = readFileSync(pem('authority'));
let folder: string;
let machine: NodeMachine;
let node: RunningNode;

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'highwater-https-'));
  place('server');
  const lines = ['s3cret prometheus read', 'cert:O=example,CN=alice alice read'];
  writeFileSync(join(folder, 'tokens'), [...lines, 'cert:CN=both-uses other read'].join('\n'));
  copyFileSync(pem('authority'), join(folder, 'ca.pem'));
  const settings = singleNodeConfig(join(folder, 'data'), {
    ...{ 'http-listen': '0.0.0.0:0', dashboard: 'on', 'tokens-file': join(folder, 'tokens') },
    ...{ 'tls-cert': join(folder, 'node.pem'), 'tls-key': join(folder, 'node.key') },
    'tls-ca': join(folder, 'ca.pem'),
  });
  machine = createNodeMachine(settings);
  node = await startNode(settings, machine, new AbortController().signal);
});

afterEach(async () => {
  await node.kill();
  rmSync(folder, { recursive: true });
});

function place(name: string): void {
  copyFileSync(pem(name), join(folder, 'node.pem'));
  copyFileSync(pem(`${name}.key`), join(folder, 'node.key'));
}

const at = (address = node.addresses.http) => ({
  host: '127.0.0.1',
  port: Number(address.split(':')[1]),
});

function status(path: string, options: RequestOptions = {}): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    get({ ...at(), path, ca, agent: false, ...options }, (answer) =>
      resolve(answer.resume().statusCode),
    ).on('error', reject);
  });
}

it('speaks HTTPS alone; a probe needs neither token nor certificate', async () => {
  await expect(fetch(`http://127.0.0.1:${at().port}/healthz`)).rejects.toThrow('fetch failed');
  expect(await status('/healthz')).toBe(200);
  expect(await status('/metrics')).toBe(401);
  expect(await status('/metrics', { headers: { authorization: 'Bearer s3cret' } })).toBe(200);
});

it('a certificate of the authority opens the metrics, but not the dashboard', async () => {
  expect(await status('/metrics', shown('alice'))).toBe(200);
  // Its subject has a role, but another authority signed it.
  expect(await status('/metrics', shown('both-uses'))).toBe(401);
  expect(await status('/api/groups', shown('alice'))).toBe(401);
});

it('a session that is resumed proves no more than its first handshake did', async () => {
  const twice = async (own: RequestOptions) => {
    const options = { ...own, agent: new Agent() };
    return [await status('/metrics', options), await status('/metrics', options)];
  };
  expect(await twice(shown('alice'))).toEqual([200, 200]);
  expect(await twice(shown('both-uses'))).toEqual([401, 401]);
  expect(await twice({})).toEqual([401, 401]);
});

it('shows a renewed certificate', async () => {
  place('renewed-server');
  machine.reload();
  const socket = tls.connect({ ...at(), rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  expect(socket.getPeerCertificate().subject.CN).toBe('renewed');
  socket.destroy();
});

it('a handshake that never begins does not hold up the end of the node', async () => {
  const closed = once(net.connect(at()), 'close');
  await status('/healthz');
  await node.kill();
  await closed;
});

it.for(['http', 'grpc', 'peer'] as const)(
  'on the %s address TLS 1.2 is not negotiated again: nobody would verify the second certificate',
  async (name) => {
    const protocols = name === 'grpc' ? { ALPNProtocols: ['h2'] } : {};
    const own = { ...shown('server'), ca, ...protocols };
    if (name === 'peer') {
      // Only a certificate that names a server's use is let in here.
      writeFileSync(
        join(folder, 'ca.pem'),
        Buffer.concat([ca, readFileSync(pem('uses-authority'))]),
      );
      machine.reload();
      Object.assign(own, shown('both-uses'));
    }
    const socket = tls.connect({ ...at(node.addresses[name]), ...own, maxVersion: 'TLSv1.2' });
    await once(socket.resume(), 'secureConnect');
    const fate = await new Promise((resolve) => {
      socket.on('error', () => resolve('refused')).on('close', () => resolve('refused'));
      socket.renegotiate({}, (error) => resolve(error === null ? 'negotiated' : 'refused'));
    });
    socket.destroy();
    expect(fate).toBe('refused');
  },
);

it.for(['http', 'grpc', 'peer'] as const)(
  'on the %s address no session is resumed: nobody would see that its certificate has expired since',
  async (name) => {
    const both = Buffer.concat([ca, readFileSync(pem('uses-authority'))]);
    writeFileSync(join(folder, 'ca.pem'), both);
    machine.reload();
    const protocols = name === 'grpc' ? { ALPNProtocols: ['h2'] } : {};
    for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
      const own = { ...at(node.addresses[name]), ...shown('both-uses'), ...protocols };
      const first = tls.connect({ ...own, ca, maxVersion }).resume();
      const [session] = (await once(first, 'session')) as [Buffer];
      const second = tls.connect({ ...own, ca, maxVersion, session });
      await once(second, 'secureConnect');
      const isResumed = second.isSessionReused();
      for (const socket of [first, second]) socket.destroy();
      expect(isResumed, maxVersion).toBe(false);
    }
  },
);
