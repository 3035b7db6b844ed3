/**
 * Limits on what unauthenticated clients can call and how many resources they can hold
 * (rule invalid-credentials).
 */
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { type ClientHttp2Stream, constants } from 'node:http2';
import net from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import type { RunningNode } from '../../../broker/main/node.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { healthCheck, healthWatch } from '../../../proto/rpc/grpc/health.ts';
import { startSingleNode } from '../../broker/main/single-node.ts';
import { endOf, frame, RawClient } from '../../proto/rpc/grpc/raw-client.ts';

const emptyMessage = frame(Buffer.alloc(0));
const validToken = { authorization: 'Bearer s3cret' };
const clients: RawClient[] = [];
let folder: string;
let node: RunningNode;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'highwater-unauthenticated-'));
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

const times = <Item>(length: number, make: () => Item): Item[] => Array.from({ length }, make);
const checkHealth = (client: RawClient, headers = {}) =>
  client.call(healthCheck.path, emptyMessage, headers);
const statusesOf = async (calls: ReturnType<typeof checkHealth>[]) =>
  (await Promise.all(calls)).map(({ grpcStatus }) => grpcStatus);

/**
 * Establishes connections. The node runs in this process, so everything written to them in one
 * event-loop tick arrives before the node reads any of it.
 */
async function openConnections(count: number, at = port()): Promise<RawClient[]> {
  const more = times(count, () => dial({}, at));
  await Promise.all(more.map((client) => client.call('/no.Such/Method', emptyMessage)));
  return more;
}

const [floodLimit, distributedFloodLimit] = limits.maxRpcUnauthenticatedCallsPerTick;

describe('unauthenticated clients', () => {
  it('are rejected before the request body is read', async () => {
    const call = dial().open(produceService.produce.path);
    call.write(frame(Buffer.alloc(100), 0, limits.maxRpcMessageBytes));
    expect((await endOf(call)).grpcStatus).toBe('16');
  });

  it('can call health checks but not reflection', async () => {
    const reflection = '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo';
    const client = dial();
    const ends = [
      await client.call(reflection, emptyMessage),
      await client.call(reflection, emptyMessage, validToken),
      await client.call(healthCheck.path, emptyMessage),
    ];
    expect(ends.map(({ grpcStatus }) => grpcStatus)).toEqual(['16', '0', '0']);
  });

  it('cannot send a large health request, compressed or not', async () => {
    const long = Buffer.alloc(100_000);
    const client = dial();
    const plain = await client.call(healthCheck.path, frame(long));
    expect(plain.grpcStatus).toBeUndefined();
    const gzip = { 'grpc-encoding': 'gzip' };
    const packed = await client.call(healthCheck.path, frame(gzipSync(long), 1), gzip);
    expect(packed.grpcStatus).toBe('8');
  });

  it.each([healthCheck.path, produceService.produce.path, '/no.Such/Method'])(
    'are disconnected for flooding %s, without affecting other clients',
    async (path) => {
      const flooders = await openConnections(8);
      const [balancer, fresh, rotated] = [dial(), dial(), dial()];
      await Promise.all([
        checkHealth(balancer),
        checkHealth(fresh),
        checkHealth(rotated, validToken),
      ]);
      const flood = flooders.flatMap((client) => times(200, () => client.call(path, emptyMessage)));
      const served = [
        ...times(floodLimit.perConnection, () => checkHealth(balancer)),
        ...times(100, () => checkHealth(fresh, validToken)),
        ...times(100, () => checkHealth(rotated, { authorization: 'Bearer former' })),
      ];
      const answered = (await statusesOf(flood)).filter((status) => status !== undefined);
      expect(answered.length).toBeLessThanOrEqual(
        floodLimit.total + flooders.length * floodLimit.perConnection,
      );
      expect(new Set(await statusesOf(served))).toEqual(new Set(['0']));
    },
  );

  it('are disconnected for a flood spread over many connections, while a health probe succeeds', async () => {
    const flooders = await openConnections(160);
    const probe = dial();
    await checkHealth(probe);
    const flood = flooders.flatMap((client) =>
      times(floodLimit.perConnection, () => checkHealth(client)),
    );
    expect((await checkHealth(probe)).grpcStatus).toBe('0');
    const answered = (await statusesOf(flood)).filter((status) => status !== undefined);
    expect(answered.length).toBeLessThanOrEqual(distributedFloodLimit.total + flooders.length);
  });

  it('get UNAUTHENTICATED for every concurrent call with an invalid token', async () => {
    const client = dial();
    const calls = times(limits.maxRpcStreamsPerConnection, () =>
      client.call(produceService.produce.path, emptyMessage, { authorization: 'Bearer wrong' }),
    );
    expect(new Set(await statusesOf(calls))).toEqual(new Set(['16']));
  });

  it('are not rate limited when authentication is disabled', async () => {
    const open = await startSingleNode(join(folder, 'open'), {});
    onTestFinished(() => open.kill());
    const callers = await openConnections(4, port(open));
    const calls = callers.flatMap((client) => times(200, () => checkHealth(client)));
    expect(new Set(await statusesOf(calls))).toEqual(new Set(['0']));
  });

  it('can hold only a limited number of health watches, which do not block a probe', async () => {
    const each = limits.maxRpcStreamsPerConnection;
    const watches: ClientHttp2Stream[] = [];
    // Open the connections one at a time, to stay below the flood limit.
    while (watches.length <= limits.maxRpcUnauthenticatedCalls) {
      const client = dial({ initialWindowSize: 0 });
      const more = Array.from({ length: each }, () =>
        client.open(healthWatch.path).end(emptyMessage),
      );
      watches.push(...more);
      await Promise.all(
        more.map((watch) =>
          Promise.race([once(watch, 'response'), endOf(watch)]).catch(() => undefined),
        ),
      );
    }
    const open = () => watches.filter((watch) => !watch.closed).length;
    await expect.poll(open).toBe(limits.maxRpcUnauthenticatedCalls);
    expect((await dial().call(healthCheck.path, emptyMessage)).grpcStatus).toBe('0');
  });

  it('cause no process warning when a half-open connection ends with many health watches', async () => {
    const warnings: string[] = [];
    const onWarning = ({ name }: Error): number => warnings.push(name);
    process.on('warning', onWarning);
    // Keep this side of the socket open, as a hostile client might.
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
      client.open(healthWatch.path, validToken).end(emptyMessage),
    );
    await Promise.all(watches.map((watch) => once(watch, 'data')));
    client.session.goaway();
    for (const watch of watches) watch.close(constants.NGHTTP2_CANCEL);
    await once(socket, 'end');
    await dial().call(healthCheck.path, emptyMessage);
    process.off('warning', onWarning);
    await client.close();
    socket.destroy();
    relay.close();
    expect(warnings).toEqual([]);
  });
});
