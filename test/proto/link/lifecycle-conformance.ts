/** Handshake and shutdown tests that run against every peer link transport. */
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { noCluster } from '../../../proto/link/hello.ts';
import { clusterId, incarnationId, nodeId } from '../../../proto/model/ids.ts';
import { acceptAll, type LinkWorld, recorder, testIdentity } from './link-world.ts';

const otherCluster = clusterId('c0000000-0000-4000-8000-000000000002');

export function describeLifecycle(
  name: string,
  create: () => LinkWorld | Promise<LinkWorld>,
): void {
  describe(`inter-node link lifecycle over ${name}`, () => {
    let world: LinkWorld;
    beforeEach(async () => {
      world = await create();
    });
    afterEach(async () => {
      await world.close();
    });

    test('reports each attempt as refused while nothing is listening', async () => {
      const a = await world.node(1, { timings: { minBackoffMs: 5, maxBackoffMs: 40 } });
      const reasons: string[] = [];
      const open = (): void => {
        const seen = recorder();
        const onClose = (reason: string): void => {
          reasons.push(reason);
          if (reasons.length < 5) open();
        };
        a.endpoint.open(world.unusedAddress(2), 'raft', { ...seen, onClose });
      };
      open();
      await world.until(() => reasons.length === 5);
      expect(reasons).toEqual(['refused', 'refused', 'refused', 'refused', 'refused']);
    });

    test('reports a peer as unreachable when its configured fallback address refuses the connection', async () => {
      const b = await world.node(2);
      const accepted = acceptAll(b, 'raft');
      const a = await world.node(1, { configuredPeers: [b.address] });
      const reasons: string[] = [];
      const open = (): void => {
        const onClose = (reason: string): void => {
          reasons.push(reason);
          if (reasons.length < 4) open();
        };
        a.endpoint.open(world.unusedAddress(2), 'raft', { ...recorder(), onClose });
      };
      open();
      await world.until(() => accepted.length === 1);
      const closing = b.endpoint.close();
      await world.until(() => reasons.length === 4);
      await closing;
      expect(reasons).toEqual(['refused', 'closed', 'unreachable', 'refused']);
    });

    test('rejects a stream type that has no handler without closing the connection', async () => {
      const [a, b] = [await world.node(1), await world.node(2)];
      const accepted = acceptAll(b, 'control');
      const [refused, fine] = [recorder(), recorder()];
      a.endpoint.open(b.address, 'metadata', refused);
      a.endpoint.open(b.address, 'control', fine).send(Buffer.from('x'));
      await world.until(() => refused.closed.length === 1);
      await world.until(() => accepted[0]?.seen.frames.length === 1);
      expect(refused.closed).toEqual(['refused']);
    });

    test.each([
      [
        'cluster ID mismatch',
        { clusterId: otherCluster },
        2,
        "this node's data directory belongs to",
      ],
      ['node ID mismatch', {}, 3, 'expected node 3 at that address, but found node 2'],
      [
        'no common feature level',
        { minFeatureLevel: 5, maxFeatureLevel: 9 },
        2,
        'node 2 supports 5..9, but this node',
      ],
    ])(
      'rejects the handshake on both sides: %s',
      async (mismatch, identity, expectedNode, difference) => {
        const a = await world.node(1);
        const b = await world.node(2, { identity });
        const accepted = acceptAll(b, 'control');
        const seen = recorder();
        const address = { ...b.address, nodeId: nodeId(expectedNode) };
        a.endpoint.open(address, 'control', seen).send(Buffer.from('secret'));
        await world.until(() => seen.closed.length === 1);
        await world.until(() => b.lines.some((line) => line.event === 'link-rejected'));
        expect(seen.closed).toEqual(['mismatch']);
        expect(accepted).toEqual([]);
        const failed = a.lines.find((line) => line.event === 'link-failed');
        expect(failed?.fields['detail']).toContain(mismatch);
        expect(failed?.fields['detail']).toContain(difference);
      },
    );

    test('allows only control streams from a node that has not joined a cluster', async () => {
      const a = await world.node(1, { identity: { clusterId: noCluster } });
      const b = await world.node(2);
      const control = acceptAll(b, 'control');
      const replication = acceptAll(b, 'replication');
      const refused = recorder();
      a.endpoint.open(b.address, 'control', recorder()).send(Buffer.from('may I join'));
      a.endpoint.open(b.address, 'replication', refused);
      await world.until(() => control[0]?.seen.frames.length === 1 && refused.closed.length === 1);
      expect(refused.closed).toEqual(['mismatch']);
      expect(replication).toEqual([]);
    });

    test('disconnects all peers and refuses new ones after a node closes its endpoint', async () => {
      const [a, b] = [await world.node(1), await world.node(2)];
      const accepted = acceptAll(b, 'raft');
      const downs: string[] = [];
      a.endpoint.watch({ onUp() {}, onDown: (_, reason) => downs.push(reason) });
      const [seen, again] = [recorder(), recorder()];
      a.endpoint.open(b.address, 'raft', seen);
      await world.until(() => accepted.length === 1);
      const closing = b.endpoint.close();
      await world.until(() => seen.closed.length === 1 && accepted[0]?.seen.closed.length === 1);
      await world.until(() => downs.length === 1);
      await closing;
      expect([seen.closed, accepted[0]?.seen.closed, downs]).toEqual([
        ['closed'],
        ['local'],
        ['closed'],
      ]);
      a.endpoint.open(b.address, 'raft', again);
      await world.until(() => again.closed.length === 1);
      expect(again.closed).toEqual(['refused']);
    });

    test('reports a restarted peer as a new incarnation', async () => {
      const [a, b] = [await world.node(1), await world.node(2)];
      const events: string[] = [];
      a.endpoint.watch({
        onUp: (peer) => events.push(`up ${peer.incarnationId.slice(0, 4)}`),
        onDown: (peer, reason) => events.push(`down ${peer.incarnationId.slice(0, 4)} ${reason}`),
      });
      const first = recorder();
      acceptAll(b, 'raft');
      a.endpoint.open(b.address, 'raft', first);
      await world.until(() => events.length === 1);
      const closing = b.endpoint.close();
      await world.until(() => events.length === 2);
      await closing;
      const later = testIdentity(2, {
        incarnationId: incarnationId('20000000-0000-4000-8000-000000000002'),
      });
      const again = await world.node(2, { identity: later });
      acceptAll(again, 'raft');
      a.endpoint.open(again.address, 'raft', recorder());
      await world.until(() => events.length === 3);
      expect(events).toEqual(['up 1000', 'down 1000 closed', 'up 2000']);
    });
  });
}
