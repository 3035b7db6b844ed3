/** A broker beside a controller that votes no more, and whose snapshot names voters that are gone. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { connectClient, createCluster } from '../scenarios/setup.ts';
import { recoverQuorumFrom } from './variants/lost-quorum.ts';

it('finds the voters of today after a restart', async () => {
  const { world, cluster } = createCluster(['broker,controller', 'broker', 'controller']);
  const { time } = world;
  const [removed, , added] = cluster.nodes;
  if (removed === undefined || added === undefined) throw new Error('there are three nodes');
  for (const node of cluster.nodes) node.start();
  await time.advance(3_000);
  // Whoever goes on alone begins with a snapshot, in which nobody else votes.
  added.loseDisk();
  removed.kill();
  await time.complete(recoverQuorumFrom(cluster, removed), 30_000);
  for (const node of cluster.nodes) node.start();
  await time.advance(5_000);
  const replace = async (): Promise<void> => {
    const brokers = cluster.addresses;
    const client = await openClient(cluster.clientRuntime('c'), {
      brokers,
      connectTimeoutMs: 20_000,
    });
    await client.admin.addVoter(added.id, { address: `${added.host}:9093` });
    await client.admin.removeVoter(removed.id);
  };
  await time.complete(replace(), 60_000);

  removed.kill();
  removed.start();
  await time.advance(10_000);
  expect(removed.running?.broker?.readiness()).toEqual([]);
  expect(removed.running?.broker?.image.voters.map(({ nodeId }) => nodeId)).toEqual([added.id]);
});

it('hears at once of what is changed after the removal', async () => {
  const both = 'broker,controller';
  const { world, cluster } = createCluster([both, both, both]);
  const { time } = world;
  for (const node of cluster.nodes) node.start();
  await time.advance(5_000);
  const client = connectClient(cluster);
  for (const { id, running } of cluster.nodes.slice(1)) {
    await time.complete(
      client.then(({ admin }) => admin.removeVoter(id)),
      20_000,
    );
    const removedAt = time.clock.now();
    const hasHeard = () => running?.broker?.image.voters.every(({ nodeId }) => nodeId !== id);
    await time.runUntil(() => hasHeard() === true, 10_000);
    expect(time.clock.now() - removedAt).toBeLessThan(100);
  }
});
