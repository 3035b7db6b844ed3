import { X509Certificate } from 'node:crypto';
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import tls from 'node:tls';
import { fileURLToPath } from 'node:url';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { createNodeConfig } from '../../../broker/config/node-settings.ts';
import { createNodeRuntime } from '../../../broker/main/disk-runtime.ts';
import { checkNodeCertificate } from '../../../broker/security/certificate-check.ts';
import { findCertificatePath } from '../../../broker/security/certificate-path.ts';
import { type Certificates, openCertificates } from '../../../broker/security/certificates.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';

let folder: string;
let lines: LogLine[];
let logger: Logger;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'highwater-certificates-'));
  lines = [];
  logger = recordingLogger(lines);
  install('server', 'server');
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const inFolder = (name: string): string => join(folder, name);

function pem(name: string): string {
  const url = new URL(`../../proto/rpc/grpc/certificates/${name}.pem`, import.meta.url);
  return fileURLToPath(url);
}

function install(cert: string, key: string): void {
  copyFileSync(pem(cert), inFolder('node.pem'));
  copyFileSync(pem(`${key}.key`), inFolder('node.key'));
}

function configWith(overrides: Record<string, string>) {
  const pair = { 'tls-cert': inFolder('node.pem'), 'tls-key': inFolder('node.key') };
  return createNodeConfig({ ...pair, ...overrides });
}

function open(overrides: Record<string, string> = {}) {
  return openCertificates(configWith(overrides), {
    logger,
    clock: nodeClock,
    readFile: readFileSync,
  });
}

