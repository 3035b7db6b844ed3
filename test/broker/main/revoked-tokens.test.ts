/** A tokens file that changes while its node runs. */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { createNodeMachine, type NodeMachine } from '../../../broker/main/machine.ts';
import { type RunningNode, startNode } from '../../../broker/main/node.ts';
import { connect } from '../../../client/connect.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';
import { endOf, RawClient } from '../../proto/rpc/grpc/raw-client.ts';
import { singleNodeConfig } from './lone-node.ts';

const kept = 'kept anna admin\n';
const bearer = (token: string) => ({ authorization: `Bearer ${token}` });
let folder: string;
let lines: LogLine[];
let machine: NodeMachine;
let node: RunningNode;

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'highwater-revoked-'));
  lines = [];
  writeFileSync(join(folder, 'tokens'), `${kept}leaked bert admin\nlowered carl admin\n`);
  const settings = singleNodeConfig(join(folder, 'data'), {
    'tokens-file': join(folder, 'tokens'),
  });
  machine = { ...createNodeMachine(settings), logger: recordingLogger(lines) };
  node = await startNode(settings, machine, new AbortController().signal);
});

afterEach(async () => {
  await node.kill();
  rmSync(folder, { recursive: true });
});

function renew(text: string): void {
  writeFileSync(join(folder, 'tokens'), text);
  machine.reload();
}

const ask = (path: string, token: string) =>
  fetch(`http://${node.addresses.http}${path}`, { headers: bearer(token) });
const statuses = (...tokens: string[]) =>
  Promise.all(tokens.map(async (token) => (await ask('/api/controls', token)).status));
const events = () => lines.map(({ event }) => event).filter((event) => event.startsWith('tokens'));

it('a changed file holds from the next look on; a broken or missing one changes nothing', async () => {
  renew(`${kept}fresh dora read\n`);
  machine.reload();
  expect(await statuses('kept', 'leaked', 'fresh')).toEqual([200, 401, 200]);
  renew('s3cret without-a-role\n');
  rmSync(join(folder, 'tokens'));
  machine.reload();
  expect(await statuses('kept', 'leaked', 'fresh')).toEqual([200, 401, 200]);
  expect(events()).toEqual(['tokens-reloaded', 'tokens-reload-failed', 'tokens-reload-failed']);
  expect(JSON.stringify(lines)).not.toContain('s3cret');
});

it('open streams end with their token or their role, and those of others go on', async () => {
  const client = new RawClient(Number(node.addresses.grpc.split(':')[1]));
  const streams = [produceService, fetchService, groupService, metadataService, adminService]
    .flatMap((service) => Object.values<{ kind: string; path: string }>(service))
    .filter(({ kind }) => kind === 'stream');
  const open = (token: string) => streams.map(({ path }) => client.open(path, bearer(token)));
  const staying = open('kept');
  const ending = [...open('leaked'), ...open('lowered')];
  const ends = Promise.all(ending.map(endOf));
  await Promise.all([...staying, ...ending].map((stream) => once(stream, 'response')));
  renew(`${kept}lowered carl read\n`);
  // UNAVAILABLE, which leaves open whether what was under way is written.
  expect((await ends).map(({ grpcStatus }) => grpcStatus)).toEqual(ending.map(() => '14'));
  const orderly = Promise.all(staying.slice(0, 1).map((stream) => endOf(stream.end())));
  expect(await orderly).toMatchObject([{ grpcStatus: '0' }]);
  await client.close();
});

it('a producer and a member of a group that are at work are told that their token is not known', async () => {
  const hw = await connect({ brokers: [node.addresses.grpc], token: 'leaked' });
  await hw.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
  const producer = hw.producer();
  await producer.send({ topic: 'orders', value: 'before' });
  const consumer = hw.consumer({
    group: 'billing',
    topics: ['orders'],
    from: 'earliest',
    closeTimeoutMs: 100,
  });
  await expect(consumer.run(() => renew(kept))).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
  await expect(producer.send({ topic: 'orders', value: 'after' })).rejects.toMatchObject({
    code: 'UNAUTHENTICATED',
  });
  await hw.close();
});

it('calls are told so too, while the watch of the metadata is refused again and again', async () => {
  const hw = await connect({ brokers: [node.addresses.grpc], token: 'leaked' });
  renew(kept);
  // Most of them fall into a pause of the watch, in which it follows no broker.
  for (let call = 0; call < 50; call++) {
    const asked = hw.admin.describeCluster({ timeoutMs: 5_000 });
    await expect(asked).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
  }
  await hw.close();
});

it('the live stream of a dashboard ends with its token', async () => {
  const live = await ask('/api/live', 'leaked');
  renew(kept);
  await expect(live.text()).rejects.toThrow('terminated');
});

it('every producer of a client whose token is gone is told so, and writes again once it is back', async () => {
  await using hw = await connect({ brokers: [node.addresses.grpc], token: 'leaked' });
  await hw.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
  const producers = [1, 2].map(() => hw.producer({ idempotent: false }));
  const sendAll = () => Promise.allSettled(producers.map((one) => one.send({ topic: 'orders' })));
  const written = { status: 'fulfilled' };
  renew(kept);
  const refused = { reason: { code: 'UNAUTHENTICATED', outcome: 'not-written' } };
  expect(await sendAll()).toMatchObject([refused, refused]);
  renew(`${kept}leaked bert admin\n`);
  expect(await sendAll()).toMatchObject([written, written]);
});

it('a producer at none, which has no outcome to tell it, is warned that its token is gone', async () => {
  await using hw = await connect({ brokers: [node.addresses.grpc], token: 'leaked' });
  await hw.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
  renew(kept);
  const warned = once(process, 'warning');
  await using producer = hw.producer({ acks: 'none', idempotent: false });
  await producer.send({ topic: 'orders' });
  await producer.close();
  expect(await warned).toMatchObject([
    { code: 'HIGHWATER_WRITE_DENIED', message: expect.stringContaining('token') as unknown },
  ]);
});
