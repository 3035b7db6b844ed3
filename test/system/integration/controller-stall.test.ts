/** Pauses the active controller's process briefly and checks that no leadership or ISR changes. */
import { expect, test } from 'vitest';
import type { Client } from '../../../client/index.ts';
import { waitForLeader } from '../../../tools/testing/cluster-view.ts';
import { SteadyWriter } from '../../../tools/testing/steady-writer.ts';
import { withCluster } from '../../support/with-cluster.ts';

const partitions = 12;
const stallMs = 500;

test.each([
  { mode: 'combined', options: { nodes: 3 } },
  { mode: 'dedicated', options: { nodes: 3, controllers: 3 } },
])('a 500 ms stall of the active controller causes no election ($mode nodes)', ({ options }) =>
  withCluster(options, async ({ cluster, client, place }) => {
    await client.admin.createTopic({ name: 'many', partitions, replicationFactor: 3 });
    const writer = new SteadyWriter(client, { topic: place.topic });
    await writer.waitForAcks(100);
    for (let partition = 0; partition < partitions; partition++)
      await waitForLeader(client, { topic: 'many', partition }, 3);
    const before = await leadershipState(client);
    for (let round = 0; round < 4; round++) {
      const node = cluster.node(before.controller ?? 0);
      node.pause();
      await new Promise((resolve) => setTimeout(resolve, stallMs));
      node.resume();
      await writer.waitForAcks(200);
      expect(await leadershipState(client)).toEqual(before);
    }
    await writer.stop();
    expect([...writer.failures]).toEqual([]);
  }),
);

/** The state that a controller or partition election would change. */
async function leadershipState(client: Client) {
  const { controller, term, offlinePartitions, underReplicatedPartitions } =
    await client.admin.describeCluster();
  const topics = await Promise.all(
    ['many', 'orders'].map((name) => client.admin.describeTopic(name)),
  );
  const leaders = topics.flatMap(({ partitions: all }) =>
    all.map(({ partition, leader, leaderEpoch, isr }) => ({
      partition,
      leader,
      leaderEpoch,
      isr: [...isr].sort((a, b) => a - b),
    })),
  );
  return { controller, term, offlinePartitions, underReplicatedPartitions, leaders };
}
