import { afterEach, describe, expect, it } from 'vitest';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import type { RpcCallContext } from '../../../proto/runtime/rpc.ts';
import { chat, echo, unknownMethod } from './raw-methods.ts';
import { failure, openChat, type RpcFixture, rejection, text, timeoutMs } from './rpc-fixture.ts';
import { StreamProbe } from './stream-probe.ts';

/** The conformance suite that every implementation of the RPC port must pass. */
export function describeRpc(name: string, createFixture: () => RpcFixture): void {
  describeUnary(name, createFixture);
  describeStreams(name, createFixture);
  describeClosing(name, createFixture);
}

function describeUnary(name: string, createFixture: () => RpcFixture): void {
  describe(`${name}: unary calls`, () => {
    let fixture: RpcFixture;
    afterEach(() => fixture.close());

    it('deliver the request bytes and headers unchanged', async () => {
      fixture = createFixture();
      fixture.server.unary(echo, async (request, context) =>
        Buffer.concat([request, text(`/${context.headers['x-who']}`)]),
      );
      const channel = await fixture.start();
      const headers = { 'x-who': 'me' };
      const response = await fixture.settled(
        channel.unary(echo, text('hello'), { timeoutMs, headers }),
      );
      expect(response.toString()).toBe('hello/me');
    });

    it('support an empty request and response', async () => {
      fixture = createFixture();
      fixture.server.unary(echo, async (request) => request);
      const channel = await fixture.start();
      const response = await fixture.settled(channel.unary(echo, text(''), { timeoutMs }));
      expect(response.length).toBe(0);
    });

    it('pass a server error to the client with all its fields', async () => {
      fixture = createFixture();
      fixture.server.unary(echo, async () => {
        throw new HighwaterError('NOT_LEADER', 'ask 3', {
          details: { leader: 3 },
          outcome: 'maybe-written',
        });
      });
      const channel = await fixture.start();
      const error = await failure(fixture, channel.unary(echo, text('x'), { timeoutMs }));
      expect(error).toMatchObject({
        code: 'NOT_LEADER',
        message: 'ask 3',
        details: { leader: '3' },
        outcome: 'maybe-written',
      });
    });

    it('propagate a long error message that is truncated in the middle of a character', async () => {
      fixture = createFixture();
      fixture.server.unary(echo, async (request) => {
        throw new HighwaterError('UNKNOWN_TOPIC', `no topic ${request.toString()}`);
      });
      const channel = await fixture.start();
      for (const name of ['🌊'.repeat(1000), `a${'🌊'.repeat(1000)}`]) {
        const error = await failure(fixture, channel.unary(echo, text(name), { timeoutMs }));
        expect(error.code).toBe('UNKNOWN_TOPIC');
        expect(error.message).toMatch(/^no topic a?🌊+/u);
      }
    });

    it('report an unexpected exception as INTERNAL without its message', async () => {
      fixture = createFixture();
      fixture.server.unary(echo, async () => {
        throw new TypeError('/secret/path is undefined');
      });
      const channel = await fixture.start();
      const error = await failure(fixture, channel.unary(echo, text('x'), { timeoutMs }));
      expect(error).toMatchObject({ code: 'INTERNAL', message: 'internal error' });
    });

    it('reject an undecodable request with INVALID_REQUEST, not-written', async () => {
      fixture = createFixture();
      fixture.server.unary(echo, async (request) => request);
      const channel = await fixture.start();
      const error = await failure(fixture, channel.unary(echo, Buffer.from([0xff]), { timeoutMs }));
      expect(error).toMatchObject({ code: 'INVALID_REQUEST', outcome: 'not-written' });
    });

    it.each([
      ['cannot be decoded', 'INTERNAL', () => Buffer.of(0xff)],
      [
        'is above the limit',
        'MESSAGE_TOO_LARGE',
        () => Buffer.alloc(limits.maxRpcMessageBytes + 1),
      ],
    ])('report maybe-written when the response %s', async (_what, code, response) => {
      fixture = createFixture();
      fixture.server.unary(echo, async () => response());
      const channel = await fixture.start();
      const error = await failure(fixture, channel.unary(echo, text('do it'), { timeoutMs }));
      expect(error).toMatchObject({ code, outcome: 'maybe-written' });
    });

    it('reject an unknown method with UNSUPPORTED_VERSION', async () => {
      fixture = createFixture();
      fixture.server.unary(echo, async (request) => request);
      const channel = await fixture.start();
      const error = await failure(fixture, channel.unary(unknownMethod, text('x'), { timeoutMs }));
      expect(error).toMatchObject({ code: 'UNSUPPORTED_VERSION', outcome: 'not-written' });
    });

    it('fail as maybe-written at the deadline and abort the handler', async () => {
      fixture = createFixture();
      const aborted = Promise.withResolvers<void>();
      fixture.server.unary(echo, (_request, context) => {
        context.signal.addEventListener('abort', () => aborted.resolve());
        return new Promise(() => {});
      });
      const channel = await fixture.start();
      // Connects first, because a call whose deadline passes before that is certainly not written.
      await failure(fixture, channel.unary(unknownMethod, text('x'), { timeoutMs }));
      const error = await failure(fixture, channel.unary(echo, text('x'), { timeoutMs: 50 }));
      expect(error).toMatchObject({ code: 'DEADLINE_EXCEEDED', outcome: 'maybe-written' });
      await fixture.settled(aborted.promise);
    });

    it('succeed with a deadline too large for the grpc-timeout header', async () => {
      fixture = createFixture();
      fixture.server.unary(echo, async (request) => request);
      const channel = await fixture.start();
      const call = channel.unary(echo, text('x'), { timeoutMs: Number.MAX_SAFE_INTEGER });
      expect((await fixture.settled(call)).toString()).toBe('x');
    });

    it('fail with CANCELLED and abort the handler when the signal aborts', async () => {
      fixture = createFixture();
      const started = Promise.withResolvers<RpcCallContext>();
      fixture.server.unary(echo, (_request, context) => {
        started.resolve(context);
        return new Promise(() => {});
      });
      const channel = await fixture.start();
      const controller = new AbortController();
      const call = rejection(
        channel.unary(echo, text('x'), { timeoutMs, signal: controller.signal }),
      );
      const context = await fixture.settled(started.promise);
      const aborted = new Promise((resolve) => {
        context.signal.addEventListener('abort', resolve);
      });
      controller.abort('the reason');
      expect(await fixture.settled(call)).toMatchObject({
        code: 'CANCELLED',
        cause: 'the reason',
        outcome: 'maybe-written',
      });
      await fixture.settled(aborted);
      const late = channel.unary(echo, text('x'), { timeoutMs, signal: controller.signal });
      expect(await failure(fixture, late)).toMatchObject({
        code: 'CANCELLED',
        cause: 'the reason',
      });
    });

    it('report not-written when nothing is listening', async () => {
      fixture = createFixture();
      const channel = fixture.unreachableChannel();
      const error = await failure(fixture, channel.unary(echo, text('x'), { timeoutMs }));
      expect(error).toMatchObject({ code: 'CONNECTION_LOST', outcome: 'not-written' });
      await fixture.settled(channel.close());
    });

    it('report maybe-written when the connection breaks, even for an empty request', async () => {
      fixture = createFixture();
      const started = Promise.withResolvers<void>();
      fixture.server.unary(echo, () => {
        started.resolve();
        return new Promise(() => {});
      });
      const channel = await fixture.start();
      const call = rejection(channel.unary(echo, text(''), { timeoutMs }));
      await fixture.settled(started.promise);
      fixture.breakConnections();
      expect(await fixture.settled(call)).toMatchObject({
        code: 'CONNECTION_LOST',
        outcome: 'maybe-written',
      });
    });

    it('reject an oversized request before sending it', async () => {
      fixture = createFixture();
      fixture.server.unary(echo, async (request) => request);
      const channel = await fixture.start();
      const huge = Buffer.alloc(limits.maxRpcMessageBytes + 1);
      const error = await failure(fixture, channel.unary(echo, huge, { timeoutMs }));
      expect(error).toMatchObject({ code: 'MESSAGE_TOO_LARGE', outcome: 'not-written' });
    });

    it('reconnect after a lost connection', async () => {
      fixture = createFixture();
      fixture.server.unary(echo, async (request) => request);
      const channel = await fixture.start();
      await fixture.settled(channel.unary(echo, text('a'), { timeoutMs }));
      fixture.breakConnections();
      for (;;) {
        const response = await fixture.settled(
          channel.unary(echo, text('b'), { timeoutMs }).catch((error: unknown) => error),
        );
        if (Buffer.isBuffer(response)) break;
        expect(response).toMatchObject({ code: 'CONNECTION_LOST' });
      }
    });
  });
}

