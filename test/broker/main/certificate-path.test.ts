/** A node takes the chains that TLS takes, and no others. */
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import tls from 'node:tls';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { openCertificates } from '../../../broker/security/certificates.ts';
import { readNodeSettings } from '../../../proto/model/node-settings.ts';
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

function place(file: string, names: string): string {
  writeFileSync(join(folder, file), pems(names));
  return join(folder, file);
}

/** With authorities it is one of two nodes. */
function open(chain: string, authorities?: string, lines: LogLine[] = []) {
  const given = new Map([
    ['tls-cert', place('chain', chain)],
    ['tls-key', place('key', 'leaf.key')],
  ]);
  if (authorities !== undefined)
    given.set('tls-ca', place('ca', authorities)).set('quorum', '1@127.0.0.1:9093,2@[::1]:9193');
  const read = readNodeSettings(given);
  if ('refusals' in read) throw new Error(read.refusals.join());
  return openCertificates(read.settings, recordingLogger(lines));
}

async function isTakenByTls(chain: string, authorities: string): Promise<boolean> {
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

it.each([
  ['leaf middle', 'root', 2110],
  ['leaf root other-root middle', 'root', 2110],
  ['leaf expired-middle middle', 'root', 2110],
  ['leaf middle crossed-root', 'root other-root', 2110],
  ['leaf middle expired-root', 'expired-root root', 2110],
  ['leaf', 'middle root', 2110],
  ['leaf expired-middle', 'middle root', 2110],
  ['own-authority', 'own-authority', 2120],
])('the chain "%s" is used under "%s", until %i', async (chain, authorities, year) => {
  expect(await isTakenByTls(chain, authorities)).toBe(true);
  expect(open(chain, authorities)?.current.expiresMs).toBe(Date.UTC(year, 0));
});

it.each([
  ['leaf expired-middle', 'root', /depends on CN=middle, which expired on Jan +1 .* 2021/],
  ['leaf middle', 'expired-root', /depends on CN=root, which expired/],
  ['leaf', 'middle expired-root', /depends on CN=root, which expired/],
  ['leaf middle crossed-root', 'other-root', /depends on CN=root, which expired/],
  ['leaf middle other-root', 'other-root', /no authority in tls-ca has signed/],
  ['leaf root', 'root', /no authority in tls-ca has signed/],
  ['leaf', 'middle', /an intermediate in tls-ca counts only with its root/],
  ['leaf middle root', 'middle other-root', /an intermediate in tls-ca counts only with its root/],
])('the chain "%s" under "%s" is refused, renewed or at the start', async (chain, ca, why) => {
  expect(await isTakenByTls(chain, ca)).toBe(false);
  const lines: LogLine[] = [];
  const running = open('leaf middle', 'root', lines);
  expect(() => open(chain, ca)).toThrow(why);
  running?.renew();
  expect(lines.map(({ event }) => event)).toEqual(['certificates-refused']);
});

it('where the authority is not known, the signer of the own certificate counts and none above', () => {
  expect(() => open('leaf expired-middle')).toThrow(/depends on CN=middle, which expired/);
  const lasting = open('leaf expired-middle middle crossed-root');
  expect(lasting?.current.expiresMs).toBe(Date.UTC(2110, 0));
});
