import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import {
  decodeEnvelope,
  encodeEnvelope,
  envelopeKind,
} from '../../../proto/link/request-envelope.ts';
import {
  acceptRequests,
  type LinkRequests,
  type LinkService,
  openRequests,
} from '../../../proto/link/requests.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld, type MemoryWorld } from './memory-world.ts';

const method = (number: number) => ({ number, name: `Method${number}` });
const text = (value: string) => ({ header: Buffer.from(value) });

describe('inter-node RPC', () => {
  let world: MemoryWorld;
  const callbacks: LinkRequests[] = [];
  beforeEach(() => {
    world = createMemoryWorld();
    callbacks.length = 0;
  });
  afterEach(async () => {
    await world.close();
  });

  async function connect(
    service: LinkService,
    callerService: LinkService = {},
  ): Promise<LinkRequests> {
    const [a, b] = [await world.node(1), await world.node(2)];
    const options = { clock: world.time.clock, logger: silentLogger };
    const serve = (requests: LinkRequests): LinkService => {
      callbacks.push(requests);
      return service;
    };
    acceptRequests(b.endpoint, 'control', serve, options);
    return openRequests(a.endpoint, { to: b.address, kind: 'control' }, callerService, options);
  }

  const failure = async (call: Promise<unknown>): Promise<HighwaterError> => {
    const caught = await world.time.complete(
      call.then(
        () => undefined,
        (error: unknown) => error,
      ),
      60_000,
    );
    if (caught instanceof HighwaterError) return caught;
    throw new Error('expected the call to fail with a HighwaterError');
  };

  test('returns the header and payload of a response', async () => {
    const requests = await connect({
      calls: new Map([
        [
          7,
          async (call) => ({
            header: Buffer.from(`${call.header.toString()} from ${call.peer.nodeId}`),
            payload: [call.payload, call.payload],
          }),
        ],
      ]),
    });
    const call = requests.call(
      method(7),
      { ...text('hello'), payload: [Buffer.from('ab')] },
      1_000,
    );
    const reply = await world.time.complete(call, 1_000);
    expect(reply.header.toString()).toBe('hello from 1');
    expect(reply.payload.toString()).toBe('abab');
  });

  test('lets the node that accepted the connection send requests too', async () => {
    const requests = await connect({}, { calls: new Map([[1, async () => text('called back')]]) });
    requests.notify(1, text('x'));
    await world.until(() => callbacks.length === 1);
    const call = callbacks[0]?.call(method(1), text('you'), 1_000);
    if (call === undefined) throw new Error('nothing was accepted');
    expect((await world.time.complete(call, 1_000)).header.toString()).toBe('called back');
  });

  test('passes a handler error to the caller with all its fields', async () => {
    const requests = await connect({
      calls: new Map([
        [
          1,
          async () => {
            throw new HighwaterError('NOT_CONTROLLER', 'ask another', {
              details: { leader: 3 },
              outcome: 'maybe-written',
            });
          },
        ],
      ]),
    });
    const error = await failure(requests.call(method(1), text(''), 1_000));
    expect(error).toMatchObject({
      code: 'NOT_CONTROLLER',
      message: 'ask another',
      details: { leader: '3' },
      outcome: 'maybe-written',
    });
  });

  test('reports an unexpected handler error as INTERNAL without details', async () => {
    const requests = await connect({
      calls: new Map([
        [
          1,
          async () => {
            throw new TypeError('secret path');
          },
        ],
      ]),
    });
    const error = await failure(requests.call(method(1), text(''), 1_000));
    expect(error.code).toBe('INTERNAL');
    expect(error.message).not.toContain('secret');
  });

  test('fails only the affected call when a request or response exceeds the frame limit', async () => {
    const large = { header: Buffer.alloc(limits.maxLinkHeaderBytes) };
    const requests = await connect({ calls: new Map([[1, async () => large]]) });
    const [request, response] = [
      requests.call(method(1), large, 1_000),
      requests.call(method(1), text(''), 1_000),
    ];
    const expected = { code: 'MESSAGE_TOO_LARGE' };
    expect(await failure(request)).toMatchObject({ ...expected, outcome: 'not-written' });
    expect(await failure(response)).toMatchObject({ ...expected, outcome: 'maybe-written' });
  });

  test('preserves the code of an error whose details are too large to send', async () => {
    const details = { name: 'x'.repeat(limits.maxLinkHeaderBytes) };
    const reject = () => Promise.reject(new HighwaterError('INVALID_CONFIG', 'no', { details }));
    const requests = await connect({ calls: new Map([[1, reject]]) });
    expect((await failure(requests.call(method(1), text(''), 1_000))).code).toBe('INVALID_CONFIG');
  });

  test('fails with CONNECTION_LOST when an error response cannot be decoded', async () => {
    const [a, b] = [await world.node(1), await world.node(2)];
    b.endpoint.accept('control', (stream) => ({
      onFrame(header) {
        const envelope = { ...decodeEnvelope(header), kind: envelopeKind.error };
        stream.send(encodeEnvelope(envelope, Buffer.from('no JSON')));
      },
      onClose() {},
    }));
    const options = { clock: world.time.clock, logger: silentLogger };
    const requests = openRequests(a.endpoint, { to: b.address, kind: 'control' }, {}, options);
    const error = await failure(requests.call(method(1), text(''), 1_000));
    expect([error.code, error.outcome]).toEqual(['CONNECTION_LOST', 'maybe-written']);
  });

  test('rejects an unknown method with UNSUPPORTED_VERSION', async () => {
    const requests = await connect({});
    expect((await failure(requests.call(method(9), text(''), 1_000))).code).toBe(
      'UNSUPPORTED_VERSION',
    );
  });

  test('times out a call and ignores its late response', async () => {
    let reply: (() => void) | undefined;
    const slow = () =>
      new Promise<{ header: Buffer }>((resolve) => {
        reply = () => resolve(text('late'));
      });
    const requests = await connect({
      calls: new Map([
        [1, slow],
        [2, async () => text('fine')],
      ]),
    });
    expect((await failure(requests.call(method(1), text(''), 200))).code).toBe('DEADLINE_EXCEEDED');
    reply?.();
    const next = await world.time.complete(requests.call(method(2), text(''), 1_000), 1_000);
    expect(next.header.toString()).toBe('fine');
  });

  test('fails pending calls as maybe-written when the link is lost', async () => {
    const requests = await connect({ calls: new Map([[1, () => new Promise(() => {})]]) });
    const call = requests.call(method(1), text(''), 30_000);
    await world.settle();
    world.network.lose(nodeId(1), nodeId(2));
    const error = await failure(call);
    expect([error.code, error.outcome]).toEqual(['CONNECTION_LOST', 'maybe-written']);
    const after = await failure(requests.call(method(1), text(''), 1_000));
    expect([after.code, after.outcome]).toEqual(['CONNECTION_LOST', 'not-written']);
  });

  test('fails as not-written when the peer is unreachable', async () => {
    const a = await world.node(1);
    const options = { clock: world.time.clock, logger: silentLogger };
    const target = { to: world.unusedAddress(2), kind: 'control' } as const;
    const requests = openRequests(a.endpoint, target, {}, options);
    const error = await failure(requests.call(method(1), text(''), 1_000));
    expect([error.code, error.outcome, error.details['reason']]).toEqual([
      'CONNECTION_LOST',
      'not-written',
      'refused',
    ]);
  });

  test('delivers one-way messages and requests in the order they were sent', async () => {
    const seen: string[] = [];
    const note = (header: Buffer): void => {
      seen.push(header.toString());
    };
    const requests = await connect({
      calls: new Map([
        [
          1,
          async (call) => {
            note(call.header);
            return text('');
          },
        ],
      ]),
      notices: new Map([[1, (notice) => note(notice.header)]]),
    });
    const calls: Promise<unknown>[] = [];
    for (let index = 0; index < 20; index++) {
      if (index % 3 === 0) calls.push(requests.call(method(1), text(`${index}`), 1_000));
      else requests.notify(1, text(`${index}`));
    }
    await world.time.complete(Promise.all(calls), 1_000);
    await world.until(() => seen.length === 20);
    expect(seen).toEqual(Array.from({ length: 20 }, (_, index) => `${index}`));
  });

  test('rejects calls above the concurrency limit with OVERLOADED', async () => {
    const requests = await connect({ calls: new Map([[1, () => new Promise(() => {})]]) });
    const calls = Array.from({ length: limits.maxLinkRequests }, () =>
      requests.call(method(1), text(''), 5_000).catch((error: unknown) => error),
    );
    expect((await failure(requests.call(method(1), text(''), 5_000))).code).toBe('OVERLOADED');
    await world.time.complete(Promise.all(calls), 10_000);
  });

  test.each([
    ['calls', 'not-written'],
    ['responses', 'maybe-written'],
  ])(
    'rejects large %s that would overflow the link, and keeps the link up',
    async (what, outcome) => {
      const large = { header: Buffer.alloc(limits.maxLinkHeaderBytes / 2) };
      const [request, reply] = what === 'calls' ? [large, text('')] : [text(''), large];
      const requests = await connect({
        calls: new Map([
          [1, async () => reply],
          [2, async () => text('heard')],
        ]),
      });
      const count = limits.maxLinkBufferBytes / large.header.length + 1;
      const calls = Array.from({ length: count }, () => requests.call(method(1), request, 5_000));
      const small = requests.call(method(2), text(''), 5_000);
      const results = await world.time.complete(Promise.allSettled([...calls, small]), 10_000);
      expect(results.at(-2)).toMatchObject({ reason: { code: 'OVERLOADED', outcome } });
      expect([results.at(0)?.status, results.at(-1)?.status]).toEqual(['fulfilled', 'fulfilled']);
      await world.time.complete(requests.call(method(1), request, 5_000), 10_000);
    },
  );

  test('returns flow-control credit for request and response payloads', async () => {
    const bulk = [Buffer.alloc(3 * 1024 * 1024)];
    const requests = await connect({
      calls: new Map([[1, async () => ({ header: Buffer.of(1), payload: bulk })]]),
    });
    for (let count = 0; count < 20; count++) {
      const call = requests.call(method(1), { header: Buffer.of(1), payload: bulk }, 1_000);
      expect((await world.time.complete(call, 2_000)).payload.length).toBe(bulk[0]?.length);
    }
  });

  describe('with a slow peer', () => {
    const header = Buffer.of(1);
    const fullWindow = [Buffer.alloc(limits.linkStreamCreditBytes)];

    /** Method 1 responds when released, and method 2 immediately. */
    async function slowPeer() {
      const [a, b] = [await world.node(1), await world.node(2)];
      const releases: (() => void)[] = [];
      const service: LinkService = {
        calls: new Map([
          [1, () => new Promise((resolve) => releases.push(() => resolve({ header })))],
          [2, async () => ({ header })],
        ]),
      };
      const options = { clock: world.time.clock, logger: silentLogger };
      acceptRequests(b.endpoint, 'control', () => service, options);
      const open = () => openRequests(a.endpoint, { to: b.address, kind: 'control' }, {}, options);
      return { open, releases };
    }

    const settle = (call: Promise<unknown>): Promise<unknown> =>
      world.time.complete(
        call.then(
          () => 'answered',
          (error: unknown) => error,
        ),
        5_000,
      );

    test('rejects payloads while the flow-control window is exhausted, until a response arrives', async () => {
      const { open, releases } = await slowPeer();
      const requests = open();
      const bulk = { header, payload: [header] };
      const first = requests.call(method(1), { header, payload: fullWindow }, 1_000);
      await world.until(() => releases.length === 1);
      const overloaded = { code: 'OVERLOADED', outcome: 'not-written' };
      expect(await settle(requests.call(method(2), bulk, 1_000))).toMatchObject(overloaded);
      expect(await settle(requests.call(method(2), { header, payload: [] }, 1_000))).toBe(
        'answered',
      );
      releases[0]?.();
      expect(await settle(first)).toBe('answered');
      expect(await settle(requests.call(method(2), bulk, 1_000))).toBe('answered');
    });

    test('counts timed-out calls against the limit until their handlers finish', async () => {
      const { open, releases } = await slowPeer();
      const requests = open();
      const calls = Array.from({ length: limits.maxLinkRequests }, () =>
        requests.call(method(1), { header }, 100),
      );
      await settle(Promise.allSettled(calls));
      expect(await settle(requests.call(method(2), { header }, 1_000))).toMatchObject({
        code: 'OVERLOADED',
      });
      releases[0]?.();
      await world.settle();
      expect(await settle(requests.call(method(2), { header }, 1_000))).toBe('answered');
    });

    test.each(['is being dialled', 'is up'])(
      'delivers a call, and reports maybe-written, if its stream is closed while the link %s',
      async (state) => {
        const { open, releases } = await slowPeer();
        if (state === 'is up') await settle(open().call(method(2), { header }, 1_000));
        const requests = open();
        const call = requests.call(method(1), { header }, 1_000);
        requests.close();
        const result = await settle(call);
        await world.until(() => releases.length === 1);
        expect(result).toMatchObject({ code: 'CONNECTION_LOST', outcome: 'maybe-written' });
      },
    );
  });
});