function describeStreams(name: string, createFixture: () => RpcFixture): void {
  describe(`${name}: streams`, () => {
    let fixture: RpcFixture;
    afterEach(() => fixture.close());

    it('deliver messages in order in both directions and close cleanly', async () => {
      const { client, stream, probe, server } = await openChat((fixture = createFixture()));
      probe.react = (message) => server.stream.send(text(`re ${message?.toString()}`));
      for (const word of ['a', 'bb', '', 'dddd']) stream.send(text(word));
      stream.end();
      expect(await fixture.settled(client.closed)).toBeUndefined();
      expect(await fixture.settled(probe.closed)).toBeUndefined();
      expect(probe.texts()).toEqual(['a', 'bb', '', 'dddd']);
      expect(client.texts()).toEqual(['re a', 're bb', 're ', 're dddd']);
      expect(server.context.headers['authorization']).toBe('Bearer t');
      expect([client.closeCount, probe.closeCount]).toEqual([1, 1]);
    });

    it('deliver a burst of large and small messages unchanged', async () => {
      const { client, stream, probe, server } = await openChat((fixture = createFixture()));
      probe.react = (message) => {
        if (message !== undefined) server.stream.send(message);
      };
      const sizes = [0, 1, 3, 16_384, 100_000, 1_000_000, 7, 300_000, 2];
      const sent = sizes.map((size, index) => Buffer.alloc(size, 1 + index));
      for (const message of sent) stream.send(message);
      stream.end();
      expect(await fixture.settled(client.closed)).toBeUndefined();
      expect(client.received.length).toBe(sent.length);
      for (const [index, message] of sent.entries()) {
        expect(client.received[index]?.equals(message)).toBe(true);
      }
    });

    it('allow a buffer to be reused once its sent callback has run', async () => {
      const { client, server } = await openChat((fixture = createFixture()));
      const memory = Buffer.alloc(400_000);
      const count = 30;
      let next = 0;
      const sendNext = (): void => {
        if (next === count) {
          server.stream.end();
          return;
        }
        memory.fill(1 + next++);
        server.stream.send(memory, sendNext);
      };
      sendNext();
      expect(await fixture.settled(client.closed)).toBeUndefined();
      expect(client.received).toHaveLength(count);
      for (const [index, message] of client.received.entries()) {
        expect(message.equals(Buffer.alloc(memory.length, 1 + index))).toBe(true);
      }
    });

    it('let the server respond after the client half-closes', async () => {
      fixture = createFixture();
      fixture.server.stream(chat, (stream) => ({
        onMessage() {},
        onEnd() {
          stream.send(text('bye'));
          stream.end();
        },
        onClose() {},
      }));
      const channel = await fixture.start();
      const client = new StreamProbe();
      channel.stream(chat, client).end();
      expect(await fixture.settled(client.closed)).toBeUndefined();
      expect(client.texts()).toEqual(['bye']);
    });

    it('deliver queued messages and close both sides when the server ends', async () => {
      const { client, probe, server } = await openChat((fixture = createFixture()));
      server.stream.send(text('last'));
      server.stream.end();
      server.stream.send(text('ignored'));
      expect(await fixture.settled(client.closed)).toBeUndefined();
      expect(await fixture.settled(probe.closed)).toBeUndefined();
      expect(client.texts()).toEqual(['last']);
    });

    it("pass the server's cancellation error to the client", async () => {
      const { client, probe, server } = await openChat((fixture = createFixture()));
      server.stream.cancel(new HighwaterError('STALE_GENERATION', 'g 4', { details: { g: 4 } }));
      expect(await fixture.settled(client.closed)).toMatchObject({
        code: 'STALE_GENERATION',
        details: { g: '4' },
      });
      expect(await fixture.settled(probe.closed)).toMatchObject({ code: 'STALE_GENERATION' });
    });

    it('close the server side and abort its signal when the client cancels', async () => {
      const { client, stream, probe, server } = await openChat((fixture = createFixture()));
      stream.cancel();
      stream.send(text('ignored'));
      expect(await fixture.settled(client.closed)).toMatchObject({ code: 'CANCELLED' });
      expect(await fixture.settled(probe.closed)).toMatchObject({ code: 'CANCELLED' });
      expect(server.context.signal.aborted).toBe(true);
    });

    it('fail with INVALID_REQUEST on an undecodable request', async () => {
      const { client, stream, probe } = await openChat((fixture = createFixture()));
      stream.send(text('good'));
      stream.send(Buffer.from([0xff, 1]));
      stream.send(text('never'));
      const expected = { code: 'INVALID_REQUEST', outcome: 'maybe-written' };
      expect(await fixture.settled(client.closed)).toMatchObject(expected);
      expect(await fixture.settled(probe.closed)).toMatchObject({ code: 'INVALID_REQUEST' });
      expect(probe.texts()).toEqual(['good']);
    });

    it('close both sides on an undecodable response', async () => {
      const { client, probe, server } = await openChat((fixture = createFixture()));
      for (const message of [text('good'), Buffer.of(0xff), text('never')])
        server.stream.send(message);
      expect(await fixture.settled(client.closed)).toMatchObject({ code: 'INVALID_REQUEST' });
      expect(await fixture.settled(probe.closed)).toMatchObject({ code: 'CANCELLED' });
      expect(client.texts()).toEqual(['good']);
    });

    it.each(['client', 'server'])(
      'fail with MESSAGE_TOO_LARGE when the %s sends an oversized message',
      async (sender) => {
        const { client, stream, probe, server } = await openChat((fixture = createFixture()));
        (sender === 'client' ? stream : server.stream).send(
          Buffer.alloc(limits.maxRpcMessageBytes + 1),
        );
        const error = await fixture.settled(client.closed);
        // The outcome covers the whole stream, whose earlier messages may have been applied.
        expect(error).toMatchObject({ code: 'MESSAGE_TOO_LARGE', outcome: 'maybe-written' });
        expect(await fixture.settled(probe.closed)).toBeDefined();
      },
    );

    it('close both sides when a client handler throws', async () => {
      const { client, probe, server } = await openChat((fixture = createFixture()));
      client.react = () => {
        throw new TypeError('a defect');
      };
      for (const word of ['first', 'never']) server.stream.send(text(word));
      expect(await fixture.settled(client.closed)).toMatchObject({ code: 'INTERNAL' });
      expect(await fixture.settled(probe.closed)).toMatchObject({ code: 'CANCELLED' });
      expect(client.texts()).toEqual(['first']);
    });

    it('fail with INTERNAL and leak no details when a server handler throws', async () => {
      const { client, stream, probe } = await openChat((fixture = createFixture()));
      probe.react = () => {
        throw new TypeError('/secret/path');
      };
      stream.send(text('x'));
      expect(await fixture.settled(client.closed)).toMatchObject({
        code: 'INTERNAL',
        message: 'internal error',
      });
    });

    it('end on both sides when the connection breaks', async () => {
      const { client, probe } = await openChat((fixture = createFixture()));
      fixture.breakConnections();
      expect(await fixture.settled(client.closed)).toMatchObject({ code: 'CONNECTION_LOST' });
      expect(await fixture.settled(probe.closed)).toMatchObject({ code: 'CANCELLED' });
    });

    it('fail with CONNECTION_LOST when nothing is listening', async () => {
      fixture = createFixture();
      const channel = fixture.unreachableChannel();
      const client = new StreamProbe();
      channel.stream(chat, client);
      expect(await fixture.settled(client.closed)).toMatchObject({
        code: 'CONNECTION_LOST',
        outcome: 'not-written',
      });
      await fixture.settled(channel.close());
    });

    it('apply backpressure while the receiver is paused and drain after it resumes', async () => {
      const { client, stream, probe, server } = await openChat((fixture = createFixture()));
      server.stream.pause();
      const message = Buffer.alloc(256 * 1024, 7);
      let sent = 0;
      while (stream.send(message)) sent++;
      sent++;
      expect(sent * message.length).toBeGreaterThanOrEqual(limits.maxRpcStreamBufferBytes);
      expect(sent * message.length).toBeLessThanOrEqual(
        limits.maxRpcStreamBufferBytes + message.length,
      );
      // Let the transport fill the peer's window.
      for (let round = 0; round < 20 && client.drainCount === 0; round++) {
        await fixture.settled(new Promise<void>((resolve) => fixture.later(resolve)));
      }
      expect(probe.received.length).toBeLessThanOrEqual(1);
      server.stream.resume();
      const total = sent * message.length;
      await fixture.settled(probe.until(() => probe.receivedBytes === total));
      await fixture.settled(client.until(() => client.drainCount === 1));
    });

    it('report a client half-close to a paused server only after the buffered message', async () => {
      const { client, stream, probe, server } = await openChat((fixture = createFixture()));
      const ends: string[][] = [];
      const onEnd = (): void => {
        ends.push(probe.texts());
        server.stream.end();
      };
      Object.assign(probe, { onEnd });
      server.stream.pause();
      stream.send(text('held'));
      stream.end();
      for (let round = 0; round < 5; round++)
        await fixture.settled(new Promise<void>((resolve) => fixture.later(resolve)));
      server.stream.resume();
      expect(await fixture.settled(client.closed)).toBeUndefined();
      expect(ends).toEqual([['held']]);
    });

    it('deliver nothing while paused and the rest in order after resuming', async () => {
      const { stream, probe, server } = await openChat((fixture = createFixture()));
      probe.react = (message) => {
        if (message?.toString() === '1') {
          server.stream.pause();
          fixture.later(() => {
            expect(probe.texts()).toEqual(['0', '1']);
            server.stream.resume();
          });
        }
      };
      for (let index = 0; index < 6; index++) stream.send(text(String(index)));
      await fixture.settled(probe.until(() => probe.received.length === 6));
      expect(probe.texts()).toEqual(['0', '1', '2', '3', '4', '5']);
    });
  });
}

