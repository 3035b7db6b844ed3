/**
 * Kills all nodes at once under load and restarts them in every order. On the lossy disk, each node
 * also loses its unflushed data.
 */
import { describe, expect, test } from 'vitest';
import type { Acks } from '../../../client/index.ts';
import { waitForLeader } from '../../../tools/testing/cluster-view.ts';
import { SteadyWriter } from '../../../tools/testing/steady-writer.ts';
import { expectReplicated } from '../../support/expect-replicated.ts';
import { withCluster } from '../../support/with-cluster.ts';

const startOrders = [
  [1, 2, 3],
  [1, 3, 2],
  [2, 1, 3],
  [2, 3, 1],
  [3, 1, 2],
  [3, 2, 1],
];

function killAllAndRestart(options: Parameters<typeof withCluster>[0], acks: Acks): Promise<void> {
  return withCluster(options, async ({ cluster, client, place }) => {
    const writer = new SteadyWriter(client, { topic: place.topic, acks });
    for (const order of startOrders) {
      await writer.waitForAcks(300);
      await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
      for (const id of order) {
        const node = cluster.node(id);
        const lastLine = node.log.at(-1);
        node.start();
        // Wait for log output, to enforce the start order.
        await expect.poll(() => node.log.at(-1), { timeout: 30_000 }).not.toBe(lastLine);
      }
      await Promise.all(cluster.nodes.map((node) => node.ready()));
      await waitForLeader(client, place, 3);
    }
    await writer.waitForAcks(100);
    await writer.stop();
    await expectReplicated(client, place, { history: writer.history, replicas: [1, 2, 3] });
  });
}

describe('SIGKILL of every node', () => {
  test('acks=all records survive', () => killAllAndRestart({}, 'all'));

  test('acks=all records survive in the page cache with flush=os', () =>
    killAllAndRestart({ topic: { flush: 'os' } }, 'all'));

  test('acks=all records survive the loss of unflushed data', () =>
    killAllAndRestart({ disk: 'lossy' }, 'all'));

  test('acks=semi-sync records survive the loss of unflushed data', () =>
    killAllAndRestart({ disk: 'lossy' }, 'semi-sync'));
});
