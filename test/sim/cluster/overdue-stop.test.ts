import { expect, it } from 'vitest';
import { createCluster } from '../scenarios/setup.ts';

it.each([
  ['warns that its time has run out', '1', 1],
  ['that has time enough does not warn', '15000', undefined],
])('a broker that stops %s', async (_, shutdownMs, warnings) => {
  const settings = { 'shutdown-ms': shutdownMs };
  const { world, cluster } = createCluster(['controller', 'broker'], undefined, { settings });
  for (const node of cluster.nodes) node.start();
  await world.time.advance(2_000);
  cluster.node(2)?.restart();
  await world.time.advance(20_000);
  expect(world.reached.get('node-stopped')).toBe(1);
  expect(world.reached.get('shutdown-timed-out')).toBe(warnings);
  expect(world.reached.get('shutdown-without-controller')).toBeUndefined();
});

it('a broker that stops while no controller runs says that nobody has moved its leaderships', async () => {
  const { world, cluster } = createCluster(['controller', 'broker']);
  for (const node of cluster.nodes) node.start();
  await world.time.advance(2_000);
  cluster.node(1)?.kill();
  cluster.node(2)?.restart();
  await world.time.advance(20_000);
  expect(world.reached.get('shutdown-without-controller')).toBe(1);
  expect(world.reached.get('shutdown-timed-out')).toBeUndefined();
});
