/** What somebody without a token gets of a node's address for clients, and what it makes the node hold (row F24). */
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { type ClientHttp2Stream, constants } from 'node:http2';
import net from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import type { RunningNode } from '../../broker/main/node.ts';
import { produceService } from '../../proto/generated/highwater/v1/produce.ts';
import { limits } from '../../proto/model/limits.ts';
import { healthCheck, healthWatch } from '../../proto/rpc/grpc/health.ts';
import { startSingleNode } from '../broker/main/single-node.ts';
import { endOf, frame, RawClient } from '../proto/rpc/grpc/raw-client.ts';

const nothing = frame(Buffer.alloc(0));
const known = { authorization: 'Bearer s3cret' };
const clients: RawClient[] = [];
let folder: string;
let node: RunningNode;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'highwater-strangers-'));
  await writeFile(join(folder, 'tokens'), 's3cret anna read\n');
  node = await startSingleNode(join(folder, 'data'), { 'tokens-file': join(folder, 'tokens') });
});

afterAll(async () => {
  await Promise.all(clients.map((client) => client.close()));
  await node.kill();
  await rm(folder, { recursive: true });
});

const port = (of = node) => Number(of.addresses.grpc.split(':')[1]);

function dial(settings = {}, at = port()): RawClient {
  const client = new RawClient(at, settings);
  clients.push(client);
  return client;
}

it('a stranger is refused before its request is read', async () => {
  const call = dial().open(produceService.produce.path);
  call.write(frame(Buffer.alloc(100), 0, limits.maxRpcMessageBytes));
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

const times = <Item>(length: number, make: () => Item): Item[] => Array.from({ length }, make);
const ask = (client: RawClient, headers = {}) => client.call(healthCheck.path, nothing, headers);
const statusesOf = async (calls: ReturnType<typeof ask>[]) =>
  (await Promise.all(calls)).map(({ grpcStatus }) => grpcStatus);

/** Connections that are up. What is then written in one turn is there before the node, of this process, reads any. */
async function dialled(count: number, at = port()): Promise<RawClient[]> {
  const more = times(count, () => dial({}, at));
  await Promise.all(more.map((client) => client.call('/no.Such/Method', nothing)));
  return more;
}

const [flooding, floodingFromMany] = limits.maxRpcUnauthenticatedCallsPerTick;

it.each([healthCheck.path, produceService.produce.path, '/no.Such/Method'])(
  'strangers that flood %s lose their connections, and nobody else does (F35)',
  async (path) => {
    const flooders = await dialled(8);
    const [balancer, fresh, rotated] = [dial(), dial(), dial()];
    await Promise.all([ask(balancer), ask(fresh), ask(rotated, known)]);
    const flood = flooders.flatMap((client) => times(200, () => client.call(path, nothing)));
    const served = [
      ...times(flooding.perConnection, () => ask(balancer)),
      ...times(100, () => ask(fresh, known)),
      ...times(100, () => ask(rotated, { authorization: 'Bearer former' })),
    ];
    const answered = (await statusesOf(flood)).filter((status) => status !== undefined);
    expect(answered.length).toBeLessThanOrEqual(
      flooding.total + flooders.length * flooding.perConnection,
    );
    expect(new Set(await statusesOf(served))).toEqual(new Set(['0']));
  },
);

it('strangers that flood by a few calls on each of many connections lose them; a probe does not', async () => {
  const flooders = await dialled(160);
  const probe = dial();
  await ask(probe);
  const flood = flooders.flatMap((client) => times(flooding.perConnection, () => ask(client)));
  expect((await ask(probe)).grpcStatus).toBe('0');
  const answered = (await statusesOf(flood)).filter((status) => status !== undefined);
  expect(answered.length).toBeLessThanOrEqual(floodingFromMany.total + flooders.length);
});

it('a client with a wrong token is told so in each of all the calls that it begins at once', async () => {
  const client = dial();
  const calls = times(limits.maxRpcStreamsPerConnection, () =>
    client.call(produceService.produce.path, nothing, { authorization: 'Bearer wrong' }),
  );
  expect(new Set(await statusesOf(calls))).toEqual(new Set(['16']));
});

it('a node that asks for no token knows every caller, however many call at once', async () => {
  const open = await startSingleNode(join(folder, 'open'), {});
  onTestFinished(() => open.kill());
  const callers = await dialled(4, port(open));
  const calls = callers.flatMap((client) => times(200, () => ask(client)));
  expect(new Set(await statusesOf(calls))).toEqual(new Set(['0']));
});

it('strangers keep a bounded number of watches, also unread ones, and a probe still gets through', async () => {
  const each = limits.maxRpcStreamsPerConnection;
  const watches: ClientHttp2Stream[] = [];
  // One connection after the other: all at once would be a flood.
  while (watches.length <= limits.maxRpcUnauthenticatedCalls) {
    const client = dial({ initialWindowSize: 0 });
    const more = Array.from({ length: each }, () => client.open(healthWatch.path).end(nothing));
    watches.push(...more);
    await Promise.all(
      more.map((watch) =>
        Promise.race([once(watch, 'response'), endOf(watch)]).catch(() => undefined),
      ),
    );
  }
  const open = () => watches.filter((watch) => !watch.closed).length;
  await expect.poll(open).toBe(limits.maxRpcUnauthenticatedCalls);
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
