import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { acceptAll, recorder } from './link-world.ts';
import { createMemoryWorld, type MemoryWorld } from './memory-world.ts';

let world: MemoryWorld;
beforeEach(() => {
  world = createMemoryWorld();
});
afterEach(async () => {
  await world.close();
});

describe('closing an inter-node connection', () => {
  test('leaves no timer when a node shuts down while connecting to itself', async () => {
    const a = await world.node(1);
    const seen = recorder();
    a.endpoint.open(a.address, 'control', seen);
    await world.time.complete(a.endpoint.close(), 100);
    await world.settle();
    expect(seen.closed).toEqual(['local']);
    expect(world.time.isIdle).toBe(true);
  });

  test.each([
    ['the goodbye is delivered', 'silent'],
    ['hangUpMs expires', 'closed'],
    ['the endpoint is closed', 'closed'],
  ])('keeps the socket open after a timeout until %s', async (ending, reason) => {
    const a = await world.node(1, { timings: { hangUpMs: 10_000 } });
    const b = await world.node(2, { timings: { silentMs: 60_000 } });
    const accepted = acceptAll(b, 'control');
    const seen = recorder();
    a.endpoint.open(b.address, 'control', seen);
    await world.settle();
    world.network.cutBoth(a.address.nodeId, b.address.nodeId);
    await world.time.advance(5_000);
    // Receiving data again does not mean that the peer has read the goodbye.
    world.network.heal(b.address.nodeId, a.address.nodeId);
    await world.time.advance(ending === 'hangUpMs expires' ? 6_000 : 1_000);
    if (ending === 'the endpoint is closed') void a.endpoint.close();
    world.network.healAll();
    await world.time.advance(1_000);
    expect([seen.closed, accepted[0]?.seen.closed]).toEqual([['silent'], [reason]]);
  });

  test('notifies the peer after a handshake timeout, since the peer may consider itself connected', async () => {
    const a = await world.node(1, { timings: { hangUpMs: 10_000 } });
    const b = await world.node(2);
    const downs: string[] = [];
    b.endpoint.watch({ onUp() {}, onDown: (_, reason) => downs.push(reason) });
    const delay = (thereMs: number, backMs: number): void => {
      world.network.setDelay(a.address.nodeId, b.address.nodeId, {
        latencyMs: thereMs,
        jitterMs: 0,
      });
      world.network.setDelay(b.address.nodeId, a.address.nodeId, {
        latencyMs: backMs,
        jitterMs: 0,
      });
    };
    delay(100, 100);
    const seen = recorder();
    a.endpoint.open(b.address, 'control', seen);
    // The connection is established. Now delay the hellos.
    await world.time.advance(150);
    delay(4_000, 4_000);
    await world.time.advance(1_000);
    delay(100, 4_000);
    await world.time.advance(10_000);
    expect([seen.closed, downs]).toEqual([['unreachable'], ['silent']]);
  });
});
