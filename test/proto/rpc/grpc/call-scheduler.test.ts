/** Fair sharing of event-loop time when many slow messages arrive at once (rule F29). */
import { once } from 'node:events';
import { constants } from 'node:http2';
import { afterEach, describe, expect, it } from 'vitest';
import { CallScheduler } from '../../../../proto/rpc/grpc/call-scheduler.ts';
import type { GrpcServerLimits } from '../../../../proto/rpc/grpc/server.ts';
import { liveBufferBytes } from '../../../support/live-heap.ts';
import { chat, echo } from '../raw-methods.ts';
import { GrpcFixture, realClock } from './grpc-fixture.ts';
import { frame, RawClient } from './raw-client.ts';
import { SlowWork } from './slow-work.ts';

const numbers = Array.from({ length: 40 }, (_, at) => at);
const frames = numbers.map((at) => frame(Buffer.of(at)));
describe('gRPC call scheduler', () => {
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

  /** A scheduler on a fake clock that advances only when work runs or a timer waits. */
  function fakeScheduler(isMemoryLow = false) {
    const due: (() => void)[] = [];
    let nowMs = 0;
    const soon = (run: () => void) => void due.push(run);
    const after = (ms: number, run: () => void) => {
      const atMs = nowMs + ms;
      const poll = (): void => {
        nowMs += 1 / 64;
        if (nowMs >= atMs) run();
        else soon(poll);
      };
      soon(poll);
      return { cancel() {} };
    };
    const clock = { ...realClock, now: () => nowMs, soon, after };
    const scheduler = new CallScheduler(clock, () => isMemoryLow);
    const charged = new Map<string, number>();
    const connectAs = (name: string, bytes = 0) => {
      const own = scheduler.forConnection({});
      const payer = {
        name,
        isTrusted: false,
        delayMs: () => undefined,
        charge: (ms: number) => void charged.set(name, (charged.get(name) ?? 0) + ms),
        onDelayed() {},
      };
      /** Schedules work of the given cost and reports how long it was queued. */
      return (costMs: number, then: (waitedMs: number) => void = () => {}): void => {
        const queuedAtMs = nowMs;
        own.start(payer, bytes, () => {
          const waitedMs = nowMs - queuedAtMs;
          nowMs += costMs;
          then(waitedMs);
        });
      };
    };
    const finish = (): void => {
      for (const run of due) run();
    };
    return { clock, connection: () => connectAs('anonymous'), connectAs, charged, finish };
  }

  it("runs one connection's cheap calls ahead of many connections' slow calls", () => {
    const { clock, connection, finish } = fakeScheduler();
    for (const slow of numbers.map(connection)) for (const _ of numbers) slow(10);
    const quick = connection();
    const waits: number[] = [];
    const again = (): void => {
      for (const at of numbers)
        quick(0.01, (waitedMs) => {
          waits.push(waitedMs);
          if (at === numbers.at(-1) && waits.length < 400) clock.soon(again);
        });
    };
    again();
    finish();
    expect(waits).toHaveLength(400);
    // With no usage history yet, it waits for one call per connection and the oldest-first ticks.
    expect(Math.max(...waits)).toBeLessThan(10 * numbers.length * 1.5);
    expect(Math.max(...waits.slice(numbers.length))).toBeLessThan(100);
  });

  it('bounds the wait of a steady client that needs more than an equal share', () => {
    const { clock, connection, finish } = fakeScheduler();
    const [clientCount, slowMs, everyMs, calls] = [200, 3, 40, 250];
    const steady = connection();
    const waits: number[] = [];
    let sent = 0;
    for (const slow of Array.from({ length: clientCount }, connection)) {
      const again = (): void => {
        for (; sent < calls && sent * everyMs < clock.now(); sent++)
          steady(0.5, (waitedMs) => waits.push(waitedMs));
        if (waits.length < calls) slow(slowMs, () => clock.soon(again));
      };
      again();
    }
    finish();
    expect(waits).toHaveLength(calls);
    expect(Math.max(...waits)).toBeLessThan(2 * clientCount * slowMs);
  });

  it('does not starve an existing connection while new ones keep arriving', () => {
    const { clock, connection, finish } = fakeScheduler();
    const old = connection();
    let left = numbers.length;
    let dialled = 0;
    const dial = (): void => {
      if (left > 0 && ++dialled < 10_000) connection()(30, () => clock.soon(dial));
    };
    for (const _ of numbers) old(30, () => left--);
    for (let at = 0; at < 4; at++) dial();
    finish();
    expect(dialled).toBeLessThan(10_000);
  });

  it('gives a principal with one connection as much time as one with hundreds', () => {
    const { clock, connectAs, charged, finish } = fakeScheduler();
    for (let index = 0; index < 400; index++) connectAs('shop')(5);
    const hr = connectAs('hr');
    let doneAtMs = 0;
    for (let index = 0; index < 200; index++) hr(1, () => (doneAtMs = clock.now()));
    finish();
    expect(doneAtMs).toBeLessThan(3 * 200);
    expect(Object.fromEntries(charged)).toEqual({ shop: 2_000, hr: 200 });
  });

  it('shortens the turns of a principal only while another one is active', () => {
    const firstTickMs = (other: string): number => {
      const { clock, connectAs } = fakeScheduler();
      connectAs(other)(0);
      for (const _ of numbers) connectAs('shop')(1);
      return clock.now();
    };
    expect([firstTickMs('shop'), firstTickMs('hr')]).toEqual([25, 5]);
  });

  it('leaves a third of the time free while another principal is active', () => {
    const { clock, connectAs, finish } = fakeScheduler();
    connectAs('hr')(0);
    const endsMs: number[] = [];
    for (const _ of numbers) connectAs('shop')(10, () => endsMs.push(clock.now()));
    finish();
    const gapsMs = endsMs.map((ms, index) => Math.round(ms - (endsMs[index - 1] ?? 0) - 10));
    expect([gapsMs[1], gapsMs[2], ...gapsMs.slice(-3)]).toEqual([5, 5, 0, 0, 0]);
  });

  it('runs beyond the budget while memory is low, but only work that is cheap for its size', () => {
    const { clock, connectAs } = fakeScheduler(true);
    for (const _ of numbers) connectAs('shop', 100)(20);
    expect(clock.now()).toBe(80);
    for (const _ of numbers) connectAs('hr', 1_000_000)(2);
    expect(clock.now()).toBe(80 + 2 * numbers.length);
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
