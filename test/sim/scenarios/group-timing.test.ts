import { describe, expect, it } from 'vitest';
import {
  consumerGroupHeartbeatApi,
  findCoordinatorApi,
  joinGroupApi,
} from '../../../proto/kafka/messages/groups.ts';
import { startCluster } from './setup.ts';

/** One node whose group coordinators have loaded. */
async function startNode(settings: Record<string, string>) {
  const { world, cluster, client } = await startCluster(['broker,controller'], 1_000, { settings });
  const run = <Result>(work: Promise<Result>) => world.time.complete(work, 20_000);
  const kafka = await run(cluster.connectKafka(1));
  await run(kafka.send(findCoordinatorApi, 0, { key: 'billing' }));
  await world.time.advance(1_000);
  return { clock: world.time.clock, client, kafka, run };
}

describe('the node settings that time groups', () => {
  it.each([0, 3_000])('make the first member of a classic group wait %i ms', async (delayMs) => {
    const { clock, kafka, run } = await startNode({ 'group-initial-delay-ms': String(delayMs) });
    const startMs = clock.now();
    const { errorCode } = await run(
      kafka.send(joinGroupApi, 3, {
        ...{ groupId: 'billing', protocolType: 'custom', protocols: [{ name: 'only' }] },
        ...{ sessionTimeoutMs: 10_000, rebalanceTimeoutMs: 10_000 },
      }),
    );
    expect(errorCode).toBe(0);
    expect(clock.now() - startMs).toBeGreaterThanOrEqual(delayMs);
    expect(clock.now() - startMs).toBeLessThan(delayMs + 300);
  });

  it('give KIP-848 members their heartbeat interval, unless their group has its own', async () => {
    const { client, kafka, run } = await startNode({ 'group-heartbeat-ms': '200' });
    await run(client.groups.alter('own', { 'consumer.heartbeat.interval.ms': 700 }));
    const join = {
      memberId: 'm',
      rebalanceTimeoutMs: 10_000,
      subscribedTopicNames: ['t'],
      topicPartitions: [],
    };
    const intervalOf = async (groupId: string) =>
      (await run(kafka.send(consumerGroupHeartbeatApi, 1, { ...join, groupId })))
        .heartbeatIntervalMs;
    expect([await intervalOf('billing'), await intervalOf('own')]).toEqual([200, 700]);
  });
});
