import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { SteadyWriter } from '../../../tools/testing/steady-writer.ts';
import { FakeCluster } from '../../client/support/fake-cluster.ts';

describe('SteadyWriter', () => {
  it('does not delay closing its client while sends are pending', async () => {
    const cluster = new FakeCluster();
    cluster.elect(cluster.createTopic('orders'), 0, undefined);
    const client = await cluster.connect();
    vi.useFakeTimers({ toFake: ['setTimeout', 'performance'] });
    onTestFinished(() => void vi.useRealTimers());
    const writer = new SteadyWriter(client, { topic: 'orders' });
    await vi.advanceTimersToNextTimerAsync();
    const beganMs = cluster.clientClock.now();
    await cluster.run(client.close());
    expect(cluster.clientClock.now() - beganMs).toBeLessThan(1_000);
    await writer.stop();
    expect(writer.failed).toBe(1);
    await cluster.close();
  });
});
