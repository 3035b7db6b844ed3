import { afterEach, describe, expect, it } from 'vitest';
import { chat, echo } from './raw-methods.ts';
import { deadlineMs, failure, openChat, type RpcFixture, rejection, text } from './rpc-fixture.ts';
import { deferred, StreamProbe } from './stream-probe.ts';

/** What every implementation of the RPC port does with channels and servers that close. */
export function describeClosing(name: string, makeBed: () => RpcFixture): void {
  describe(`${name}: closing`, () => {
    let bed: RpcFixture;
    afterEach(() => bed.close());

    it('a channel that closes fails everything open with CLOSED, and always returns', async () => {
      const { channel, client, probe } = await openChat((bed = makeBed()));
      await bed.settled(channel.close());
      expect(client.closeCount).toBe(1);
      expect(await client.closed).toMatchObject({ code: 'CLOSED', outcome: 'maybe-written' });
      expect(await bed.settled(probe.closed)).toMatchObject({ code: 'CANCELLED' });
      const error = await failure(bed, channel.unary(echo, text('x'), { deadlineMs }));
      expect(error).toMatchObject({ code: 'CLOSED', outcome: 'not-written' });
      const late = new StreamProbe();
      channel.stream(chat, late).send(text('x'));
      expect(await bed.settled(late.closed)).toMatchObject({ code: 'CLOSED' });
      await bed.settled(channel.close());
    });

    it('a channel closes though a stream is paused whose server has ended it', async () => {
      const { channel, client, stream, probe, server } = await openChat((bed = makeBed()));
      stream.pause();
      server.stream.send(text('not read'));
      server.stream.end();
      await bed.settled(probe.closed);
      await bed.settled(new Promise<void>((resolve) => bed.later(resolve)));
      await bed.settled(channel.close());
      expect([client.closeCount, client.texts()]).toEqual([1, []]);
    });

    it('a server that stops lets a call finish within its grace and refuses later ones', async () => {
      bed = makeBed();
      const started = deferred<void>();
      const release = deferred<void>();
      bed.server.unary(echo, async (request) => {
        started.resolve();
        await release.promise;
        return request;
      });
      const channel = await bed.start();
      const call = channel.unary(echo, text('kept'), { deadlineMs });
      await bed.settled(started.promise);
      const stopped = bed.server.stop(2_000);
      const late = rejection(channel.unary(echo, text('late'), { deadlineMs }));
      release.resolve();
      expect((await bed.settled(call)).toString()).toBe('kept');
      const error = await bed.settled(late);
      expect(['SHUTTING_DOWN', 'CONNECTION_LOST']).toContain(error.code);
      await bed.settled(stopped);
    });

    it('a stream hears that its server stops, and may end in order though its caller still sends', async () => {
      bed = makeBed();
      const answers = Array.from({ length: 40 }, () => Buffer.alloc(50_000));
      bed.server.stream(chat, (stream) => {
        stream.send(text('open'));
        const onStopping = (): void => {
          for (const answer of answers) stream.send(answer);
          stream.end();
        };
        return { onMessage() {}, onStopping, onClose() {} };
      });
      const client = new StreamProbe();
      const stream = (await bed.start()).stream(chat, client);
      client.react = () => void stream.send(text('late'));
      await bed.settled(client.until(() => client.received.length > 0));
      await bed.settled(bed.server.stop(2_000));
      expect(await bed.settled(client.closed)).toBeUndefined();
      expect(client.received).toHaveLength(1 + answers.length);
    });

    it('a server that stops ends what outlasts its grace with SHUTTING_DOWN', async () => {
      const { client, probe } = await openChat((bed = makeBed()));
      await bed.settled(bed.server.stop(20));
      expect(await bed.settled(client.closed)).toMatchObject({ code: 'SHUTTING_DOWN' });
      expect(await bed.settled(probe.closed)).toMatchObject({ code: 'SHUTTING_DOWN' });
    });
  });
}
