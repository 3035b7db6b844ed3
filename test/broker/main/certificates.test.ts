import { X509Certificate } from 'node:crypto';
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import tls from 'node:tls';
import { fileURLToPath } from 'node:url';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { createNodeMachine } from '../../../broker/main/machine.ts';
import { certificateFault } from '../../../broker/security/certificate-check.ts';
import { pathInUse } from '../../../broker/security/certificate-path.ts';
import { type Certificates, openCertificates } from '../../../broker/security/certificates.ts';
import { readNodeSettings } from '../../../proto/model/node-settings.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';

let folder: string;
let lines: LogLine[];
let logger: Logger;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'highwater-certificates-'));
  lines = [];
  logger = recordingLogger(lines);
  place('server', 'server');
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const at = (name: string): string => join(folder, name);

function pem(name: string): string {
  const url = new URL(`../../proto/rpc/grpc/certificates/${name}.pem`, import.meta.url);
  return fileURLToPath(url);
}

function place(certificate: string, key: string): void {
  copyFileSync(pem(certificate), at('node.pem'));
  copyFileSync(pem(`${key}.key`), at('node.key'));
}

function settingsWith(more: Record<string, string>) {
  const pair = { 'tls-cert': at('node.pem'), 'tls-key': at('node.key') };
  const read = readNodeSettings(new Map(Object.entries({ ...pair, ...more })));
  if ('refusals' in read) throw new Error(read.refusals.join());
  return read.settings;
}

function open(more: Record<string, string> = {}) {
  return openCertificates(settingsWith(more), logger);
}

it('tells when the certificate in use expires, for the metrics', () => {
  expect(open()?.current.expiresMs).toBe(Date.parse('2126-10-28T10:15:54Z'));
});

it('half of TLS is refused, with the name of what is missing', () => {
  expect(() => open({ 'tls-key': '' })).toThrow(/tls-cert and tls-key go together/);
  const none = { 'tls-cert': '', 'tls-key': '' };
  expect(() => open({ ...none, 'tls-ca': pem('authority') })).toThrow(/protects nothing/);
  expect(open(none)).toBeUndefined();
});

it('links beyond loopback are not left in the clear beside TLS for clients, unless that is said', () => {
  const abroad = { 'peer-listen': '0.0.0.0:0' };
  expect(() => open(abroad)).toThrow(/without tls-ca: nodes could not prove themselves/);
  expect(open({ ...abroad, 'insecure-listen': 'true' })).toBeDefined();
  expect(open({ ...abroad, 'tls-ca': pem('authority') })?.current.authority).toBeDefined();
});

it('a key of another certificate, or what is no certificate, is refused at the start', () => {
  place('server', 'alice');
  expect(() => open()).toThrow(/not the key of the chain/);
  writeFileSync(at('node.pem'), 'nonsense');
  expect(() => open()).toThrow(/cannot read the certificates/);
});

const inDer = (bytes: Buffer): Buffer => new X509Certificate(bytes).raw;
const cutInSecond = (bytes: Buffer): Buffer => Buffer.concat([bytes, bytes.subarray(0, 200)]);

it.each([
  ['an empty authority', 'ca.pem', () => Buffer.alloc(0)],
  ['an authority in DER', 'ca.pem', inDer],
  ['a certificate in DER', 'node.pem', inDer],
  ['a chain that is cut off', 'node.pem', cutInSecond],
])('%s is refused at the start, and later changes nothing', (_, file, spoil) => {
  copyFileSync(pem('authority'), at('ca.pem'));
  const certificates = open({ 'tls-ca': at('ca.pem') });
  const used: Certificates[] = [];
  certificates?.use((renewed) => used.push(renewed));
  writeFileSync(at(file), spoil(readFileSync(at(file))));
  certificates?.renew();
  expect(used).toEqual([]);
  expect(lines.map(({ event }) => event)).toEqual(['certificates-refused']);
  expect(() => open({ 'tls-ca': at('ca.pem') })).toThrow(/cannot read the certificates/);
});

it('renewed files are used once they fit together; until then what is in use stays', () => {
  const certificates = open();
  const used: Certificates[] = [];
  certificates?.use((renewed) => used.push(renewed));
  certificates?.renew();
  expect([used, lines]).toEqual([[], []]);

  place('renewed-server', 'server');
  certificates?.renew();
  expect(used).toEqual([]);
  expect(lines.map(({ event }) => event)).toEqual(['certificates-refused']);

  place('renewed-server', 'renewed-server');
  certificates?.renew();
  certificates?.renew();
  expect(used).toHaveLength(1);
  expect(lines.at(-1)?.event).toBe('certificates-renewed');
});

it('a node that renews its files before it serves clients shows them the renewed ones', async () => {
  const machine = createNodeMachine(settingsWith({ 'log-level': 'silent' }));
  place('renewed-server', 'renewed-server');
  machine.renew();
  const server = machine.createRpcServer(() => true);
  const port = await server.listen('127.0.0.1', 0);
  const shown = await new Promise((resolve, reject) => {
    const to = { host: '127.0.0.1', port, rejectUnauthorized: false, ALPNProtocols: ['h2'] };
    const socket = tls.connect(to, () => {
      resolve(socket.getPeerCertificate().subject.CN);
      socket.destroy();
    });
    socket.once('error', reject);
  });
  await server.stop(0);
  expect(shown).toBe('renewed');
});

