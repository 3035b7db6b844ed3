/**
 * Proxies reset individual HTTP/2 streams on timeouts and reloads. This test resets the first call
 * of each method, and later ones periodically. Clients must recover without losing records.
 */
import { constants, type ServerHttp2Stream } from 'node:http2';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../client/index.ts';
import { proxiedNode } from './proxied-node.ts';

const records = 200;

it.each(['CANCEL', 'INTERNAL_ERROR', 'PROTOCOL_ERROR', 'NO_ERROR'] as const)(
  'every record is written once and consumed when a proxy resets streams with %s',
  async (name) => {
    const { address, proxy } = await proxiedNode();
    const called = new Set<string | undefined>();
    let chunks = 0;
    let resets = 0;
    proxy.on('stream', (stream: ServerHttp2Stream, { ':path': path }) => {
      const isFirst = !called.has(path);
      called.add(path);
      stream.on('data', () => {
        if (!isFirst && ++chunks % 11 !== 0) return;
        resets++;
        stream.close(constants[`NGHTTP2_${name}`]);
      });
    });

    const client = await connect({ brokers: [address] });
    onTestFinished(() => client.close());
    await client.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
    const producer = client.producer();
    for (let n = 0; n < records; n++) {
      const { offset } = await producer.send({ topic: 'orders', value: `${n}` });
      expect(Number(offset)).toBe(n);
    }
    await producer.close();

    const consumer = client.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const handled = new Set<string>();
    for await (const record of consumer) {
      await consumer.commit(record);
      if (handled.add(String(record.value)).size === records) break;
    }
    await consumer.close();
    expect(resets).toBeGreaterThan(20);
  },
  60_000,
);
