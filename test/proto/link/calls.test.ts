import { describe, expect, it, onTestFinished } from 'vitest';
import { PeerClient, serveMethod } from '../../../proto/link/calls.ts';
import { brokerMethods, controlMethods, type PeerMethod } from '../../../proto/link/methods.ts';
import { acceptRequests } from '../../../proto/link/requests.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld } from './memory-world.ts';

const text = { encode: (value: string) => [Buffer.from(value)], decode: String };
const asText = { request: text, response: text };
const writeMarker = { ...brokerMethods.writeMarker, ...asText };
const heartbeat = { ...controlMethods.heartbeat, ...asText };
const large = 'x'.repeat(limits.maxLinkHeaderBytes);

/** Connects to node 2, which echoes every request but "hang". A call resolves to its response or error. */
async function setUp() {
  const world = createMemoryWorld();
  onTestFinished(() => world.close());
  const [caller, server] = [await world.node(1), await world.node(2)];
  const options = { clock: world.time.clock, logger: silentLogger };
  const echo = async (request: string) =>
    request === 'hang' ? new Promise<never>(() => {}) : request;
  const opened: string[] = [];
  for (const method of [writeMarker, heartbeat]) {
    const serve = () => {
      opened.push(method.stream);
      return { calls: new Map([serveMethod(method, echo)]) };
    };
    acceptRequests(server.endpoint, method.stream, serve, options);
  }
  const peers = new PeerClient({ ...options, endpoint: caller.endpoint });
  const start = (method: PeerMethod<string, unknown>, request: string) =>
    peers.call(server.address, method, request, 5_000).catch((caught: unknown) => caught);
  const call: typeof start = (method, request) =>
    world.time.complete(start(method, request), 10_000);
  return { peers, opened, start, call };
}

describe('typed calls between nodes', () => {
  it('carry empty, small and large messages on one stream', async () => {
    const { call, opened } = await setUp();
    for (const request of ['', 'small', large])
      expect(await call(writeMarker, request)).toBe(request);
    expect(opened).toEqual(['forward']);
  });

  it('refuse a control message that does not fit in a frame header', async () => {
    const { call } = await setUp();
    expect(await call(heartbeat, large)).toMatchObject({
      code: 'MESSAGE_TOO_LARGE',
      outcome: 'not-written',
    });
  });

  it.each([
    ['broker 2 did not respond to WriteMarker within 5000 ms', writeMarker],
    ['controller 2 did not respond to Heartbeat within 5000 ms', heartbeat],
  ])('time out with "%s"', async (message, method) => {
    const { call } = await setUp();
    expect(await call(method, 'hang')).toMatchObject({ code: 'DEADLINE_EXCEEDED', message });
  });

  it('report a malformed response as maybe-written', async () => {
    const { call } = await setUp();
    expect(
      await call({ ...brokerMethods.writeMarker, request: text }, 'not protobuf'),
    ).toMatchObject({
      message: 'broker 2 sent a malformed response to WriteMarker',
      outcome: 'maybe-written',
    });
  });

  it('fail when their stream is closed, and later ones share a new stream', async () => {
    const { peers, start, call, opened } = await setUp();
    const pending = start(writeMarker, 'hang');
    peers.disconnect();
    for (const request of ['a', 'b']) expect(await call(writeMarker, request)).toBe(request);
    expect(await pending).toMatchObject({
      message: 'the link to broker 2 closed before it responded to WriteMarker (reason: local)',
      outcome: 'maybe-written',
    });
    expect(opened).toHaveLength(2);
  });
});
