import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { chat, echo } from '../../../proto/rpc/raw-methods.ts';
import { describeRpc } from '../../../proto/rpc/rpc.conformance.ts';
import { failure, openChat, rejection, text } from '../../../proto/rpc/rpc-fixture.ts';
import { StreamProbe } from '../../../proto/rpc/stream-probe.ts';
import { MemoryRpcFixture } from '../../../support/rpc/memory-rpc-fixture.ts';

describeRpc('in memory', () => new MemoryRpcFixture());

const silenceMs = limits.rpcKeepaliveMs + limits.rpcKeepaliveTimeoutMs + 100;

describe('MemoryRpcNetwork faults', () => {
  let fixture: MemoryRpcFixture;
  beforeEach(() => {
    fixture = new MemoryRpcFixture();
  });
  afterEach(() => fixture.close());

  it('holds the packets of one direction and delivers them in order on release', async () => {
    const { client, stream, probe, server } = await openChat(fixture);
    fixture.network.hold('c', 's');
    for (const word of ['1', '2', '3']) stream.send(text(word));
    server.stream.send(text('the other way is open'));
    await fixture.time.advance(1_000);
    expect([probe.texts(), client.texts()]).toEqual([[], ['the other way is open']]);
    fixture.network.release('c', 's');
    await fixture.time.advance(10);
    expect(probe.texts()).toEqual(['1', '2', '3']);
  });

  it('times out both ends of a connection that is blocked in one direction', async () => {
    const { client, probe } = await openChat(fixture);
    fixture.network.hold('s', 'c');
    await fixture.time.advance(silenceMs);
    expect(await client.closed).toMatchObject({ code: 'CONNECTION_LOST' });
    expect(await probe.closed).toMatchObject({ code: 'CANCELLED' });
  });

  it('reports maybe-written when the response is blocked until the deadline', async () => {
    let applied = 0;
    fixture.server.unary(echo, async (request) => {
      applied++;
      return request;
    });
    const channel = await fixture.start();
    await fixture.settled(channel.unary(echo, text('warm'), { timeoutMs: 100 }));
    fixture.network.hold('s', 'c');
    const error = await failure(fixture, channel.unary(echo, text('x'), { timeoutMs: 100 }));
    expect(error).toMatchObject({ code: 'DEADLINE_EXCEEDED', outcome: 'maybe-written' });
    expect(applied).toBe(2);
  });

  it('reports not-written when no connection was established', async () => {
    fixture.server.unary(echo, async (request) => request);
    const channel = await fixture.start();
    fixture.network.hold('c', 's');
    const error = await failure(fixture, channel.unary(echo, text('x'), { timeoutMs: 100 }));
    expect(error).toMatchObject({ code: 'DEADLINE_EXCEEDED', outcome: 'not-written' });
  });

  it('fails a stream to an unresponsive host after the open timeout', async () => {
    const channel = await fixture.start();
    fixture.network.hold('c', 's');
    const probe = new StreamProbe();
    channel.stream(chat, probe);
    await fixture.time.advance(limits.maxRpcOpenMs + 1);
    expect(await probe.closed).toMatchObject({ code: 'CONNECTION_LOST', outcome: 'maybe-written' });
  });

  it('detects a killed process immediately and a power loss only by keepalive', async () => {
    const { client } = await openChat(fixture);
    fixture.serverClock.stop();
    fixture.network.crash('s', true);
    await fixture.time.advance(1);
    expect(client.closeCount).toBe(1);

    fixture = new MemoryRpcFixture();
    const second = await openChat(fixture);
    fixture.serverClock.stop();
    fixture.network.crash('s', false);
    await fixture.time.advance(limits.rpcKeepaliveMs - 1);
    expect(second.client.closeCount).toBe(0);
    await fixture.time.advance(limits.rpcKeepaliveTimeoutMs + 100);
    expect(await second.client.closed).toMatchObject({ code: 'CONNECTION_LOST' });
    expect(second.probe.closeCount).toBe(0);
  });

  it('delays messages by the network latency', async () => {
    const { stream, probe } = await openChat(fixture);
    const started = fixture.time.now();
    stream.send(text('x'));
    await fixture.time.runUntil(() => probe.received.length === 1, 10);
    expect(fixture.time.now() - started).toBeCloseTo(0.1, 3);
  });

  it('is deterministic across identical runs', async () => {
    const run = async () => {
      const fresh = new MemoryRpcFixture();
      fresh.server.unary(echo, async (request) => request);
      const channel = await fresh.start();
      for (const word of ['a', 'b']) {
        await fresh.settled(channel.unary(echo, text(word), { timeoutMs: 100 }));
      }
      const late = rejection(channel.unary(echo, text('c'), { timeoutMs: 100 }));
      fresh.network.disconnect('c', 's');
      const error = await fresh.settled(late);
      return [fresh.time.now(), fresh.time.executedCount, error.code, error.outcome];
    };
    expect(await run()).toEqual(await run());
  });
});
