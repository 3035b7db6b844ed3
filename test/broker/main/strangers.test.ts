/** What somebody without a token gets of a node's address for clients, and what it makes the node hold (row F24). */
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { constants } from 'node:http2';
import net from 'node:net';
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

const port = () => Number(node.addresses.grpc.split(':')[1]);

function dial(settings = {}): RawClient {
  const client = new RawClient(port(), settings);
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

it('a connection that ends with many watches makes the process warn of nothing', async () => {
  const warnings: string[] = [];
  const hear = ({ name }: Error): number => warnings.push(name);
  process.on('warning', hear);
  // Keeps its own side open, as a stranger may.
  const socket = net.connect({ port: port(), host: '127.0.0.1', allowHalfOpen: true });
  const relay = net.createServer((near) => {
    near
      .on('error', () => undefined)
      .pipe(socket, { end: false })
      .pipe(near, { end: false });
  });
  await once(relay.listen(0, '127.0.0.1'), 'listening');
  const client = new RawClient((relay.address() as net.AddressInfo).port);
  const watches = Array.from({ length: 32 }, () =>
    client.open(healthWatch.path, known).end(nothing),
  );
  await Promise.all(watches.map((watch) => once(watch, 'data')));
  client.session.goaway();
  for (const watch of watches) watch.close(constants.NGHTTP2_CANCEL);
  await once(socket, 'end');
  await dial().call(healthCheck.path, nothing);
  process.off('warning', hear);
  await client.close();
  socket.destroy();
  relay.close();
  expect(warnings).toEqual([]);
});
