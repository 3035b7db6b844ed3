import { describe, expect, it } from 'vitest';
import { encodeMessage } from '../../../controller/raft/codec.ts';
import type { Envelope } from '../../../controller/raft/core/messages.ts';
import { createLinkTransport } from '../../../controller/raft/transport.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { logIndex, term } from '../../../proto/model/offset.ts';
import { acceptAll, recorder } from '../../proto/link/link-world.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { voterAt } from './linked-member.ts';

describe('Raft transport', () => {
  it('waits before reopening a stream that the peer keeps closing', async () => {
    const world = createMemoryWorld();
    const [node, brokerAlone] = [await world.node(1), await world.node(2)];
    let streams = 0;
    brokerAlone.endpoint.accept('raft', (stream) => {
      streams++;
      stream.close();
      return { onFrame() {}, onClose() {} };
    });
    const transport = createLinkTransport({
      endpoint: node.endpoint,
      clock: world.time.clock,
      self: voterAt(node).id,
    });
    transport.start({ onMessage() {}, onPeerLost() {}, onPeerGone() {} });
    transport.setPeers([voterAt(brokerAlone)]);
    await world.time.advance(10_000);
    expect(streams).toBeGreaterThan(50);
    expect(streams).toBeLessThanOrEqual(100);
    transport.close();
    await world.close();
  });

  it('reports messages dropped by flow control once the peer can receive again', async () => {
    const world = createMemoryWorld();
    const [node, slow] = [await world.node(1), await world.node(2)];
    const accepted = acceptAll(slow, 'raft', { consume: false });
    const [from, to] = [voterAt(node).id, voterAt(slow).id];
    const lost: string[] = [];
    const transport = createLinkTransport({
      endpoint: node.endpoint,
      clock: world.time.clock,
      self: from,
    });
    transport.start({ onMessage() {}, onPeerLost: (peer) => lost.push(peer), onPeerGone() {} });
    transport.setPeers([voterAt(slow)]);
    await world.settle();
    const data = Buffer.alloc(limits.linkStreamCreditBytes / 4);
    const head = { index: logIndex(1), term: term(1), voters: [], bytes: data.length, checksum: 0 };
    const body = { kind: 'snapshot-chunk', head, offset: 0, data, round: 1 } as const;
    const chunk: Envelope = { from, to, term: term(1), body };

    for (let count = 0; count < 30; count++) transport.send(chunk);
    await world.settle();
    expect([accepted[0]?.seen.frames.length, lost]).toEqual([4, []]);

    accepted[0]?.stream.consumed(accepted[0].seen.payloadBytes);
    await world.settle();
    expect([accepted[0]?.seen.frames.length, lost]).toEqual([4, [to]]);
    transport.send(chunk);
    await world.until(() => accepted[0]?.seen.frames.length === 5);
    transport.close();
    await world.close();
  });

  it('responds on the incoming stream in use after a stale stream opens and closes', async () => {
    const world = createMemoryWorld();
    const [node, leader] = [await world.node(1), await world.node(2)];
    const [from, to] = [voterAt(leader).id, voterAt(node).id];
    const transport = createLinkTransport({
      endpoint: node.endpoint,
      clock: world.time.clock,
      self: to,
    });
    transport.start({
      onMessage: ({ term, body }) => transport.send({ from: to, to: from, term, body }),
      onPeerLost() {},
      onPeerGone() {},
    });
    const seen = recorder();
    const present = leader.endpoint.open(node.address, 'raft', seen);
    await world.settle();
    leader.endpoint.open(node.address, 'raft', recorder()).close();
    await world.settle();

    const { header } = encodeMessage({ from, to, term: term(1), body: { kind: 'timeout-now' } });
    present.send(header);
    await world.settle();
    expect(seen.frames).toHaveLength(1);
    transport.close();
    await world.close();
  });
});
