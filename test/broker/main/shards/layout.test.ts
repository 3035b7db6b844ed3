import { hostname } from 'node:os';
import { describe, expect, it } from 'vitest';
import { planShards } from '../../../../broker/main/shards/layout.ts';

const plan = (settings: Record<string, string>) =>
  planShards(new Map(Object.entries({ shards: '2', ...settings })));

describe('planShards', () => {
  it('keeps the node as shard 0, and adds brokers on the same machine', () => {
    const plans = plan({
      'node-id': '3',
      data: '/data',
      'advertised-listen': '[::1]:80',
      'peer-listen': '127.0.0.1:0',
    });
    expect(plans.map(({ settings }) => Object.fromEntries(settings))).toMatchObject([
      {
        'node-id': '3',
        data: '/data',
        machine: hostname(),
        listen: '127.0.0.1:9092',
        'http-listen': '127.0.0.1:9104',
      },
      {
        'node-id': '3001',
        data: '/data/shards/1',
        machine: hostname(),
        roles: 'broker',
        listen: '127.0.0.1:9102',
        'advertised-listen': '[::1]:90',
        'peer-listen': '127.0.0.1:0',
      },
    ]);
  });

  it('points the default quorum at the peer address of shard 0', () => {
    const [, second] = plan({ 'peer-listen': '127.0.0.1:7003' });
    expect(second?.config.quorum).toEqual([{ nodeId: 1, host: '127.0.0.1', port: 7003 }]);
  });

  it('divides the memory and multiplies the disk reserve', () => {
    const [first] = plan({ 'memory-bytes': '1000000000', 'disk-reserve-bytes': '100' });
    expect(first?.config).toMatchObject({ memoryBytes: 500_000_000, diskReserveBytes: 200 });
  });

  it.each([
    [{ roles: 'controller' }, 'requires the broker role'],
    [{ shards: '65' }, 'shards'],
    [{ 'memory-bytes': '100000000' }, 'memory-bytes'],
    [{ 'node-id': '3000000' }, 'node-id'],
    [{ listen: '127.0.0.1:65530' }, '65540'],
    [{ listen: '127.0.0.1:9083' }, 'listen of shard 1 and peer-listen of shard 0'],
  ])('rejects %o', (settings, message) => {
    expect(() => plan(settings)).toThrow(message);
  });
});
