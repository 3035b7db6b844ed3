/** A leader that stood still, was replaced, and hears from the active controller sooner than from the metadata. */
import { expect, it } from 'vitest';
import { startCluster } from '../scenarios/setup.ts';

it('has no lease before it knows that it leads no more, and then one again', async () => {
  const both = 'broker,controller';
  const { world, cluster, client } = await startCluster([both, both, both], 2_000);
  const { time } = world;
  const { controller = 0 } = await time.complete(client.admin.describeCluster(), 1_000);
  const woken = cluster.nodes.find(({ id }) => id !== controller);
  if (woken === undefined) throw new Error('two nodes are not the active controller');
  const others = cluster.nodes.filter((node) => node !== woken).map(({ id }) => id);
  const assignment = [[woken.id, ...others]];
  await time.complete(client.admin.createTopic({ name: 't', assignment }), 30_000);
  await time.complete(client.producer().send({ topic: 't', value: 'v' }), 30_000);
  const [replica] = woken.replicas;

  woken.pause();
  await time.advance(1_500);
  expect(others).toContain(cluster.partitions()[0]?.state.leader);
  // Its metadata comes from its own controller, which flushes what it has missed before it applies that.
  woken.slowDown(200);
  woken.resume();
  const seen = new Set<string>();
  for (let ms = 0; ms < 3_000; ms++) {
    await time.advance(1);
    replica?.hasValidLease(); // Checks the lease against the clock.
    const state = replica?.state;
    seen.add(`${state?.role.kind} ${state?.isLeaseHeld ? 'with' : 'without'} a lease`);
  }
  expect(seen).toContain('leader without a lease');
  expect(seen).not.toContain('leader with a lease');
  expect([...seen].at(-1)).toBe('follower with a lease');
});

it('says that it stood still, which those that waited for it do not', async () => {
  const { world, cluster } = await startCluster(['controller', 'broker', 'broker'], 2_000);
  cluster.node(2)?.pause();
  await world.time.advance(1_500);
  expect(world.reached.get('node-stalled')).toBeUndefined();
  cluster.node(2)?.resume();
  await world.time.advance(2_000);
  expect(world.reached.get('node-stalled')).toBe(1);
});
