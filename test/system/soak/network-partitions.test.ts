/**
 * Network partitions between real nodes, injected by proxies. Clients can still reach every node.
 */
import { describe, expect, test } from 'vitest';
import { connect } from '../../../client/index.ts';
import { until, waitForLeader } from '../../../tools/testing/cluster-view.ts';
import { SteadyWriter } from '../../../tools/testing/steady-writer.ts';
import { expectReplicated } from '../../support/expect-replicated.ts';
import { type ClusterFixture, withCluster } from '../../support/with-cluster.ts';

function othersThan(id: number): number[] {
  return [1, 2, 3].filter((other) => other !== id);
}

/** The names of the events that a node logged for `topic`, in order. */
function loggedEvents(log: readonly string[], topic: string): string[] {
  const lines = log
    .join('')
    .split('\n')
    .filter((line) => line.includes(`"topic":"${topic}"`));
  return lines.map((line) => /"event":"([^"]+)"/.exec(line)?.[1] ?? '');
}

async function steadyLeader(
  { client, place }: ClusterFixture,
  writer: SteadyWriter,
): Promise<number> {
  await writer.waitForAcks(100);
  return waitForLeader(client, place, 3);
}

describe('network partitions', () => {
  test('an isolated leader is replaced and truncates its log after healing', () =>
    withCluster({ network: 'local' }, async (fixture) => {
      const { cluster, client, place } = fixture;
      const writer = new SteadyWriter(client, { topic: place.topic });
      const leader = await steadyLeader(fixture, writer);
      // This client knows only the old leader and keeps writing to it.
      const staleClient = await connect({ brokers: [cluster.node(leader).grpc] });
      const staleProducer = staleClient.producer({
        deliveryTimeoutMs: 1_000,
        acks: 'all',
        idempotent: false,
      });
      cluster.network.cutBoth(leader, othersThan(leader));
      const alone = staleProducer.send({ ...place, value: 'alone' }).then(
        () => 'acknowledged',
        () => 'failed',
      );
      await until(
        () => waitForLeader(client, place, 2),
        (next) => next !== leader,
        'another leader',
      );
      await writer.waitForAcks(100);
      expect(await alone).toBe('failed');
      cluster.network.healAll();
      await waitForLeader(client, place, 3);
      await writer.waitForAcks(100);
      await writer.stop();
      await staleClient.close();
      // The sequence must be visible at `info` level, tagged with the topic name.
      const events = loggedEvents(cluster.node(leader).log, place.topic).join(' ');
      expect(events).toMatch(/became-leader .*stepped-down .*following .*truncated/);
      await expectReplicated(client, place, { history: writer.history, replicas: [1, 2, 3] });
    }));

  test('a leader cut off from only its followers yields leadership without failing a send', () =>
    withCluster({ network: 'local', controllers: 1 }, async (fixture) => {
      const { cluster, client, place } = fixture;
      const writer = new SteadyWriter(client, { topic: place.topic });
      const leader = await steadyLeader(fixture, writer);
      cluster.network.cutBoth(leader, othersThan(leader));
      await until(
        () => waitForLeader(client, place, 2),
        (next) => next !== leader,
        'another leader',
      );
      await writer.waitForAcks(100);
      cluster.network.healAll();
      await waitForLeader(client, place, 3);
      await writer.stop();
      expect(writer.failed).toBe(0);
      await expectReplicated(client, place, { history: writer.history, replicas: [1, 2, 3] });
    }));

  test('a controller cut off from all brokers yields to a standby without failing a send', () =>
    withCluster({ network: 'local', controllers: 3 }, async (fixture) => {
      const { cluster, client, place } = fixture;
      const writer = new SteadyWriter(client, { topic: place.topic });
      await steadyLeader(fixture, writer);
      const { controller: former = 0 } = await client.admin.describeCluster();
      cluster.network.cutBoth(former, [1, 2, 3]);
      await until(
        () => client.admin.describeCluster({ timeoutMs: 1_000 }),
        ({ controller = former }) => controller !== former,
        'another controller',
      );
      await steadyLeader(fixture, writer);
      await writer.stop();
      expect(writer.failed).toBe(0);
      await expectReplicated(client, place, { history: writer.history, replicas: [1, 2, 3] });
    }));

  test.each(['to', 'from'] as const)(
    'no acknowledged record is lost when only traffic %s the leader is blocked',
    (direction) =>
      withCluster({ network: 'local' }, async (fixture) => {
        const { cluster, client, place } = fixture;
        const writer = new SteadyWriter(client, { topic: place.topic });
        const leader = await steadyLeader(fixture, writer);
        for (const other of othersThan(leader)) {
          if (direction === 'to') cluster.network.cut(other, leader);
          else cluster.network.cut(leader, other);
        }
        await writer.waitForAcks(100);
        cluster.network.healAll();
        await waitForLeader(client, place, 3);
        await writer.stop();
        await expectReplicated(client, place, { history: writer.history, replicas: [1, 2, 3] });
      }),
  );

  test('an isolated follower catches up after healing', () =>
    withCluster({ network: 'local' }, async (fixture) => {
      const { cluster, client, place } = fixture;
      const writer = new SteadyWriter(client, { topic: place.topic });
      const leader = await steadyLeader(fixture, writer);
      const [follower = 0] = othersThan(leader);
      cluster.network.cutBoth(follower, othersThan(follower));
      await waitForLeader(client, place, 2);
      await writer.waitForAcks(100);
      cluster.network.healAll();
      await waitForLeader(client, place, 3);
      await writer.stop();
      expect(writer.failed).toBe(0);
      await expectReplicated(client, place, { history: writer.history, replicas: [1, 2, 3] });
    }));
});
