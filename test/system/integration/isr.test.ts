/**
 * ISR shrink and expansion, and min ISR enforcement. The broker session is much longer than
 * `replica.lag.time.max.ms`, so the leader removes a paused follower before the controller fences
 * it.
 */
import { describe, expect, test } from 'vitest';
import {
  partitionInfo,
  readReplica,
  until,
  waitForLeader,
} from '../../../tools/testing/cluster-view.ts';
import { SteadyWriter } from '../../../tools/testing/steady-writer.ts';
import { expectReplicated } from '../../support/expect-replicated.ts';
import { withCluster } from '../../support/with-cluster.ts';

const settings = { 'session-ms': '20000' };

describe('ISR', () => {
  test('removes a paused follower and adds it back once it has caught up', () =>
    withCluster(
      { settings, topic: { 'replica.lag.time.max.ms': '500' } },
      async ({ cluster, client, place }) => {
        const writer = new SteadyWriter(client, { topic: place.topic });
        await writer.waitForAcks(50);
        const leader = await waitForLeader(client, place, 3);
        const { controller } = await client.admin.describeCluster();
        const follower = cluster.nodes.find(({ id }) => id !== leader && id !== controller);
        expect(follower).toBeDefined();
        follower?.pause();
        const { isr } = await until(
          () => partitionInfo(client, place),
          (info) => info.isr.length === 2,
          'the ISR to shrink to two',
        );
        expect(isr).not.toContain(follower?.id);
        await writer.waitForAcks(100);
        follower?.resume();
        await waitForLeader(client, place, 3);
        await writer.waitForAcks(50);
        await writer.stop();
        expect(writer.failed).toBe(0);
        await expectReplicated(client, place, { history: writer.history, replicas: [1, 2, 3] });
      },
    ));

  test('rejects an acks=all write before appending it when below min ISR', () =>
    withCluster(
      { settings, topic: { 'replica.lag.time.max.ms': '300', 'min.insync.replicas': '3' } },
      async ({ cluster, client, place }) => {
        const producer = client.producer({ deliveryTimeoutMs: 1_500 });
        await producer.send({ ...place, value: 'one' });
        const leader = await waitForLeader(client, place, 3);
        const { controller } = await client.admin.describeCluster();
        const follower = cluster.nodes.find(({ id }) => id !== leader && id !== controller);
        cluster.node(leader).log.length = 0;
        follower?.pause();
        // A follower of an idle partition never lags, so write a record that it will miss.
        await producer.send({ ...place, value: 'two' }, { acks: 'leader' });
        await until(
          () => Promise.resolve(cluster.node(leader).log.join('')),
          (log) => /"isr-changed".*"isr":\[\d,\d\]/.test(log),
          'the leader to log the smaller ISR',
        );
        await expect(producer.send({ ...place, value: 'three' })).rejects.toMatchObject({
          outcome: 'not-written',
          details: { lastCode: 'NOT_ENOUGH_REPLICAS' },
        });
        follower?.resume();
        await waitForLeader(client, place, 3);
        await client.producer().send({ ...place, value: 'four' });
        for (const { id } of cluster.nodes) {
          const texts = (await readReplica(client, place, id)).map(({ value }) => value.toString());
          expect({ id, texts }).toEqual({ id, texts: ['one', 'two', 'four'] });
        }
      },
    ));
});
