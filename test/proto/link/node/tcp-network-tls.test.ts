import { readFileSync } from 'node:fs';
import net from 'node:net';
import tls from 'node:tls';
import { afterEach, describe, expect, test } from 'vitest';
import { createTcpNetwork, type LinkCredentials } from '../../../../proto/link/node/tcp-network.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { describeLifecycle } from '../lifecycle-conformance.ts';
import { acceptAll, type LinkWorld, recorder, recordingLogger } from '../link-world.ts';
import { describeStreams } from '../stream-conformance.ts';
import { createTcpWorld, until } from '../tcp-world.ts';

const read = (name: string) => readFileSync(new URL(`certificates/${name}`, import.meta.url));

function credentials(name: 'node' | 'stranger'): LinkCredentials {
  return {
    key: read(`${name}.key`),
    cert: read(`${name}.pem`),
    ca: read(name === 'node' ? 'authority.pem' : 'foreign-authority.pem'),
    servername: 'highwater-node',
  };
}

describeStreams('mutual TLS', () => createTcpWorld(() => credentials('node')));
describeLifecycle('mutual TLS', () => createTcpWorld(() => credentials('node')));

describe('inter-node link mutual TLS', () => {
  const worlds: LinkWorld[] = [];
  afterEach(async () => {
    await Promise.all(worlds.splice(0).map((world) => world.close()));
  });
  const createWorld = (own?: (node: number) => LinkCredentials): LinkWorld => {
    const world = createTcpWorld(own);
    worlds.push(world);
    return world;
  };

  test('rejects a dialling peer whose certificate is from an untrusted CA', async () => {
    const target = await createWorld(() => credentials('node')).node(2);
    // The dialler trusts the target, so the rejection must come from the target.
    const dialler = { ...credentials('stranger'), ca: read('authority.pem') };
    const untrusted = await createWorld(() => dialler).node(1);
    const accepted = acceptAll(target, 'control');
    const seen = recorder();
    untrusted.endpoint.open(target.address, 'control', seen).send(Buffer.from('x'));
    await until(() => seen.closed.length === 1);
    const rejections = () => target.lines.filter((line) => line.event === 'link-rejected');
    await until(() => rejections().length > 0);
    // In TLS 1.3, the client completes its handshake before the server has verified it.
    expect([seen.closed, seen.opened]).toEqual([['closed'], []]);
    expect(rejections()[0]?.fields['reason']).toBe('mismatch');
    expect(rejections()[0]?.fields['detail']).toMatch(/certificate was rejected: UNABLE_TO_/);
    expect(rejections()[0]?.fields['remote']).toMatch(/^127\.0\.0\.1:[1-9]/);
    expect(accepted).toEqual([]);
  });

  test('rejects a client-only certificate from a trusted CA', async () => {
    const both = Buffer.concat([read('authority.pem'), read('clients-authority.pem')]);
    const target = await createWorld(() => ({ ...credentials('node'), ca: both })).node(2);
    const own = { key: read('client.key'), cert: read('client.pem') };
    const client = await createWorld(() => ({ ...credentials('node'), ...own })).node(1);
    const accepted = acceptAll(target, 'control');
    const seen = recorder();
    client.endpoint.open(target.address, 'control', seen).send(Buffer.from('x'));
    await until(() => seen.closed.length === 1);
    await until(() => target.lines.some(({ event }) => event === 'link-rejected'));
    expect([seen.opened, accepted]).toEqual([[], []]);
  });

  test('fails to connect to a peer whose certificate is from an untrusted CA', async () => {
    const impostor = await createWorld(() => credentials('stranger')).node(2);
    const node = await createWorld(() => credentials('node')).node(1);
    const seen = recorder();
    node.endpoint.open(impostor.address, 'control', seen);
    await until(() => seen.closed.length === 1);
    expect(seen.closed).toEqual(['mismatch']);
  });

  test('fails to connect to a peer whose certificate is for another host name', async () => {
    const target = await createWorld(() => credentials('node')).node(2);
    const otherName = { ...credentials('node'), servername: 'another-cluster' };
    const node = await createWorld(() => otherName).node(1);
    const seen = recorder();
    node.endpoint.open(target.address, 'control', seen);
    await until(() => seen.closed.length === 1);
    expect(seen.closed).toEqual(['mismatch']);
  });

  test('never links a plaintext node with a TLS node', async () => {
    const secured = await createWorld(() => credentials('node')).node(2);
    const plain = await createWorld().node(1);
    const accepted = [acceptAll(secured, 'control'), acceptAll(plain, 'control')];
    const [toSecured, toPlain] = [recorder(), recorder()];
    plain.endpoint.open(secured.address, 'control', toSecured).send(Buffer.from('x'));
    secured.endpoint.open(plain.address, 'control', toPlain).send(Buffer.from('x'));
    await until(() => toSecured.closed.length === 1 && toPlain.closed.length === 1);
    expect(accepted).toEqual([[], []]);
    expect([toSecured.opened, toPlain.opened]).toEqual([[], []]);
    expect(['protocol', 'closed', 'mismatch']).toContain(toSecured.closed[0]);
    expect(['closed', 'mismatch']).toContain(toPlain.closed[0]);
  });

  test.each([
    ['without a certificate', { minVersion: 'TLSv1.2' as const }],
    [
      'below TLS 1.2',
      { ...keyPair('node'), maxVersion: 'TLSv1.1' as const, minVersion: 'TLSv1' as const },
    ],
  ])(
    'disconnects a TLS client %s before starting the inter-node handshake',
    async (_what, options) => {
      const target = await createWorld(() => credentials('node')).node(2);
      const received: Buffer[] = [];
      await new Promise<void>((resolve) => {
        const socket = tls.connect({
          port: target.address.port,
          rejectUnauthorized: false,
          ...options,
        });
        socket.on('data', (chunk: Buffer) => received.push(chunk));
        socket.on('error', () => {});
        socket.on('close', () => resolve());
      });
      expect(received).toEqual([]);
      await until(() => target.lines.some((line) => line.event === 'link-rejected'));
    },
  );

  test('presents renewed credentials to new connections', async () => {
    const network = createTcpNetwork({
      clock: nodeClock,
      logger: recordingLogger([]),
      credentials: credentials('node'),
    });
    const handlers = {
      onOpen() {},
      onBytes() {},
      space: () => undefined,
      onFilled() {},
      onClose() {},
    };
    const listener = await network.listen('127.0.0.1', 0, () => handlers);
    const serverFingerprint = () =>
      new Promise<string>((resolve) => {
        const options = { port: listener.port, rejectUnauthorized: false, ...keyPair('node') };
        const socket = tls.connect(options, () => {
          resolve(socket.getPeerCertificate().fingerprint);
          socket.destroy();
        });
        socket.on('error', () => {});
      });
    const before = await serverFingerprint();
    expect(await serverFingerprint()).toBe(before);
    network.renew({ ...credentials('stranger'), ca: read('authority.pem') });
    expect(await serverFingerprint()).not.toBe(before);
    await listener.close();
  });

  test('accepts peers while other handshakes are stalled', async () => {
    const world = createWorld(() => credentials('node'));
    const [node, target] = [await world.node(1), await world.node(2)];
    const accepted = acceptAll(target, 'control');
    const idle = Array.from({ length: 50 }, () => net.connect(target.address.port, '127.0.0.1'));
    node.endpoint.open(target.address, 'control', recorder()).send(Buffer.from('x'));
    await until(() => accepted[0]?.seen.frames.length === 1);
    for (const socket of idle) socket.destroy();
  });

  test('aborts unfinished handshakes, but not established connections, when the listener closes', async () => {
    const options = { clock: nodeClock, logger: recordingLogger([]) };
    const network = createTcpNetwork({ ...options, credentials: credentials('node') });
    const events: string[] = [];
    const listener = await network.listen('127.0.0.1', 0, () => {
      events.push('accepted');
      const onClose = () => void events.push('closed');
      return { onOpen() {}, onBytes() {}, space: () => undefined, onFilled() {}, onClose };
    });
    const at = { host: '127.0.0.1', port: listener.port };
    const silent = net.connect(at).on('error', () => {});
    await until(() => !silent.connecting);
    const secured = tls.connect({ ...at, rejectUnauthorized: false, ...keyPair('node') });
    await until(() => events.length === 1);
    await listener.close();
    await until(() => silent.closed);
    // A handshake left to time out would have been reported as a rejection.
    expect([events, secured.closed]).toEqual([['accepted'], false]);
    secured.destroy();
  });
});

function keyPair(name: 'node'): tls.SecureContextOptions {
  return { key: read(`${name}.key`), cert: read(`${name}.pem`) };
}
