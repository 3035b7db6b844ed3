/** Routine maintenance under a continuous write load must fail no send and lose no record. */
import { describe, expect, test } from 'vitest';
import { clusterRemoveCommand } from '../../../tools/cli/commands/cluster-remove.ts';
import { clusterSpreadCommand } from '../../../tools/cli/commands/cluster-spread.ts';
import { partitionInfo, until, waitForLeader } from '../../../tools/testing/cluster-view.ts';
import { SteadyWriter } from '../../../tools/testing/steady-writer.ts';
import { runJson } from '../../client/support/run-command.ts';
import { expectReplicated } from '../../support/expect-replicated.ts';
import { withCluster } from '../../support/with-cluster.ts';

describe('maintenance under load', () => {
  test('a rolling restart fails no send', () =>
    withCluster({}, async ({ cluster, client, place }) => {
      const writer = new SteadyWriter(client, { topic: place.topic });
      await writer.waitForAcks(100);
      for (const node of cluster.nodes) {
        expect(await node.kill('SIGTERM')).toBe(0);
        node.start();
        await node.ready(); // Like an orchestrator, wait only for readiness.
      }
      await writer.waitForAcks(100);
      await writer.stop();
      expect([...writer.failures]).toEqual([]);
      await expectReplicated(client, place, { history: writer.history, replicas: [1, 2, 3] });
    }));

  test('a drained broker gives up leadership and can lead again after the drain is undone', () =>
    withCluster({}, async ({ client, place }) => {
      const writer = new SteadyWriter(client, { topic: place.topic });
      await writer.waitForAcks(50);
      const leader = await waitForLeader(client, place, 3);
      await client.admin.drainBroker(leader);
      await until(
        () => partitionInfo(client, place),
        (info) => info.leader !== undefined && info.leader !== leader,
        'another leader',
      );
      await client.admin.drainBroker(leader, { undo: true });
      await client.admin.electLeader(place, { leader });
      await until(
        () => partitionInfo(client, place),
        (info) => info.leader === leader,
        'the first leader',
      );
      await writer.waitForAcks(50);
      await writer.stop();
      expect([...writer.failures]).toEqual([]);
      await expectReplicated(client, place, { history: writer.history, replicas: [1, 2, 3] });
    }));

  test('a reassignment loses no record', () =>
    withCluster({ nodes: 4 }, async ({ client, place }) => {
      const writer = new SteadyWriter(client, { topic: place.topic });
      await writer.waitForAcks(100);
      const { replicas } = await partitionInfo(client, place);
      const added = [1, 2, 3, 4].find((node) => !replicas.includes(node)) ?? 0;
      const target = [added, ...replicas.slice(1)];
      await client.admin.reassignPartition(place, target);
      await until(
        () => partitionInfo(client, place),
        (info) => [...info.replicas].join() === target.join() && info.isr.length === 3,
        'the reassignment to complete',
      );
      await writer.waitForAcks(100);
      await writer.stop();
      expect([...writer.failures]).toEqual([]);
      await expectReplicated(client, place, { history: writer.history, replicas: target });
    }));

  test('adding a partition and removing a broker loses no record', () =>
    withCluster({ nodes: 4 }, async ({ cluster, client, place }) => {
      const { topic } = place;
      const writers = [new SteadyWriter(client, { topic })];
      const write = () => Promise.all(writers.map((writer) => writer.waitForAcks(100)));
      await write();
      await client.admin.addPartitions(topic, 2);
      writers.push(new SteadyWriter(client, { topic, partition: 1 }));
      await write();
      const removed = await waitForLeader(client, place, 3);
      const { code, err } = await runJson(cluster.brokers, clusterRemoveCommand, String(removed));
      expect(code, err).toBe(0);
      await write();
      await Promise.all(writers.map((writer) => writer.stop()));
      const replicas = [1, 2, 3, 4].filter((node) => node !== removed);
      for (const [partition, { history, failures }] of writers.entries()) {
        expect([...failures]).toEqual([]);
        await expectReplicated(client, { topic, partition }, { history, replicas });
      }
    }));

  test('cluster spread gives a fourth broker its share of replicas and preferred leaders', () =>
    withCluster({ nodes: 4 }, async ({ cluster, client }) => {
      const joining = cluster.node(4);
      await joining.kill('SIGKILL');
      const topic = 'shared';
      const assignment = [
        [1, 2, 3],
        [2, 3, 1],
        [3, 1, 2],
        [1, 3, 2],
      ];
      await client.admin.createTopic({ name: topic, assignment });
      const writers = assignment.map(
        (_, partition) => new SteadyWriter(client, { topic, partition, everyMs: 5 }),
      );
      const write = () => Promise.all(writers.map((writer) => writer.waitForAcks(100)));
      await write();
      joining.start();
      await joining.ready();
      const { code, err } = await runJson(cluster.brokers, clusterSpreadCommand, '--moves', '2');
      expect(code, err).toBe(0);
      await write();
      await Promise.all(writers.map((writer) => writer.stop()));
      const { partitions } = await client.admin.describeTopic(topic);
      for (const node of [1, 2, 3, 4])
        expect(partitions.filter(({ replicas }) => replicas.includes(node))).toHaveLength(3);
      expect(new Set(partitions.map(({ replicas }) => replicas[0])).size).toBe(4);
      for (const [partition, { history, failures }] of writers.entries()) {
        expect([...failures]).toEqual([]);
        const replicas = partitions[partition]?.replicas ?? [];
        await expectReplicated(client, { topic, partition }, { history, replicas });
      }
    }));
});
