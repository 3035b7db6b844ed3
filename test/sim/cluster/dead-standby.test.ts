/** In a quiet cluster a voter that has died has as much of the log as the others. */
import { expect, it } from 'vitest';
import { runningCluster } from './calm-cluster.ts';

it.each([1, 4])('a controller that stops does not hand over to the dead voter %i', async (dead) => {
  const controllers = Array.from({ length: 5 }, () => 'controller' as const);
  const { world, cluster, client } = await runningCluster([...controllers, 'broker'], 3_000);
  await world.time.complete(client.admin.transferController(5), 10_000);
  await world.time.advance(3_000);
  cluster.node(dead)?.kill();
  await world.time.advance(200);
  const transfers = (): number => world.reached.get('quorum-campaign transfer') ?? 0;
  const before = transfers();
  cluster.node(5)?.restart();
  await world.time.advance(3_000);
  expect(transfers()).toBe(before + 1);
});
