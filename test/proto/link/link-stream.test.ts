import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { limits } from '../../../proto/model/limits/limits.ts';
import { acceptAll, recorder } from './link-world.ts';
import { createMemoryWorld, type MemoryWorld } from './memory-world.ts';

const header = Buffer.of(1);
const fullWindow = [Buffer.alloc(limits.linkStreamCreditBytes)];

let world: MemoryWorld;
beforeEach(() => {
  world = createMemoryWorld();
});
afterEach(() => world.close());

describe('inter-node link streams under backpressure', () => {
  test('sends the open frame first for a stream opened from onDrain', async () => {
    const [a, b] = [await world.node(1), await world.node(2)];
    acceptAll(b, 'replication');
    const accepted = acceptAll(b, 'control');
    const seen = recorder();
    const stream = a.endpoint.open(b.address, 'replication', {
      ...seen,
      onDrain: () => a.endpoint.open(b.address, 'control', recorder()).send(Buffer.from('new')),
    });
    while (stream.send(Buffer.alloc(limits.maxLinkHeaderBytes / 4)));
    await world.settle();
    expect(seen.closed).toEqual([]);
    expect(accepted[0]?.seen.frames.map((frame) => frame.header)).toEqual(['new']);
  });

  test('ignores data and credit frames that race with a close', async () => {
    const [a, b] = [await world.node(1), await world.node(2)];
    const accepted = acceptAll(b, 'replication', { consume: false });
    const longLived = recorder();
    const stream = a.endpoint.open(b.address, 'replication', recorder());
    a.endpoint.open(b.address, 'replication', longLived);
    stream.send(header, fullWindow);
    await world.until(() => accepted[0]?.seen.frames.length === 1);
    world.network.cut(a.address.nodeId, b.address.nodeId);
    stream.close();
    accepted[0]?.stream.consumed(limits.linkStreamCreditBytes);
    accepted[0]?.stream.send(header);
    await world.settle();
    accepted[0]?.stream.close();
    await world.settle();
    expect(longLived.closed).toEqual([]);
  });

  test('releases the queued bytes of a stream that the peer closed', async () => {
    const [a, b] = [await world.node(1), await world.node(2)];
    b.endpoint.accept('replication', (stream) => ({ onFrame: () => stream.close(), onClose() {} }));
    for (let round = 0; round < 3; round++) {
      const seen = recorder();
      const stream = a.endpoint.open(b.address, 'replication', seen);
      for (let count = 0; count < 3; count++) stream.send(header, fullWindow);
      await world.until(() => seen.closed.length === 1);
      expect(seen.closed).toEqual(['closed']);
    }
  });

  test('interleaves a Raft frame with the bulk data queued on another stream', async () => {
    const [a, b] = [await world.node(1), await world.node(2)];
    const bulk = acceptAll(b, 'replication');
    let piecesBefore: number | undefined;
    b.endpoint.accept('raft', () => ({
      onFrame: () => (piecesBefore = bulk[0]?.seen.frames.length),
      onClose() {},
    }));
    const stream = a.endpoint.open(b.address, 'replication', recorder());
    const votes = a.endpoint.open(b.address, 'raft', recorder());
    const piece = [Buffer.alloc(512 * 1024)];
    stream.send(header, piece, () => votes.send(header));
    while (stream.send(header, piece));
    await world.until(() => piecesBefore !== undefined);
    expect(piecesBefore).toBeLessThanOrEqual(5);
  });

  test('delivers no later frames once close() has dropped a frame blocked by flow control', async () => {
    const [a, b] = [await world.node(1), await world.node(2)];
    const accepted = acceptAll(b, 'metadata', { consume: false });
    const stream = a.endpoint.open(b.address, 'metadata', recorder());
    stream.send(Buffer.from('first'), fullWindow);
    stream.send(Buffer.from('second'), [Buffer.of(1)]);
    stream.send(Buffer.from('that was all'));
    stream.close();
    await world.until(() => accepted[0]?.seen.closed.length === 1);
    expect(accepted[0]?.seen.frames.map(({ header }) => header)).toEqual(['first']);
    expect(accepted[0]?.seen.closed).toEqual(['closed']);
  });

  test('closes the link without throwing when onDrain overflows the send buffer', async () => {
    const [a, b] = [await world.node(1), await world.node(2)];
    acceptAll(b, 'replication');
    const seen = recorder();
    const stream = a.endpoint.open(b.address, 'replication', {
      ...seen,
      onDrain() {
        for (let count = 0; count < 5; count++) stream.send(Buffer.of(1), fullWindow);
      },
    });
    while (stream.send(Buffer.alloc(limits.maxLinkHeaderBytes)));
    await world.until(() => seen.closed.length === 1);
    expect(seen.closed).toEqual(['local']);
  });

  test('keeps the link when streams are opened and closed faster than frames are sent', async () => {
    const [a, b] = [await world.node(1), await world.node(2)];
    const accepted = acceptAll(b, 'raft');
    acceptAll(b, 'control');
    const seen = recorder();
    const longLived = a.endpoint.open(b.address, 'raft', seen);
    for (let count = 0; count < limits.maxLinkStreams; count++)
      a.endpoint.open(b.address, 'control', recorder()).close();
    await world.settle();
    expect(seen.closed).toEqual([]);
    longLived.send(Buffer.from('vote'));
    const later = recorder();
    a.endpoint.open(b.address, 'control', later);
    await world.until(() => accepted[0]?.seen.frames.length === 1 && later.opened.length === 1);
  });
});