describe('openCertificates', () => {
  it('reports when the current certificate expires', () => {
    expect(open()?.current.expiresMs).toBe(Date.parse('2126-10-28T10:15:54Z'));
  });

  it('rejects incomplete TLS settings and names what is missing', () => {
    expect(() => open({ 'tls-key': '' })).toThrow(/tls-cert and tls-key must be set together/);
    const none = { 'tls-cert': '', 'tls-key': '' };
    expect(() => open({ ...none, 'tls-ca': pem('authority') })).toThrow(
      /tls-ca requires tls-cert and tls-key/,
    );
    expect(open(none)).toBeUndefined();
  });

  it('requires tls-ca or insecure-listen for a non-loopback peer listener', () => {
    const external = { 'peer-listen': '0.0.0.0:0' };
    expect(() => open(external)).toThrow(/non-loopback peer-listen requires tls-ca/);
    expect(open({ ...external, 'insecure-listen': 'true' })).toBeDefined();
    expect(open({ ...external, 'tls-ca': pem('authority') })?.current.ca).toBeDefined();
  });

  it('rejects a mismatched key or a malformed certificate at start-up', () => {
    install('server', 'alice');
    expect(() => open()).toThrow(/tls-key does not match/);
    writeFileSync(inFolder('node.pem'), 'nonsense');
    expect(() => open()).toThrow(/cannot read the certificates/);
  });

  const inDer = (bytes: Buffer): Buffer => new X509Certificate(bytes).raw;
  const withTruncatedSecond = (bytes: Buffer): Buffer =>
    Buffer.concat([bytes, bytes.subarray(0, 200)]);

  it.each([
    ['an empty authority', 'ca.pem', () => Buffer.alloc(0)],
    ['an authority in DER', 'ca.pem', inDer],
    ['a certificate in DER', 'node.pem', inDer],
    ['a truncated chain', 'node.pem', withTruncatedSecond],
  ])('rejects %s at start-up and ignores it on reload', (_, file, corrupt) => {
    copyFileSync(pem('authority'), inFolder('ca.pem'));
    const certificates = open({ 'tls-ca': inFolder('ca.pem') });
    const used: Certificates[] = [];
    certificates?.onChange((renewed) => used.push(renewed));
    writeFileSync(inFolder(file), corrupt(readFileSync(inFolder(file))));
    certificates?.reload();
    expect(used).toEqual([]);
    expect(lines.map(({ event }) => event)).toEqual(['certificates-reload-failed']);
    expect(() => open({ 'tls-ca': inFolder('ca.pem') })).toThrow(/cannot read the certificates/);
  });

  it('keeps the old files until the new certificate and key match', () => {
    const certificates = open();
    const used: Certificates[] = [];
    certificates?.onChange((renewed) => used.push(renewed));
    certificates?.reload();
    expect([used, lines]).toEqual([[], []]);

    install('renewed-server', 'server');
    certificates?.reload();
    expect(used).toEqual([]);
    expect(lines.map(({ event }) => event)).toEqual(['certificates-reload-failed']);

    install('renewed-server', 'renewed-server');
    certificates?.reload();
    certificates?.reload();
    expect(used).toHaveLength(1);
    expect(lines.at(-1)?.event).toBe('certificates-reloaded');
  });

  it('serves certificates that were reloaded before the listener was created', async () => {
    const runtime = createNodeRuntime(configWith({ 'log-level': 'silent' }));
    install('renewed-server', 'renewed-server');
    runtime.reload();
    const server = runtime.createRpcServer(() => true);
    const port = await server.listen('127.0.0.1', 0);
    const commonName = await new Promise((resolve, reject) => {
      const to = { host: '127.0.0.1', port, rejectUnauthorized: false, ALPNProtocols: ['h2'] };
      const socket = tls.connect(to, () => {
        resolve(socket.getPeerCertificate().subject.CN);
        socket.destroy();
      });
      socket.once('error', reject);
    });
    await server.stop(0);
    expect(commonName).toBe('renewed');
  });

  it('rejects a certificate that is expired or does not cover the quorum address', () => {
    const withCa = { 'tls-ca': pem('authority'), quorum: '1@node-1:9093' };
    expect(() => open(withCa)).toThrow(
      /not valid for node-1 \(from quorum\).* are: IP Address:127/,
    );
    // Without a CA, peer links do not use TLS.
    expect(open({ quorum: withCa.quorum })).toBeDefined();
    const later = Date.parse('2200-01-01');
    const own = readFileSync(pem('server'));
    const problem = checkNodeCertificate(
      own,
      findCertificatePath(own, undefined, later),
      configWith({}),
      later,
    );
    expect(problem).toMatch(/expired on Oct 28 .* 2126 GMT; the current time is 2200-01-01/);
  });

  it('does not check the peer address of a standalone node on loopback', () => {
    install('alice', 'alice');
    const withCa = { 'tls-ca': pem('authority') };
    expect(open(withCa)).toBeDefined();
    expect(() => open({ ...withCa, quorum: '1@127.0.0.1:9093,2@127.0.0.1:9193' })).toThrow(
      'not valid for 127.0.0.1 (from peer-listen)',
    );
  });

  it('only warns when the certificate does not cover the client address', () => {
    const external = { 'advertised-listen': 'node-1.example.org:9092' };
    expect(open(external)).toBeDefined();
    expect(lines.map(({ event }) => event)).toEqual(['certificate-host-mismatch']);
    // A controller serves no clients, and a dot at the end of a name changes nothing.
    expect(open({ ...external, roles: 'controller' })).toBeDefined();
    expect(open({ 'advertised-listen': 'localhost.:9092' })).toBeDefined();
    expect(lines).toHaveLength(1);
  });

  it('checks a controller against its quorum address, not its listen address', () => {
    const withCa = { 'tls-ca': pem('authority'), 'peer-listen': '10.0.0.5:9093' };
    const quorum = '1@localhost:9093,2@localhost:9193';
    expect(open({ ...withCa, quorum, roles: 'controller' })).toBeDefined();
    expect(() => open({ ...withCa, quorum: '1@node-1:9093', roles: 'controller' })).toThrow(
      'not valid for node-1 (from quorum)',
    );
    expect(() => open({ ...withCa, quorum })).toThrow('not valid for 10.0.0.5 (from peer-listen)');
  });

  const twoNodes = { quorum: '1@127.0.0.1:9093,2@127.0.0.1:9193' };

  it('ignores a certificate from a new CA until that CA is added to tls-ca', () => {
    copyFileSync(pem('authority'), inFolder('ca.pem'));
    const certificates = open({ ...twoNodes, 'tls-ca': inFolder('ca.pem') });
    install('renewed-server', 'renewed-server');
    certificates?.reload();
    expect(lines.map(({ event }) => event)).toEqual(['certificates-reload-failed']);
    const both = ['authority', 'stranger-authority'].map((name) => readFileSync(pem(name)));
    writeFileSync(inFolder('ca.pem'), Buffer.concat(both));
    certificates?.reload();
    expect(lines.at(-1)?.event).toBe('certificates-reloaded');
  });

  it('rejects a certificate without the clientAuth key usage', () => {
    const withCa = { ...twoNodes, 'tls-ca': pem('uses-authority') };
    install('server-only', 'server-only');
    expect(() => open(withCa)).toThrow('extendedKeyUsage=serverAuth,clientAuth');
    install('both-uses', 'both-uses');
    expect(open(withCa)).toBeDefined();
  });

  it('requires explicit key usages from peers when clients share the CA', async () => {
    const both = ['authority', 'uses-authority'].map((name) => readFileSync(pem(name)));
    writeFileSync(inFolder('ca.pem'), Buffer.concat(both));
    const shared = { ...twoNodes, 'tls-ca': inFolder('ca.pem'), 'tokens-file': 'tokens' };
    install('both-uses', 'both-uses');
    const { network } = createNodeRuntime(configWith({ ...shared, 'log-level': 'silent' }));
    let settle: (what: string) => void = () => undefined;
    const listener = await network.listen('127.0.0.1', 0, () => ({
      ...{ onOpen() {}, space: () => undefined, onFilled() {} },
      onBytes: () => settle('bytes'),
      onClose: (reason) => reason === 'mismatch' && settle('refused'),
    }));
    const connectAs = (name: string) =>
      new Promise((resolve) => {
        settle = resolve;
        const own = { cert: readFileSync(pem(name)), key: readFileSync(pem(`${name}.key`)) };
        const to = { host: '127.0.0.1', port: listener.port, ca: both };
        tls
          .connect({ ...to, ...own })
          .on('error', () => undefined)
          .end('hello');
      });
    const outcomes = [await connectAs('alice'), await connectAs('both-uses')];
    await listener.close();
    expect(outcomes).toEqual(['refused', 'bytes']);
    install('server', 'server');
    expect(() => open(shared)).toThrow('to distinguish it from client certificates');
    expect(open({ ...shared, 'tls-client-auth': 'none' })).toBeDefined();
  });
});
