/** Row F29 of the bad-input table: messages that take long, many of them at once on one connection. */
import { afterEach, expect, it } from 'vitest';
import { chat, echo } from '../raw-methods.ts';
import { GrpcBed, realClock } from './grpc-bed.ts';
import { frame, RawClient } from './raw-client.ts';

const numbers = Array.from({ length: 40 }, (_, at) => at);
const frames = numbers.map((at) => frame(Buffer.of(at)));
let bed: GrpcBed;
afterEach(() => bed.close());

/** A server on whose clock each message takes a second. */
async function slowServer() {
  const seen = { taken: [] as number[], mostInOneTurn: 0 };
  let inTurn = 0;
  const work = (message: Buffer): void => {
    seen.taken.push(message.readUInt8());
    seen.mostInOneTurn = Math.max(seen.mostInOneTurn, ++inTurn);
    realClock.soon(() => (inTurn = 0));
  };
  const now = (): number => realClock.now() + 1_000 * seen.taken.length;
  bed = new GrpcBed({ clock: { ...realClock, now } });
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
  expect(seen.mostInOneTurn).toBeLessThanOrEqual(2);
  await raw.close();
});

it('takes the slow messages of one write in turns, all of them and in order (F29)', async () => {
  const { seen, raw } = await slowServer();
  expect((await raw.call(chat.path, Buffer.concat(frames))).grpcStatus).toBe('0');
  expect(seen.taken).toEqual(numbers);
  expect(seen.mostInOneTurn).toBeLessThanOrEqual(2);
  await raw.close();
});
