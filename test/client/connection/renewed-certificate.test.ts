/** A client whose `tls` is a function, at a node that asks for a certificate. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { createNodeMachine } from '../../../broker/main/machine.ts';
import { type RunningNode, startNode } from '../../../broker/main/node.ts';
import { connect } from '../../../client/connect.ts';
import type { ClientTls } from '../../../proto/rpc/grpc/connector.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { singleNodeConfig } from '../../broker/main/lone-node.ts';

const path = (name: string): string =>
  fileURLToPath(new URL(`../../proto/rpc/grpc/certificates/${name}.pem`, import.meta.url));
const shown = (certificate: string, key = certificate): ClientTls => ({
  authority: readFileSync(path('uses-authority')),
  certificate: readFileSync(path(certificate)),
  key: readFileSync(path(`${key}.key`)),
});
const folder = mkdtempSync(join(tmpdir(), 'highwater-renewed-'));
let node: RunningNode;

beforeAll(async () => {
  const settings = singleNodeConfig(folder, {
    'tls-cert': path('both-uses'),
    'tls-key': path('both-uses.key'),
    'tls-ca': path('uses-authority'),
  });
  const machine = { ...createNodeMachine(settings), logger: silentLogger };
  node = await startNode(settings, machine, new AbortController().signal);
});

afterAll(async () => {
  await node.kill();
  rmSync(folder, { recursive: true });
});

const connectWith = (tls: () => ClientTls) => connect({ brokers: [node.addresses.grpc], tls });

it('gets in once its expired certificate is renewed', async () => {
  let asked = 0;
  await using client = await connectWith(() => shown(asked++ < 5 ? 'expired' : 'both-uses'));
  expect(await client.admin.listTopics()).toEqual([]);
});

it.for<[string, () => ClientTls]>([
  ['a file is gone', () => shown('none')],
  ['the key is not replaced yet', () => shown('alice', 'both-uses')],
])('goes on with what it had, and warns once, where %s', async ([name, broken]) => {
  const told: unknown[] = [];
  const hear = ({ code }: NodeJS.ErrnoException): number => told.push(code);
  process.on('warning', hear);
  onTestFinished(() => void process.off('warning', hear));
  let tls = () => shown('both-uses');
  await using client = await connectWith(() => tls());
  tls = broken;
  const topic = name.replaceAll(' ', '-');
  await client.admin.createTopic({ name: topic });
  // Records have a connection of their own.
  expect(await client.producer().send({ topic, value: 'v' })).toMatchObject({ offset: 0n });
  expect(told).toEqual(['HIGHWATER_TLS_NOT_RENEWED']);
});

it('refuses a function that waits', async () => {
  const waiting = async () => shown('both-uses');
  await expect(connectWith(waiting as () => ClientTls)).rejects.toThrow('no promise');
});
