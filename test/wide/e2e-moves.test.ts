/**
 * Goal: what operators do to a healthy cluster costs no send and no record.
 * Method: a producer writes all the time while nodes restart, drain, and replicas move.
 */
import { expect, test } from 'vitest';
import { clusterRemoveCommand } from '../../client/cli/commands/cluster-remove.ts';
import { clusterSpreadCommand } from '../../client/cli/commands/cluster-spread.ts';
import { runJson } from '../client/support/run-command.ts';
import { leaderWithIsr, partitionInfo, until } from '../support/cluster-view.ts';
import { expectKept } from '../support/expect-kept.ts';
import { SteadyWriter } from '../support/steady-writer.ts';
import { withCluster } from '../support/with-cluster.ts';

test('all nodes restart one after the other without a failed send', () =>
  withCluster({}, async ({ cluster, client, place }) => {
    const writer = new SteadyWriter(client, { topic: place.topic });
    await writer.waitForAcks(100);
    for (const node of cluster.nodes) {
      expect(await node.kill('SIGTERM')).toBe(0);
      node.start();
      await node.ready(); // As an orchestrator does: that alone has to be enough.
    }
    await writer.waitForAcks(100);
    await writer.stop();
    expect([...writer.failures]).toEqual([]);
    await expectKept(client, place, { history: writer.history, replicas: [1, 2, 3] });
  }));

test('a drained broker leads nothing, and leads again when the drain is undone', () =>
  withCluster({}, async ({ client, place }) => {
    const writer = new SteadyWriter(client, { topic: place.topic });
    await writer.waitForAcks(50);
    const leader = await leaderWithIsr(client, place, 3);
    await client.admin.drain(leader);
    await until(
      () => partitionInfo(client, place),
      (info) => info.leader !== undefined && info.leader !== leader,
      'another leader',
    );
    await client.admin.drain(leader, { undo: true });
    await client.admin.elect(place, { leader });
    await until(
      () => partitionInfo(client, place),
      (info) => info.leader === leader,
      'the first leader',
    );
    await writer.waitForAcks(50);
    await writer.stop();
    expect([...writer.failures]).toEqual([]);
    await expectKept(client, place, { history: writer.history, replicas: [1, 2, 3] });
  }));

test('replicas move to another broker while records are written', () =>
  withCluster({ nodes: 4 }, async ({ client, place }) => {
    const writer = new SteadyWriter(client, { topic: place.topic });
    await writer.waitForAcks(100);
    const { replicas } = await partitionInfo(client, place);
    const added = [1, 2, 3, 4].find((node) => !replicas.includes(node)) ?? 0;
    const target = [added, ...replicas.slice(1)];
    await client.admin.reassign(place, target);
    await until(
      () => partitionInfo(client, place),
      (info) => [...info.replicas].join() === target.join() && info.isr.length === 3,
      'the replicas are where they were asked for',
    );
    await writer.waitForAcks(100);
    await writer.stop();
    expect([...writer.failures]).toEqual([]);
    await expectKept(client, place, { history: writer.history, replicas: target });
  }));

test('a topic gets partitions and a broker is removed while records are written', () =>
  withCluster({ nodes: 4 }, async ({ cluster, client, place }) => {
    const { topic } = place;
    const writers = [new SteadyWriter(client, { topic })];
    const write = () => Promise.all(writers.map((writer) => writer.waitForAcks(100)));
    await write();
    await client.admin.addPartitions(topic, 2);
    writers.push(new SteadyWriter(client, { topic, partition: 1 }));
    await write();
    const removed = await leaderWithIsr(client, place, 3);
    const { code, err } = await runJson(cluster.brokers, clusterRemoveCommand, String(removed));
    expect(code, err).toBe(0);
    await write();
    await Promise.all(writers.map((writer) => writer.stop()));
    const replicas = [1, 2, 3, 4].filter((node) => node !== removed);
    for (const [partition, { history, failures }] of writers.entries()) {
      expect([...failures]).toEqual([]);
      await expectKept(client, { topic, partition }, { history, replicas });
    }
  }));

test('a fourth broker takes its share of everything while records are written to each partition', () =>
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
      await expectKept(client, { topic, partition }, { history, replicas });
    }
  }));
