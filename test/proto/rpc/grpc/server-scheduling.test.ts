/** Fair sharing of event-loop time when many slow messages arrive at once (rule fair-event-loop). */
import { once } from 'node:events';
import { constants } from 'node:http2';
import { afterEach, describe, expect, it } from 'vitest';
import type { GrpcServerLimits } from '../../../../proto/rpc/grpc/server.ts';
import { liveBufferBytes } from '../../../support/live-heap.ts';
import { chat, echo } from '../raw-methods.ts';
import { GrpcFixture } from './grpc-fixture.ts';
import { frame, RawClient } from './raw-client.ts';
import { SlowWork } from './slow-work.ts';

const numbers = Array.from({ length: 40 }, (_, at) => at);
const frames = numbers.map((at) => frame(Buffer.of(at)));
describe('scheduling of gRPC calls', () => {
  let fixture: GrpcFixture;
  afterEach(() => fixture.close());

  /** A server on whose clock each message takes a second. */
  async function slowServer(overrides: GrpcServerLimits = {}) {
    const seen = Object.assign(new SlowWork(), { taken: [] as number[] });
    const work = (message: Buffer): void => {
      seen.taken.push(message.readUInt8());
      seen.do();
    };
    fixture = new GrpcFixture({ clock: seen.clock, limits: overrides });
    fixture.server.unary(echo, async (request) => {
      work(request);
      return request;
    });
    fixture.server.stream(chat, () => ({ onMessage: work, onClose() {} }));
    await fixture.start();
    return { seen, raw: new RawClient(fixture.port) };
  }

  it('yields to the event loop between slow calls of one connection', async () => {
    const { seen, raw } = await slowServer();
    const ends = await Promise.all(frames.map((body) => raw.call(echo.path, body)));
    expect(ends.map((end) => end.bytes)).toEqual(frames);
    expect(seen.maxPerTick).toBeLessThanOrEqual(2);
    await raw.close();
  });

  it('yields to the event loop between slow messages that arrive together', async () => {
    const { seen, raw } = await slowServer();
    expect((await raw.call(chat.path, Buffer.concat(frames))).grpcStatus).toBe('0');
    expect(seen.taken).toEqual(numbers);
    expect(seen.maxPerTick).toBeLessThanOrEqual(2);
    await raw.close();
  });

  /** Opens connections and waits until all are accepted, which takes one tick each. */
  async function connectClients(count: number): Promise<RawClient[]> {
    const clients = Array.from({ length: count }, () => new RawClient(fixture.port));
    await Promise.all(clients.map((client) => client.call('/no/method', Buffer.alloc(0))));
    return clients;
  }

  it('yields to the event loop between slow calls of many connections', async () => {
    const { seen, raw } = await slowServer();
    const clients = await connectClients(frames.length);
    const ends = await Promise.all(
      clients.map((client, at) => client.call(echo.path, frame(Buffer.of(at)))),
    );
    expect(ends.map((end) => end.bytes)).toEqual(frames);
    expect(seen.maxPerTick).toBeLessThanOrEqual(2);
    await Promise.all([raw, ...clients].map((client) => client.close()));
  });

  it("lets a single call overtake another connection's backlog", async () => {
    const { seen, raw } = await slowServer();
    const clients = await connectClients(1);
    const many = frames.map((body) => raw.call(echo.path, body));
    await many[0];
    await Promise.all([
      ...clients.map((client) => client.call(echo.path, frame(Buffer.of(99)))),
      ...many,
    ]);
    expect(seen.taken.indexOf(99)).toBeLessThan(frames.length / 2);
    await Promise.all([raw, ...clients].map((client) => client.close()));
  });

  it.each([
    ['request', echo],
    ['message', chat],
  ])('frees a %s that is cancelled while queued', { tags: 'slow' }, async (_, { path }) => {
    const work = new SlowWork();
    // With `soon` disabled, the tick of the slow call never ends.
    fixture = new GrpcFixture({ clock: { ...work.clock, soon() {} } });
    fixture.server.unary(echo, async (request) => {
      work.do();
      return request;
    });
    fixture.server.stream(chat, () => ({ onMessage() {}, onClose() {} }));
    await fixture.start();
    const raw = new RawClient(fixture.port);
    await raw.call(echo.path, frame(Buffer.of(0)));
    const body = frame(Buffer.alloc(2 ** 20));
    const before = liveBufferBytes();
    const often = { interval: 1 };
    for (let left = 16; left > 0; left--) {
      const stream = raw.open(path).end(body);
      await once(stream, 'finish');
      await new Promise((resolve) => raw.session.ping(resolve));
      await expect
        .poll(() => fixture.server.usage().heldBytes, often)
        .toBeGreaterThanOrEqual(2 ** 20);
      stream.close(constants.NGHTTP2_CANCEL);
      await expect.poll(() => fixture.server.usage().heldBytes, often).toBe(0);
    }
    expect(liveBufferBytes() - before).toBeLessThan(4 * body.length);
    await raw.close();
  });
});