function describeClosing(name: string, createFixture: () => RpcFixture): void {
  describe(`${name}: closing`, () => {
    let fixture: RpcFixture;
    afterEach(() => fixture.close());

    it('closing a channel fails open and later calls with CLOSED', async () => {
      const { channel, client, probe } = await openChat((fixture = createFixture()));
      await fixture.settled(channel.close());
      expect(client.closeCount).toBe(1);
      expect(await client.closed).toMatchObject({ code: 'CLOSED', outcome: 'maybe-written' });
      expect(await fixture.settled(probe.closed)).toMatchObject({ code: 'CANCELLED' });
      const error = await failure(fixture, channel.unary(echo, text('x'), { timeoutMs }));
      expect(error).toMatchObject({ code: 'CLOSED', outcome: 'not-written' });
      const late = new StreamProbe();
      channel.stream(chat, late).send(text('x'));
      expect(await fixture.settled(late.closed)).toMatchObject({ code: 'CLOSED' });
      await fixture.settled(channel.close());
    });

    it('a channel closes even if a paused stream was already ended by the server', async () => {
      const { channel, client, stream, probe, server } = await openChat(
        (fixture = createFixture()),
      );
      stream.pause();
      server.stream.send(text('not read'));
      server.stream.end();
      await fixture.settled(probe.closed);
      await fixture.settled(new Promise<void>((resolve) => fixture.later(resolve)));
      await fixture.settled(channel.close());
      expect([client.closeCount, client.texts()]).toEqual([1, []]);
    });

    it('a stopping server lets open calls finish within the grace period and rejects new ones', async () => {
      fixture = createFixture();
      const started = Promise.withResolvers<void>();
      const release = Promise.withResolvers<void>();
      fixture.server.unary(echo, async (request) => {
        started.resolve();
        await release.promise;
        return request;
      });
      const channel = await fixture.start();
      const call = channel.unary(echo, text('kept'), { timeoutMs });
      await fixture.settled(started.promise);
      const stopped = fixture.server.stop(2_000);
      const late = rejection(channel.unary(echo, text('late'), { timeoutMs }));
      release.resolve();
      expect((await fixture.settled(call)).toString()).toBe('kept');
      const error = await fixture.settled(late);
      expect(['SHUTTING_DOWN', 'CONNECTION_LOST']).toContain(error.code);
      await fixture.settled(stopped);
    });

    it('onStopping lets a stream end cleanly while the client is still sending', async () => {
      fixture = createFixture();
      const responses = Array.from({ length: 40 }, () => Buffer.alloc(50_000));
      fixture.server.stream(chat, (stream) => {
        stream.send(text('open'));
        const onStopping = (): void => {
          for (const response of responses) stream.send(response);
          stream.end();
        };
        return { onMessage() {}, onStopping, onClose() {} };
      });
      const client = new StreamProbe();
      const stream = (await fixture.start()).stream(chat, client);
      client.react = () => void stream.send(text('late'));
      await fixture.settled(client.until(() => client.received.length > 0));
      await fixture.settled(fixture.server.stop(2_000));
      expect(await fixture.settled(client.closed)).toBeUndefined();
      expect(client.received).toHaveLength(1 + responses.length);
    });

    it('a stopping server cancels calls that outlast the grace period with SHUTTING_DOWN', async () => {
      const { client, probe } = await openChat((fixture = createFixture()));
      await fixture.settled(fixture.server.stop(20));
      expect(await fixture.settled(client.closed)).toMatchObject({ code: 'SHUTTING_DOWN' });
      expect(await fixture.settled(probe.closed)).toMatchObject({ code: 'SHUTTING_DOWN' });
    });
  });
}
