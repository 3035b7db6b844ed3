/** A node must accept exactly the certificate chains that a TLS handshake accepts. */
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import tls from 'node:tls';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { createNodeConfig } from '../../../broker/config/node-settings.ts';
import { openCertificates } from '../../../broker/security/certificates.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'highwater-chains-'));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

function pems(names: string): Buffer {
  const read = (name: string) => readFileSync(new URL(`chains/${name}.pem`, import.meta.url));
  return Buffer.concat(names.split(' ').map(read));
}

function writePem(file: string, names: string): string {
  writeFileSync(join(folder, file), pems(names));
  return join(folder, file);
}

/** With CAs, the node is configured as one of two, so that the peer checks apply. */
function open(chain: string, authorities?: string, lines: LogLine[] = []) {
  const settings = new Map([
    ['tls-cert', writePem('chain', chain)],
    ['tls-key', writePem('key', 'leaf.key')],
  ]);
  if (authorities !== undefined)
    settings
      .set('tls-ca', writePem('ca', authorities))
      .set('quorum', '1@127.0.0.1:9093,2@[::1]:9193');
  return openCertificates(createNodeConfig(Object.fromEntries(settings)), {
    logger: recordingLogger(lines),
    clock: nodeClock,
    readFile: readFileSync,
  });
}

async function isAcceptedByTls(chain: string, authorities: string): Promise<boolean> {
  const server = tls.createServer({ cert: pems(chain), key: pems('leaf.key') });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const to = { host: '127.0.0.1', port, ca: pems(authorities), rejectUnauthorized: false };
  const socket = tls.connect(to);
  await once(socket, 'secureConnect');
  socket.destroy();
  server.close();
  return socket.authorized;
}

describe('certificate chain validation', () => {
  it.each([
    ['leaf middle', 'root', 2110],
    ['leaf root other-root middle', 'root', 2110],
    ['leaf expired-middle middle', 'root', 2110],
    ['leaf middle crossed-root', 'root other-root', 2110],
    ['leaf middle expired-root', 'expired-root root', 2110],
    ['leaf', 'middle root', 2110],
    ['leaf expired-middle', 'middle root', 2110],
    ['own-authority', 'own-authority', 2120],
  ])('accepts chain "%s" with CAs "%s", expiring in %i', async (chain, authorities, year) => {
    expect(await isAcceptedByTls(chain, authorities)).toBe(true);
    expect(open(chain, authorities)?.current.expiresMs).toBe(Date.UTC(year, 0));
  });

  it.each([
    ['leaf expired-middle', 'root', /depends on CN=middle, which expired on Jan +1 .* 2021/],
    ['leaf middle', 'expired-root', /depends on CN=root, which expired/],
    ['leaf', 'middle expired-root', /depends on CN=root, which expired/],
    ['leaf middle crossed-root', 'other-root', /depends on CN=root, which expired/],
    ['leaf middle other-root', 'other-root', /not signed by any CA in tls-ca/],
    ['leaf root', 'root', /not signed by any CA in tls-ca/],
    ['leaf', 'middle', /holds an intermediate, add its root/],
    ['leaf middle root', 'middle other-root', /holds an intermediate, add its root/],
  ])('rejects chain "%s" with CAs "%s" at start-up and on reload', async (chain, ca, reason) => {
    expect(await isAcceptedByTls(chain, ca)).toBe(false);
    const lines: LogLine[] = [];
    const running = open('leaf middle', 'root', lines);
    expect(() => open(chain, ca)).toThrow(reason);
    running?.reload();
    expect(lines.map(({ event }) => event)).toEqual(['certificates-reload-failed']);
  });

  it('checks only the leaf and its direct issuer when no CA is configured', () => {
    expect(() => open('leaf expired-middle')).toThrow(/depends on CN=middle, which expired/);
    const lasting = open('leaf expired-middle middle crossed-root');
    expect(lasting?.current.expiresMs).toBe(Date.UTC(2110, 0));
  });
});
