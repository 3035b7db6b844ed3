import * as fc from 'fast-check';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { nodeId } from '../../../../proto/model/ids.ts';
import { describeLifecycle } from '../../../proto/link/lifecycle-conformance.ts';
import { acceptAll, recorder } from '../../../proto/link/link-world.ts';
import { createMemoryWorld, type MemoryWorld } from '../../../proto/link/memory-world.ts';
import { describeStreams } from '../../../proto/link/stream-conformance.ts';

describeStreams('the simulated network', () => createMemoryWorld());
describeLifecycle('the simulated network', () => createMemoryWorld());

const [node1, node2] = [nodeId(1), nodeId(2)];

async function connected(world: MemoryWorld) {
  const [a, b] = [await world.node(1), await world.node(2)];
  const accepted = acceptAll(b, 'raft');
  const seen = recorder();
  const stream = a.endpoint.open(b.address, 'raft', seen);
  await world.until(() => accepted.length === 1 && seen.opened.length === 1);
  const remote = accepted[0];
  if (remote === undefined) throw new Error('nothing was accepted');
  return { a, b, seen, stream, remote };
}

describe('MemoryNetwork faults', () => {
  let world: MemoryWorld;
  beforeEach(() => {
    world = createMemoryWorld('faults');
  });
  afterEach(async () => {
    await world.close();
  });

  test('delays only the given direction and preserves order', async () => {
    const { stream, remote, seen } = await connected(world);
    world.network.setDelay(node1, node2, { latencyMs: 40, jitterMs: 20 });
    const start = world.time.now();
    for (let count = 0; count < 20; count++) {
      stream.send(Buffer.from(`${count}`));
      await world.time.advance(1);
    }
    remote.stream.send(Buffer.from('back'));
    await world.until(() => seen.frames.length === 1);
    expect(world.time.now() - start).toBeLessThan(30);
    await world.until(() => remote.seen.frames.length === 20);
    expect(world.time.now() - start).toBeGreaterThanOrEqual(40);
    expect(remote.seen.frames.map((frame) => Number(frame.header))).toEqual(
      Array.from({ length: 20 }, (_, index) => index),
    );
  });

  test('blocking one direction times out the connection on the receiving side first', async () => {
    const { stream, remote, seen } = await connected(world);
    const cutAt = world.time.now();
    world.network.cut(node1, node2);
    stream.send(Buffer.from('held'));
    await world.until(() => remote.seen.closed.length === 1);
    expect(remote.seen.closed).toEqual(['silent']);
    expect(world.time.now() - cutAt).toBeGreaterThanOrEqual(1_500);
    expect(world.time.now() - cutAt).toBeLessThanOrEqual(3_000);
    await world.until(() => seen.closed.length === 1);
    expect(seen.closed).toEqual(['closed']);
    expect(remote.seen.frames).toEqual([]);
  });

  test('a healthy link never times out, whatever the send interval', async () => {
    const { stream, remote, seen } = await connected(world);
    for (const intervalMs of [90, 240, 260, 490, 510, 740, 990, 1_900]) {
      for (let spentMs = 0; spentMs < 8_000; spentMs += intervalMs) {
        stream.send(Buffer.from('word'));
        await world.time.advance(intervalMs);
      }
    }
    expect([...seen.closed, ...remote.seen.closed]).toEqual([]);
  });

  test('a brief network partition loses no data', async () => {
    const { stream, remote } = await connected(world);
    world.network.cutBoth(node1, node2);
    stream.send(Buffer.from('held'));
    await world.time.advance(1_000);
    expect(remote.seen.frames).toEqual([]);
    world.network.healAll();
    await world.until(() => remote.seen.frames.length === 1);
    expect(remote.seen.closed).toEqual([]);
  });

  test('connecting across a network partition fails until the partition heals', async () => {
    const [a, b] = [await world.node(1), await world.node(2)];
    const accepted = acceptAll(b, 'raft');
    world.network.cut(node2, node1);
    const [seen, again] = [recorder(), recorder()];
    a.endpoint.open(b.address, 'raft', seen);
    await world.until(() => seen.closed.length === 1);
    expect(seen.closed).toEqual(['unreachable']);
    world.network.heal(node2, node1);
    a.endpoint.open(b.address, 'raft', again);
    await world.until(() => again.opened.length === 1 && accepted.length > 0);
  });

  test('killing a process closes its links immediately and refuses new ones', async () => {
    const { a, b, seen } = await connected(world);
    const killedAt = world.time.now();
    world.network.kill(node2);
    world.clocks.get(2)?.stop();
    const again = recorder();
    await world.until(() => seen.closed.length === 1);
    a.endpoint.open(b.address, 'raft', again);
    await world.until(() => again.closed.length === 1);
    expect([seen.closed, again.closed]).toEqual([['closed'], ['refused']]);
    expect(world.time.now() - killedAt).toBeLessThan(50);
  });

  test('a killed process can restart on the same address', async () => {
    const { a, seen } = await connected(world);
    world.network.kill(node2);
    world.clocks.get(2)?.stop();
    await world.until(() => seen.closed.length === 1);
    const restarted = await world.node(2);
    acceptAll(restarted, 'raft');
    const again = recorder();
    a.endpoint.open(restarted.address, 'raft', again);
    await world.until(() => again.opened.length === 1);
  });

  test('data from a killed process can arrive after its successor has connected', async () => {
    const { b, stream, remote } = await connected(world);
    world.network.setDelay(node1, node2, { latencyMs: 500, jitterMs: 0 });
    for (let count = 0; count < 20; count++) {
      stream.send(Buffer.from('late'));
      await world.time.advance(1);
    }
    world.network.kill(node1);
    world.clocks.get(1)?.stop();
    world.network.setDelay(node1, node2, { latencyMs: 1, jitterMs: 0 });
    world.network.bringBack(node1);
    const again = recorder();
    (await world.node(1)).endpoint.open(b.address, 'raft', again);
    await world.until(() => again.opened.length === 1);
    expect(remote.seen.frames).toEqual([]);
    await world.until(() => remote.seen.closed.length === 1);
    expect(remote.seen.frames).not.toEqual([]);
  });

  test('a powered-off machine times out and is unreachable until it is brought back', async () => {
    const { a, b, seen } = await connected(world);
    world.network.vanish(node2);
    world.clocks.get(2)?.stop();
    await world.until(() => seen.closed.length === 1);
    const again = recorder();
    a.endpoint.open(b.address, 'raft', again);
    await world.until(() => again.closed.length === 1);
    expect([seen.closed, again.closed]).toEqual([['silent'], ['unreachable']]);
    world.network.bringBack(node2);
    const restarted = await world.node(2);
    acceptAll(restarted, 'raft');
    const third = recorder();
    a.endpoint.open(restarted.address, 'raft', third);
    await world.until(() => third.opened.length === 1);
  });

  test('a rebooted machine resets half-open connections', async () => {
    const { seen } = await connected(world);
    world.network.vanish(node2);
    world.clocks.get(2)?.stop();
    world.network.bringBack(node2);
    await world.until(() => seen.closed.length === 1);
    expect(seen.closed).toEqual(['closed']);
  });

  test('a paused process times out and finds its links closed when it resumes', async () => {
    const { seen, remote } = await connected(world);
    world.network.stop(node2);
    world.clocks.get(2)?.pause();
    await world.until(() => seen.closed.length === 1);
    expect([seen.closed, remote.seen.closed]).toEqual([['silent'], []]);
    world.clocks.get(2)?.resume();
    world.network.resume(node2);
    await world.until(() => remote.seen.closed.length === 1);
    expect(remote.seen.closed).toEqual(['closed']);
  });

  test('a briefly paused process keeps its links', async () => {
    const { stream, seen, remote } = await connected(world);
    world.network.stop(node2);
    world.clocks.get(2)?.pause();
    await world.time.advance(1_400);
    stream.send(Buffer.from('meanwhile'));
    world.clocks.get(2)?.resume();
    world.network.resume(node2);
    await world.until(() => remote.seen.frames.length === 1);
    await world.time.advance(5_000);
    expect([seen.closed, remote.seen.closed]).toEqual([[], []]);
  });

  test('a reset discards in-flight data and notifies both sides', async () => {
    const { stream, seen, remote } = await connected(world);
    stream.send(Buffer.from('lost'));
    await world.time.settle();
    world.network.lose(node1, node2);
    await world.until(() => seen.closed.length === 1 && remote.seen.closed.length === 1);
    expect([seen.closed, remote.seen.closed]).toEqual([['closed'], ['closed']]);
    expect(remote.seen.frames).toEqual([]);
  });

  test('a dial to a paused process fails at the handshake timeout', async () => {
    const [a, b] = [await world.node(1, { timings: { helloMs: 300 } }), await world.node(2)];
    world.network.stop(node2);
    world.clocks.get(2)?.pause();
    const seen = recorder();
    a.endpoint.open(b.address, 'raft', seen);
    await world.until(() => seen.closed.length === 1);
    expect(seen.closed).toEqual(['unreachable']);
    world.clocks.get(2)?.resume();
    world.network.resume(node2);
  });

  test('the same seed and the same calls give the same run', async () => {
    await fc.assert(
      fc.property(fc.integer({ min: 0, max: 1_000_000 }), async (seed) => {
        const runs = [await trace(seed), await trace(seed)];
        expect(runs[0]).toEqual(runs[1]);
      }),
      { numRuns: 10 },
    );
  });
});

/** Runs a short scenario with faults and returns what was delivered and when. */
async function trace(seed: number): Promise<readonly string[]> {
  const world = createMemoryWorld(seed);
  const lines: string[] = [];
  const { a, b, stream, seen, remote } = await connected(world);
  for (let count = 0; count < 30; count++) {
    stream.send(Buffer.from(`${count}`), [Buffer.alloc(count * 1000)]);
    if (count === 10) world.network.cut(node1, node2);
    if (count === 15) world.network.heal(node1, node2);
    if (count === 25) world.network.kill(node2);
    await world.time.advance(0.1);
    lines.push(`${world.time.now()} ${remote.seen.frames.length} ${seen.closed.join()}`);
  }
  lines.push(JSON.stringify([a.lines, b.lines, world.time.executedCount]));
  await world.close();
  return lines;
}
