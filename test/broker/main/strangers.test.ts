/** What somebody without a token gets of a node's address for clients, and what it makes the node hold (row F24). */
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { RunningNode } from '../../../broker/main/node.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { limits } from '../../../proto/model/limits.ts';
import { healthCheck, healthWatch } from '../../../proto/rpc/grpc/health.ts';
import { endOf, frame, RawClient } from '../../proto/rpc/grpc/raw-client.ts';
import { startLoneNode } from './lone-node.ts';

const nothing = frame(Buffer.alloc(0));
const known = { authorization: 'Bearer s3cret' };
const clients: RawClient[] = [];
let folder: string;
let node: RunningNode;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'highwater-strangers-'));
  await writeFile(join(folder, 'tokens'), 's3cret anna read\n');
  node = await startLoneNode(join(folder, 'data'), { 'tokens-file': join(folder, 'tokens') });
});

afterAll(async () => {
  await Promise.all(clients.map((client) => client.close()));
  await node.abandon();
  await rm(folder, { recursive: true });
});

function dial(settings = {}): RawClient {
  const client = new RawClient(Number(node.addresses.grpc.split(':')[1]), settings);
  clients.push(client);
  return client;
}

it('a stranger is refused before its request is read', async () => {
  const call = dial().open(produceService.produce.path);
  call.write(frame(Buffer.alloc(100), 0, limits.rpcMessageBytesMax));
  expect((await endOf(call)).grpcStatus).toBe('16');
});

it('reflection asks for a token as every other method does; health does not', async () => {
  const reflection = '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo';
  const client = dial();
  const ends = [
    await client.call(reflection, nothing),
    await client.call(reflection, nothing, known),
    await client.call(healthCheck.path, nothing),
  ];
  expect(ends.map(({ grpcStatus }) => grpcStatus)).toEqual(['16', '0', '0']);
});

it('a stranger asks for health in few bytes, whether they are compressed or not', async () => {
  const long = Buffer.alloc(100_000);
  const client = dial();
  const plain = await client.call(healthCheck.path, frame(long));
  expect(plain.grpcStatus).toBeUndefined();
  const gzip = { 'grpc-encoding': 'gzip' };
  const packed = await client.call(healthCheck.path, frame(gzipSync(long), 1), gzip);
  expect(packed.grpcStatus).toBe('8');
});

it('strangers keep a bounded number of watches, also unread ones, and a probe still gets through', async () => {
  const each = limits.rpcStreamsPerConnectionMax;
  const watchers = Array.from({ length: limits.rpcStrangerCallsMax / each + 1 }, () =>
    dial({ initialWindowSize: 0 }),
  );
  const watches = watchers.flatMap((client) =>
    Array.from({ length: each }, () => client.open(healthWatch.path).end(nothing)),
  );
  await Promise.all(
    watches.map((watch) =>
      Promise.race([once(watch, 'response'), endOf(watch)]).catch(() => undefined),
    ),
  );
  const open = () => watches.filter((watch) => !watch.closed).length;
  await expect.poll(open).toBe(limits.rpcStrangerCallsMax);
  expect((await dial().call(healthCheck.path, nothing)).grpcStatus).toBe('0');
});
