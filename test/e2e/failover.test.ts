/** Smoke tests of failover. `test/wide` has the thorough ones. */
import { expect, test } from 'vitest';
import { leaderWithIsr } from '../support/cluster-view.ts';
import { expectKept } from '../support/expect-kept.ts';
import { SteadyWriter } from '../support/steady-writer.ts';
import { withCluster } from '../support/with-cluster.ts';

test('fails no send and loses no record when leader processes are killed or restarted', () =>
  withCluster({}, async ({ cluster, client, place }) => {
    const writer = new SteadyWriter(client, { topic: place.topic });
    await writer.waitForAcks(50);
    for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
      const leader = cluster.node(await leaderWithIsr(client, place, 3));
      await leader.kill(signal);
      await writer.waitForAcks(50);
      leader.start();
      await leader.ready();
    }
    await leaderWithIsr(client, place, 3);
    await writer.stop();
    expect([...writer.failures]).toEqual([]);
    await expectKept(client, place, { history: writer.history, replicas: [1, 2, 3] });
  }));
