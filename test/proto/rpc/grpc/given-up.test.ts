import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { RpcChannel } from '../../../../proto/runtime/rpc.ts';
import { chat, echo } from '../raw-methods.ts';
import { deadlineMs, rejection, text } from '../rpc-fixture.ts';
import { StreamProbe } from '../stream-probe.ts';
import { GrpcFixture } from './grpc-fixture.ts';

describe('a call that is given up in the turn in which it began', () => {
  let bed: GrpcFixture;
  let channel: RpcChannel;
  let handled: string[];

  /** Calls of a connection arrive in order: what began before this one is with the server by then. */
  const ask = (word: string) => channel.unary(echo, text(word), { deadlineMs });

  beforeEach(async () => {
    bed = new GrpcFixture();
    handled = [];
    bed.server.unary(echo, async (request) => {
      handled.push(request.toString());
      return request;
    });
    bed.server.stream(chat, () => new StreamProbe());
    channel = await bed.start();
    await ask('before');
  });

  afterEach(() => bed.close());

  it.each([
    ['CANCELLED', deadlineMs],
    ['DEADLINE_EXCEEDED', 0],
  ])('is not done after its caller was told %s and that nothing was written', async (code, ms) => {
    const error = await new Promise((resolve) => {
      // As from a timer or a socket: the end of the call is told before any promise goes on.
      bed.later(() => {
        const giveUp = new AbortController();
        const options = { deadlineMs: ms, signal: giveUp.signal };
        resolve(rejection(channel.unary(echo, text('given up'), options)));
        if (code === 'CANCELLED') giveUp.abort();
      });
    });
    expect(error).toMatchObject({ code, outcome: 'not-written' });
    await ask('after');
    expect(handled).toEqual(['before', 'after']);
  });

  it('leaves no stream open at the server', async () => {
    const client = new StreamProbe();
    channel.stream(chat, client).cancel();
    expect(await client.closed).toMatchObject({ code: 'CANCELLED' });
    await ask('after');
    expect(bed.server.usage().calls).toBe(0);
  });
});