it('a certificate that other nodes would refuse is refused here, by the name or the date', () => {
  const linked = { 'tls-ca': pem('authority'), quorum: '1@node-1:9093' };
  expect(() => open(linked)).toThrow(/not for node-1, where quorum .* it names IP Address:127/);
  // Without an authority the links between nodes have no TLS.
  expect(open({ quorum: linked.quorum })).toBeDefined();
  const later = Date.parse('2200-01-01');
  const own = readFileSync(pem('server'));
  const fault = certificateFault(own, pathInUse(own, undefined, later), settingsWith({}), later);
  expect(fault).toMatch(/expired on Oct 28 .* 2126 GMT; it is 2200-01-01/);
});

it('a node that nobody looks for on its peer address needs no certificate for that', () => {
  place('alice', 'alice');
  const linked = { 'tls-ca': pem('authority') };
  expect(open(linked)).toBeDefined();
  expect(() => open({ ...linked, quorum: '1@127.0.0.1:9093,2@127.0.0.1:9193' })).toThrow(
    /not for 127.0.0.1, where peer-listen/,
  );
});

it('a certificate that is not for where clients look is warned of, as another may stand before it', () => {
  const abroad = { 'advertised-listen': 'node-1.example.org:9092' };
  expect(open(abroad)).toBeDefined();
  expect(lines.map(({ event }) => event)).toEqual(['certificate-name']);
  // A controller serves no clients, and a dot at the end of a name changes nothing.
  expect(open({ ...abroad, roles: 'controller' })).toBeDefined();
  expect(open({ 'advertised-listen': 'localhost.:9092' })).toBeDefined();
  expect(lines).toHaveLength(1);
});

it('a controller is found where the quorum names it, and not where it listens', () => {
  const linked = { 'tls-ca': pem('authority'), 'peer-listen': '10.0.0.5:9093' };
  const quorum = '1@localhost:9093,2@localhost:9193';
  expect(open({ ...linked, quorum, roles: 'controller' })).toBeDefined();
  expect(() => open({ ...linked, quorum: '1@node-1:9093', roles: 'controller' })).toThrow(
    /not for node-1, where quorum/,
  );
  expect(() => open({ ...linked, quorum })).toThrow(/not for 10.0.0.5, where peer-listen/);
});

const twoNodes = { quorum: '1@127.0.0.1:9093,2@127.0.0.1:9193' };

it('a renewal by an authority that the nodes do not know changes nothing, until they know it', () => {
  copyFileSync(pem('authority'), at('ca.pem'));
  const certificates = open({ ...twoNodes, 'tls-ca': at('ca.pem') });
  place('renewed-server', 'renewed-server');
  certificates?.renew();
  expect(lines.map(({ event }) => event)).toEqual(['certificates-refused']);
  const both = ['authority', 'stranger-authority'].map((name) => readFileSync(pem(name)));
  writeFileSync(at('ca.pem'), Buffer.concat(both));
  certificates?.renew();
  expect(lines.at(-1)?.event).toBe('certificates-renewed');
});

it('a certificate with which a node could not dial the others is refused', () => {
  const linked = { ...twoNodes, 'tls-ca': pem('uses-authority') };
  place('server-only', 'server-only');
  expect(() => open(linked)).toThrow('extendedKeyUsage=serverAuth,clientAuth');
  place('both-uses', 'both-uses');
  expect(open(linked)).toBeDefined();
});

it('where clients have roles, a certificate that names no use does not pass for that of a node', async () => {
  const both = ['authority', 'uses-authority'].map((name) => readFileSync(pem(name)));
  writeFileSync(at('ca.pem'), Buffer.concat(both));
  const shared = { ...twoNodes, 'tls-ca': at('ca.pem'), 'tokens-file': 'tokens' };
  place('both-uses', 'both-uses');
  const { network } = createNodeMachine(settingsWith({ ...shared, 'log-level': 'silent' }));
  let heard: (what: string) => void = () => undefined;
  const listener = await network.listen('127.0.0.1', 0, () => ({
    ...{ onOpen() {}, space: () => undefined, onFilled() {} },
    onBytes: () => heard('bytes'),
    onClose: (reason) => reason === 'mismatch' && heard('refused'),
  }));
  const fateOf = (name: string) =>
    new Promise((resolve) => {
      heard = resolve;
      const own = { cert: readFileSync(pem(name)), key: readFileSync(pem(`${name}.key`)) };
      const to = { host: '127.0.0.1', port: listener.port, ca: both };
      tls
        .connect({ ...to, ...own })
        .on('error', () => undefined)
        .end('hello');
    });
  const fates = [await fateOf('alice'), await fateOf('both-uses')];
  await listener.close();
  expect(fates).toEqual(['refused', 'bytes']);
  place('server', 'server');
  expect(() => open(shared)).toThrow('only its uses tell that of a node');
  expect(open({ ...shared, 'tls-client-auth': 'none' })).toBeDefined();
});
