/** Each producer keeps a stream open per leader, and some proxies allow only 100 per connection. */
import { expect, it } from 'vitest';
import { connect } from '../../../client/index.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { proxiedNode } from './proxied-node.ts';

it('a client runs more producers than the HTTP/2 stream limit without losing a connection', async () => {
  const { address, proxy } = await proxiedNode();
  proxy.updateSettings({ maxConcurrentStreams: 100 });
  await using hw = await connect({ brokers: [address] });
  await hw.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
  const codes = new Set<string>();
  const producers = Array.from({ length: limits.maxRpcStreamsPerConnection + 50 }, () =>
    // A long silence timeout keeps a slow machine from causing a reconnect.
    hw.producer({ probeAfterMs: 60_000, onRetry: ({ error }) => void codes.add(error.code) }),
  );
  const receipts = await Promise.all(
    producers.map((producer) => producer.send({ topic: 'orders' })),
  );
  expect(new Set(receipts.map(({ offset }) => offset)).size).toBe(producers.length);
  expect(codes).not.toContain('CONNECTION_LOST');
});
