/** The durability guarantee of each acknowledgement level when the leader fails. */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import type { Acks } from '../../../client/index.ts';
import { readReplica, until, waitForLeader } from '../../../tools/testing/cluster-view.ts';
import { SteadyWriter } from '../../../tools/testing/steady-writer.ts';
import { expectReplicated } from '../../support/expect-replicated.ts';
import { type ClusterFixture, withCluster } from '../../support/with-cluster.ts';

/** Sends a record to an isolated leader, kills the leader and returns the send's outcome. */
async function sendToIsolatedLeader(
  { cluster, client, place }: ClusterFixture,
  acks: Acks,
): Promise<'acknowledged' | 'unanswered'> {
  const producer = client.producer({ acks, idempotent: false });
  await producer.send({ ...place, value: 'before' }, { acks: 'all' });
  const leader = await waitForLeader(client, place, 3);
  const followers = [1, 2, 3].filter((id) => id !== leader);
  cluster.network.cutBoth(leader, followers);
  await cluster.network.sync();
  const sent = producer.send({ ...place, value: 'alone' });
  // An acknowledgement is expected here, so wait for it however slow the disk is.
  if (acks === 'leader') await sent;
  const outcome = await Promise.race([
    sent.then(() => 'acknowledged' as const),
    new Promise<'unanswered'>((resolve) => setTimeout(() => resolve('unanswered'), 800)),
  ]);
  await cluster.node(leader).kill('SIGKILL');
  cluster.network.reset(leader, 'nodes');
  cluster.network.healAll();
  await waitForLeader(client, place, 2);
  cluster.node(leader).start();
  await waitForLeader(client, place, 3);
  await producer.close({ timeoutMs: 100 });
  return outcome;
}

/** Total size of a node's segment files. */
async function logBytesIn(data: string): Promise<number> {
  const names = await readdir(join(data, 'logs'), { recursive: true });
  const segments = names.filter((name) => name.endsWith('.log'));
  const found = await Promise.all(segments.map((name) => stat(join(data, 'logs', name))));
  return found.reduce((sum, { size }) => sum + size, 0);
}

describe('leader failure', () => {
  test('acks=leader can lose an acknowledged record when the leader dies', () =>
    withCluster({ network: 'local' }, async (fixture) => {
      expect(await sendToIsolatedLeader(fixture, 'leader')).toBe('acknowledged');
      const { cluster, client, place } = fixture;
      for (const { id } of cluster.nodes) {
        const texts = (await readReplica(client, place, id)).map(({ value }) => value.toString());
        expect({ id, texts }).toEqual({ id, texts: ['before'] });
      }
    }));

  test.each(['semi-sync', 'all'] as const)(
    'acks=%s never acknowledges a record that only the leader has',
    (acks) =>
      withCluster({ network: 'local' }, async (fixture) => {
        expect(await sendToIsolatedLeader(fixture, acks)).toBe('unanswered');
      }),
  );

  test.each(['semi-sync', 'all'] as const)(
    'acks=%s loses no acknowledged record across repeated leader kills',
    (acks) =>
      withCluster({}, async ({ cluster, client, place }) => {
        const writer = new SteadyWriter(client, { topic: place.topic, acks });
        for (let round = 0; round < 4; round++) {
          await writer.waitForAcks(100);
          const leader = cluster.node(await waitForLeader(client, place, 3));
          await leader.kill('SIGKILL');
          await writer.waitForAcks(100);
          leader.start();
          await leader.ready();
        }
        await waitForLeader(client, place, 3);
        await writer.stop();
        expect([...writer.failures]).toEqual([]);
        await expectReplicated(client, place, { history: writer.history, replicas: [1, 2, 3] });
      }),
  );

  test('the new leader deduplicates the retry of a replicated but unacknowledged record', () =>
    withCluster({ network: 'local' }, async (fixture) => {
      const { cluster, client, place } = fixture;
      const producer = client.producer({ acks: 'all' });
      await producer.send({ ...place, value: 'before' });
      const leader = await waitForLeader(client, place, 3);
      const followers = cluster.nodes.filter(({ id }) => id !== leader);
      const bytesAt = () => Promise.all(followers.map(({ data }) => logBytesIn(data)));
      const [before = 0] = await bytesAt();
      // The followers receive the record, but their acknowledgements are blocked.
      for (const { id } of followers) cluster.network.cut(id, leader);
      await cluster.network.sync();
      const sending = producer.send({ ...place, value: 'once' });
      await until(
        bytesAt,
        (all) => all.every((bytes) => bytes > before),
        'the followers to store the record',
      );
      await cluster.node(leader).kill('SIGKILL');
      cluster.network.reset(leader, 'nodes');
      cluster.network.healAll();
      expect(await sending).toMatchObject({ offset: 1n, isDuplicate: true });
      for (const { id } of followers) {
        const texts = async () =>
          (await readReplica(client, place, id)).map(({ value }) => value.toString());
        await expect.poll(texts).toEqual(['before', 'once']);
      }
    }));

  test('a hung leader is replaced, then steps down and rejoins without losing records', () =>
    withCluster({}, async ({ cluster, client, place }) => {
      const writer = new SteadyWriter(client, { topic: place.topic });
      await writer.waitForAcks(100);
      const leader = cluster.node(await waitForLeader(client, place, 3));
      leader.pause();
      await waitForLeader(client, place, 2);
      await writer.waitForAcks(100);
      leader.resume();
      await waitForLeader(client, place, 3);
      await until(
        () => Promise.resolve(leader.log.join('')),
        (log) => log.includes('stepped-down'),
        'the old leader to step down',
      );
      await writer.stop();
      expect([...writer.failures]).toEqual([]);
      await expectReplicated(client, place, { history: writer.history, replicas: [1, 2, 3] });
    }));
});
