import { once } from 'node:events';
import { describe, expect, it, onTestFinished } from 'vitest';
import { adminService } from '../../../../proto/generated/highwater/v1/admin.ts';
import { metadataService } from '../../../../proto/generated/highwater/v1/metadata.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { healthCheck } from '../../../../proto/rpc/grpc/health.ts';
import type { GrpcServerOptions } from '../../../../proto/rpc/grpc/server.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';
import { chat, echo } from '../raw-methods.ts';
import { GrpcFixture, realClock } from './grpc-fixture.ts';
import { frame, RawClient } from './raw-client.ts';

const administration = adminService.describeCluster.path;
const metadataWatch = metadataService.watchMetadata.path;

/** Starts a server that believes the `user` header, and returns a function that connects to it. */
async function start(options: Partial<GrpcServerOptions>) {
  const fixture = new GrpcFixture({
    ...options,
    authenticate({ headers: { user: name } }) {
      if (!name) throw new Error('no user');
      return { name, isTrusted: false, delayMs: () => undefined, charge() {}, onDelayed() {} };
    },
  });
  fixture.server.unary(echo, async (request) => request);
  fixture.server.stream(chat, () => ({ onMessage() {}, onClose() {} }));
  for (const path of [administration, metadataWatch])
    fixture.server.unary({ ...echo, path }, async (request) => request);
  await fixture.start();
  onTestFinished(() => fixture.close());
  return (user: string) => {
    const raw = new RawClient(fixture.port);
    onTestFinished(() => raw.close());
    return {
      session: raw.session,
      open: () => raw.open(chat.path, { user }),
      isServed: async (path = echo.path) =>
        (await raw.call(path, frame(Buffer.alloc(0)), { user })).grpcStatus === '0',
    };
  };
}

describe('gRPC admission', () => {
  it('asks a connection that only probes to leave, and keeps one that has signed in', async () => {
    const time = new VirtualTime();
    const connect = await start({
      clock: {
        ...realClock,
        after: (ms, run) => (ms < 1_000 ? realClock : time.clock).after(ms, run),
      },
    });
    const [probe, shop] = [connect(''), connect('shop')];
    expect([await probe.isServed(healthCheck.path), await shop.isServed()]).toEqual([true, true]);
    await Promise.all([once(probe.session, 'goaway'), time.advance(limits.maxSignInMs / 2)]);
    await time.advance(limits.maxSignInMs);
    expect(await shop.isServed()).toBe(true);
  });

  it('serves probes and other principals while one holds all connections', async () => {
    const connect = await start({ limits: { maxConnections: 2 } });
    for (const isServed of [true, true, false])
      expect(await connect('shop').isServed()).toBe(isServed);
    expect(await connect('').isServed(healthCheck.path)).toBe(true);
    expect(await connect('admin').isServed()).toBe(true);
  });

  it('serves other principals while one holds all open calls', async () => {
    const connect = await start({ limits: { maxCalls: 2 } });
    const shop = connect('shop');
    const stream = shop.open();
    await Promise.all([stream, shop.open()].map((each) => once(each, 'response')));
    expect([await shop.isServed(), await connect('hr').isServed()]).toEqual([false, true]);
    stream.resume().end();
    await expect.poll(() => shop.isServed()).toBe(true);
  });

  it('serves the administration of a principal that holds all open calls, but no further watch', async () => {
    const connect = await start({ limits: { maxCalls: 2 } });
    const only = connect('anonymous');
    await Promise.all([only.open(), only.open()].map((each) => once(each, 'response')));
    expect(await only.isServed(metadataWatch)).toBe(false);
    expect(await only.isServed(administration)).toBe(true);
  });

  it('closes only the connections of a principal that floods it with calls', {
    tags: 'slow',
  }, async () => {
    // With `soon` disabled, all calls fall into one tick.
    const connect = await start({ clock: { ...realClock, now: () => 0, soon() {} } });
    const burst = async (client: ReturnType<typeof connect>) => {
      // Calls that arrive with the preface would wait for the next tick.
      await once(client.session, 'remoteSettings');
      return (await Promise.all(Array.from({ length: 100 }, () => client.isServed()))).every(
        Boolean,
      );
    };
    const [{ total }] = limits.maxRpcPrincipalCallsPerTick;
    for (let calls = 100; calls < total; calls += 100)
      expect(await burst(connect('shop'))).toBe(true);
    expect([await burst(connect('shop')), await burst(connect('hr'))]).toEqual([false, true]);
  });
});
