import { mkdtemp, rm } from 'node:fs/promises';
import { networkInterfaces, tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { connect } from '../../../client/connect.ts';
import { startSingleNode } from '../../broker/main/single-node.ts';

const addresses = Object.values(networkInterfaces()).flatMap((entries) => entries ?? []);
const hasIpv6 = addresses.some(({ address }) => address === '::1');

describe('a client of an IPv6 node', () => {
  it.skipIf(!hasIpv6)(
    'accepts a bootstrap address with or without brackets',
    { tags: 'slow' },
    async () => {
      const data = await mkdtemp(join(tmpdir(), 'highwater-ipv6-'));
      const node = await startSingleNode(data, {}, '[::1]');
      expect(node.addresses.grpc).toMatch(/^\[::1\]:\d+$/);
      await expect.poll(() => node.broker?.readiness()).toEqual([]);
      const client = await connect({ brokers: [node.addresses.grpc] });
      await client.admin.createTopic({ name: 'orders' });
      const producer = client.producer({ deliveryTimeoutMs: 5_000 });
      expect(await producer.send({ topic: 'orders', value: 'a' })).toMatchObject({ offset: 0n });
      await client.close();
      const bare = await connect({ brokers: [node.addresses.grpc.replace('[::1]', '::1')] });
      expect(await bare.admin.describeTopic('orders')).toMatchObject({ name: 'orders' });
      await bare.close();
      await node.stop();
      await rm(data, { recursive: true });
    },
  );
});
