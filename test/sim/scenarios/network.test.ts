/** The simulator's peer and client connections follow the description of a network. */
import { describe, expect, it } from 'vitest';
import type { Acks } from '../../../proto/model/acks.ts';
import type { NetworkDescription } from '../../../tools/testing/network.ts';
import { startCluster } from './setup.ts';

const combined = 'broker,controller';

/** Node 1 leads the topic. */
async function start(network: NetworkDescription) {
  const { world, cluster, client } = await startCluster([combined, combined, combined], 2_000, {
    network,
    latencyMs: 0.01,
  });
  const { time } = world;
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[1, 2, 3]] }), 10_000);
  const producer = client.producer();
  const send = (acks: Acks, bytes = 1) =>
    producer.send({ topic: 't', value: Buffer.alloc(bytes) }, { acks });
  const measureMs = async (acks: Acks, bytes?: number): Promise<number> => {
    const startMs = time.now();
    const acknowledged = send(acks, bytes).then(() => time.now() - startMs);
    // Flushes take a few milliseconds.
    return 10 * Math.floor((await time.complete(acknowledged, 10_000)) / 10);
  };
  await measureMs('all');
  return { time, network: cluster.network, send, measureMs };
}

describe('a simulated cluster on a network', () => {
  it('delays each acks level by the round trip to the replicas that it waits for', async () => {
    const { network, measureMs } = await start('regions');
    expect(await measureMs('leader')).toBe(0);
    expect(await measureMs('semi-sync')).toBe(30);
    expect(await measureMs('all')).toBe(60);
    network.set({ from: 3, to: 1, delay: '100ms' });
    expect(await measureMs('all')).toBe(130);
    network.set({ between: ['client', 1], roundTrip: 80 });
    expect(await measureMs('leader')).toBe(80);
  });

  it('limits the bandwidth of peers and of clients', async () => {
    const { network, measureMs } = await start('local');
    network.slow(1, 3, '1MB/s');
    expect(await measureMs('all', 100_000)).toBe(100);
    network.slow('client', 1, '500KB/s');
    expect(await measureMs('all', 100_000)).toBe(300);
  });

  it.each([3, 'client'] as const)('holds the bytes to %s until a cut is healed', async (end) => {
    const { time, network, send } = await start('zones');
    let isAcknowledged = false;
    network.cut(1, end);
    void send('all').then(() => (isAcknowledged = true));
    await time.advance(150);
    expect(isAcknowledged).toBe(false);
    network.healAll();
    await time.advance(10);
    expect(isAcknowledged).toBe(true);
  });

  it('drops held bytes in a reset, so that the producer has to retry', async () => {
    const { time, network, send } = await start('zones');
    network.cut(1, 'client');
    const sending = send('all');
    await time.advance(50);
    network.reset(1, 'client');
    network.healAll();
    expect(await time.complete(sending, 5_000)).toMatchObject({ isDuplicate: true });
  });
});
