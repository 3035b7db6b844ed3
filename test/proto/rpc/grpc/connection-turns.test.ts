/** Row F29 of the bad-input table: messages that take long, many of them at once. */
import { once } from 'node:events';
import { constants } from 'node:http2';
import { afterEach, expect, it } from 'vitest';
import { turnsByConnection } from '../../../../proto/rpc/grpc/connection-turns.ts';
import type { GrpcServerLimits } from '../../../../proto/rpc/grpc/server.ts';
import type { ServerHttp2Stream } from '../../../../proto/rpc/grpc/server-internals.ts';
import { liveBufferBytes } from '../../../support/live-heap.ts';
import { chat, echo } from '../raw-methods.ts';
import { GrpcFixture, realClock } from './grpc-fixture.ts';
import { frame, RawClient } from './raw-client.ts';
import { SlowWork } from './slow-work.ts';

const numbers = Array.from({ length: 40 }, (_, at) => at);
const frames = numbers.map((at) => frame(Buffer.of(at)));
let bed: GrpcFixture;
afterEach(() => bed.close());

/** A server on whose clock each message takes a second. */
async function slowServer(bounds: GrpcServerLimits = {}) {
  const seen = Object.assign(new SlowWork(), { taken: [] as number[] });
  const work = (message: Buffer): void => {
    seen.taken.push(message.readUInt8());
    seen.do();
  };
  bed = new GrpcFixture({ clock: seen.clock, limits: bounds });
  bed.server.unary(echo, async (request) => {
    work(request);
    return request;
  });
  bed.server.stream(chat, () => ({ onMessage: work, onClose() {} }));
  await bed.start();
  return { seen, raw: new RawClient(bed.port) };
}

it('leaves the loop to others between the slow calls of one connection (F29)', async () => {
  const { seen, raw } = await slowServer();
  const ends = await Promise.all(frames.map((body) => raw.call(echo.path, body)));
  expect(ends.map((end) => end.bytes)).toEqual(frames);
  expect(seen.maxPerTick).toBeLessThanOrEqual(2);
  await raw.close();
});

it('takes the slow messages of one write in turns, all of them and in order (F29)', async () => {
  const { seen, raw } = await slowServer();
  expect((await raw.call(chat.path, Buffer.concat(frames))).grpcStatus).toBe('0');
  expect(seen.taken).toEqual(numbers);
  expect(seen.maxPerTick).toBeLessThanOrEqual(2);
  await raw.close();
});

/** Connections that the server has taken: it takes one in a turn. */
async function connected(count: number): Promise<RawClient[]> {
  const herd = Array.from({ length: count }, () => new RawClient(bed.port));
  await Promise.all(herd.map((one) => one.call('/no/method', Buffer.alloc(0))));
  return herd;
}

it('leaves the loop to others between the slow calls of many connections (F29)', async () => {
  const { seen, raw } = await slowServer();
  const herd = await connected(frames.length);
  const ends = await Promise.all(herd.map((one, at) => one.call(echo.path, frame(Buffer.of(at)))));
  expect(ends.map((end) => end.bytes)).toEqual(frames);
  expect(seen.maxPerTick).toBeLessThanOrEqual(2);
  await Promise.all([raw, ...herd].map((one) => one.close()));
});

it('lets a single call pass those that another connection has waiting (F29)', async () => {
  const { seen, raw } = await slowServer();
  const herd = await connected(1);
  const many = frames.map((body) => raw.call(echo.path, body));
  await many[0];
  await Promise.all([...herd.map((one) => one.call(echo.path, frame(Buffer.of(99)))), ...many]);
  expect(seen.taken.indexOf(99)).toBeLessThan(frames.length / 2);
  await Promise.all([raw, ...herd].map((one) => one.close()));
});

/** Turns on a clock that only work moves. */
function countedTurns() {
  const due: (() => void)[] = [];
  let nowMs = 0;
  const clock = { ...realClock, now: () => nowMs, soon: (run: () => void) => void due.push(run) };
  const turnsOf = turnsByConnection(clock, () => false);
  const connection = () => {
    const inTurn = turnsOf({ session: {} } as ServerHttp2Stream);
    /** A call, which tells how long it waited. */
    return (costMs: number, then: (waitedMs: number) => void = () => {}): void => {
      const askedMs = nowMs;
      inTurn(() => {
        const waitedMs = nowMs - askedMs;
        nowMs += costMs;
        then(waitedMs);
      });
    };
  };
  const finish = (): void => {
    for (const run of due) run();
  };
  return { clock, connection, finish };
}

it('does the quick calls of one connection ahead of the slow calls of many (F29)', () => {
  const { clock, connection, finish } = countedTurns();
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
  // At first nothing is known of anybody: it waits for one call of each, and for the turns that go by age.
  expect(Math.max(...waits)).toBeLessThan(10 * numbers.length * 1.5);
  expect(Math.max(...waits.slice(numbers.length))).toBeLessThan(100);
});

it('keeps up with a steady caller that needs more than its share beside a herd (F29)', () => {
  const { clock, connection, finish } = countedTurns();
  const [herdSize, slowMs, everyMs, calls] = [200, 3, 40, 250];
  const steady = connection();
  const waits: number[] = [];
  let asked = 0;
  for (const slow of Array.from({ length: herdSize }, connection)) {
    const again = (): void => {
      for (; asked < calls && asked * everyMs < clock.now(); asked++)
        steady(0.5, (waitedMs) => waits.push(waitedMs));
      if (waits.length < calls) slow(slowMs, () => clock.soon(again));
    };
    again();
  }
  finish();
  expect(waits).toHaveLength(calls);
  expect(Math.max(...waits)).toBeLessThan(2 * herdSize * slowMs);
});

it('serves a connection while ever new ones come (F29)', () => {
  const { clock, connection, finish } = countedTurns();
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

it('refuses nobody for the memory of messages that others made wait (F29)', async () => {
  const { raw } = await slowServer({ maxReceiveBytes: 50_000 });
  const herd = await connected(frames.length);
  const ends = await Promise.all(
    herd.map((one) => one.call(echo.path, frame(Buffer.alloc(5_000)))),
  );
  expect(ends.map((end) => end.grpcStatus)).toEqual(herd.map(() => '0'));
  await Promise.all([raw, ...herd].map((one) => one.close()));
});

it.each([
  ['request', echo],
  ['message', chat],
])('keeps no %s that was given up while it waited (F29)', async (_, { path }) => {
  const work = new SlowWork();
  // The turn of the slow call never ends.
  bed = new GrpcFixture({ clock: { ...work.clock, soon() {} } });
  bed.server.unary(echo, async (request) => {
    work.do();
    return request;
  });
  bed.server.stream(chat, () => ({ onMessage() {}, onClose() {} }));
  await bed.start();
  const raw = new RawClient(bed.port);
  await raw.call(echo.path, frame(Buffer.of(0)));
  const body = frame(Buffer.alloc(2 ** 20));
  const before = liveBufferBytes();
  const often = { interval: 1, timeout: 10_000 };
  for (let left = 16; left > 0; left--) {
    const stream = raw.open(path).end(body);
    await once(stream, 'finish');
    await new Promise((resolve) => raw.session.ping(resolve));
    await expect.poll(() => bed.server.usage().heldBytes, often).toBeGreaterThanOrEqual(2 ** 20);
    stream.close(constants.NGHTTP2_CANCEL);
    await expect.poll(() => bed.server.usage().heldBytes, often).toBe(0);
  }
  expect(liveBufferBytes() - before).toBeLessThan(4 * body.length);
  await raw.close();
});
