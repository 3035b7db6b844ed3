/**
 * Goal: what was acknowledged at `all` or `semi-sync` survives the death of every node at once.
 * Method: real processes are killed with SIGKILL under load and started again in any order; with the
 * lossy disk each of them also drops what it had not flushed.
 */
import { expect, test } from 'vitest';
import type { Acks } from '../../client/index.ts';
import { leaderWithIsr } from '../support/cluster-view.ts';
import { expectKept } from '../support/expect-kept.ts';
import { SteadyWriter } from '../support/steady-writer.ts';
import { withCluster } from '../support/with-cluster.ts';

const orders = [
  [1, 2, 3],
  [1, 3, 2],
  [2, 1, 3],
  [2, 3, 1],
  [3, 1, 2],
  [3, 2, 1],
];

function killAllAndRestart(how: Parameters<typeof withCluster>[0], acks: Acks): Promise<void> {
  return withCluster(how, async ({ cluster, client, place }) => {
    const writer = new SteadyWriter(client, { topic: place.topic, acks });
    for (const order of orders) {
      await writer.waitForAcks(300);
      await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
      for (const id of order) {
        const node = cluster.node(id);
        const lastWords = node.log.at(-1);
        node.start();
        // So that they do start in this order.
        await expect.poll(() => node.log.at(-1), { timeout: 30_000 }).not.toBe(lastWords);
      }
      await Promise.all(cluster.nodes.map((node) => node.ready()));
      await leaderWithIsr(client, place, 3);
    }
    await writer.waitForAcks(100);
    await writer.stop();
    await expectKept(client, place, { history: writer.history, replicas: [1, 2, 3] });
  });
}

test('records acknowledged at all survive SIGKILL of every node', () =>
  killAllAndRestart({}, 'all'));

test('records acknowledged at all survive SIGKILL of every node with flush=os: the kernel has them', () =>
  killAllAndRestart({ topic: { flush: 'os' } }, 'all'));

test('records acknowledged at all survive SIGKILL of every node and the loss of unflushed bytes', () =>
  killAllAndRestart({ disk: 'lossy' }, 'all'));

test('records acknowledged at semi-sync survive SIGKILL of every node and the loss of unflushed bytes', () =>
  killAllAndRestart({ disk: 'lossy' }, 'semi-sync'));
