import { beforeAll, describe, expect, it } from 'vitest';
import { PrincipalUsage } from '../../../broker/api/principal-usage.ts';
import { metadataApi } from '../../../proto/kafka/messages/records.ts';
import { alterClientQuotasApi } from '../../../proto/kafka/messages/security.ts';
import {
  isServed,
  type LoginNode,
  password,
  signInPlain,
  startLoginNode,
} from '../security/login/login-node.ts';

describe('PrincipalUsage', () => {
  it('reports recent and total time, and forgets idle principals', () => {
    const usage = new PrincipalUsage();
    for (let nowMs = 0; nowMs < 22_000; nowMs += 100) usage.charge('shop', 25, nowMs);
    expect(usage.busiest(9, 22_000)).toMatchObject([{ requestPercentage: 25, requestMs: 5_500 }]);
    expect(usage.busiest(9, 32_000)).toMatchObject([{ requestPercentage: 0, requestMs: 5_500 }]);
    usage.charge('hr', 1, 700_000);
    expect(usage.busiest(9, 700_000)).toMatchObject([{ principal: 'User:hr' }]);
  });
});

describe('a request-time quota', { tags: 'slow' }, () => {
  let node: LoginNode;

  beforeAll(async () => {
    node = await startLoginNode();
    for (const user of ['shop', 'hr']) await node.root.admin.users.set(user, { password });
    return () => node.stop();
  });

  async function kafkaAs(user: string) {
    const kafka = await node.connectKafka();
    await signInPlain(kafka, user);
    return kafka;
  }

  it('holds back only its principal, on both protocols, until it is removed', async () => {
    const { quotas } = node.root.admin;
    using shop = await kafkaAs('shop');
    using hr = await kafkaAs('hr');
    using root = await kafkaAs('root');
    const entity = [{ entityType: 'user', entityName: null }];
    await root.send(alterClientQuotasApi, 1, {
      entries: [{ entity, ops: [{ key: 'request_percentage', value: 0.001 }] }],
    });
    await quotas.set('User:hr', { requestPercentage: 200 });
    // Each millisecond of this request takes 100 s to repay.
    const topics = Array.from({ length: 2_000 }, (_, index) => ({ name: `t${index}` }));
    const response = await shop.send(metadataApi, 12, { topics, allowAutoTopicCreation: false });
    expect(response.throttleTimeMs).toBe(1_000);

    // It connects only now, or its metadata updates would have used up the quota before that request.
    const callGrpc = async (): Promise<void> => {
      await using grpc = await node.connect({ user: 'shop', password });
      await grpc.admin.describeCluster();
    };
    let served = 0;
    const held = [isServed(shop), callGrpc()].map((call) => call.then(() => served++));
    await expect
      .poll(() => node.running.broker?.traffic.quotas.delayedMs.request)
      .toBeGreaterThan(1_000);
    expect([await isServed(hr), await isServed(root), served]).toEqual([true, true, 0]);
    await quotas.delete('User:*');
    await Promise.all(held);

    expect((await quotas.usage(1)).requests).toContainEqual(
      expect.objectContaining({ principal: 'User:hr', connections: 1 }),
    );
    const metrics = await node.fetch(
      '/metrics',
      `Basic ${Buffer.from(`root:${password}`).toString('base64')}`,
    );
    expect(await metrics.text()).toMatch(
      /principal_request_seconds_total\{principal="User:shop"\} [\d.]*[1-9]/,
    );
  });

  it('names its minimum', async () => {
    await expect(
      node.root.admin.quotas.set('User:hr', { requestPercentage: 1e-9 }),
    ).rejects.toThrow('from 0.001');
  });
});
