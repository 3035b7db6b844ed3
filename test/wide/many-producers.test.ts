/** Each producer keeps a stream open to each leader, and a connection of HTTP/2 takes only so many: 100 at some proxies. */
import { expect, it } from 'vitest';
import { connect } from '../../client/index.ts';
import { limits } from '../../proto/model/limits.ts';
import { proxiedNode } from './proxied-node.ts';

it('a client has more producers than a connection takes streams, and none loses its connection', async () => {
  const { address, proxy } = await proxiedNode();
  proxy.updateSettings({ maxConcurrentStreams: 100 });
  await using hw = await connect({ brokers: [address] });
  await hw.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
  const codes = new Set<string>();
  const producers = Array.from({ length: limits.maxRpcStreamsPerConnection + 50 }, () =>
    // A slow machine is no reason to give a connection up here.
    hw.producer({ silenceMs: 60_000, onRetry: ({ error }) => void codes.add(error.code) }),
  );
  const receipts = await Promise.all(producers.map((one) => one.send({ topic: 'orders' })));
  expect(new Set(receipts.map(({ offset }) => offset)).size).toBe(producers.length);
  expect(codes).not.toContain('CONNECTION_LOST');
});
