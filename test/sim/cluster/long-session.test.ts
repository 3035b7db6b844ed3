/** A link ends after two seconds of silence. That must not end a session which is to be longer. */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { createCluster } from '../scenarios/setup.ts';

const [controller, broker] = [nodeId(1), nodeId(2)];

it.each([
  ['to', controller, broker],
  ['from', broker, controller],
])('a cut of the way %s a broker fences it only once its session is over', async (_, from, to) => {
  const { world, cluster } = createCluster(['controller', 'broker'], undefined, {
    sessionMs: 10_000,
  });
  const isFenced = () => cluster.image.brokers.get(broker)?.state !== 'active';
  const isFencedWithin = async (ms: number): Promise<boolean> => {
    const endMs = world.time.clock.now() + ms;
    while (!isFenced() && world.time.clock.now() < endMs) await world.time.advance(10);
    return isFenced();
  };
  for (const node of cluster.nodes) node.start();
  await world.time.advance(2_000);

  for (const cutMs of [2_700, 5_000, 8_000]) {
    world.network.cut(from, to);
    expect(await isFencedWithin(cutMs)).toBe(false);
    world.network.healAll();
    expect(await isFencedWithin(5_000)).toBe(false);
  }
  world.network.cut(from, to);
  expect(await isFencedWithin(14_000)).toBe(true);
});

it.each([
  ['to', 1, 2_600],
  ['from', 2_600, 1],
])('a sudden delay on the way %s a broker does not fence it', async (_, fromMs, toMs) => {
  const { world, cluster } = createCluster(['controller', 'broker'], undefined, {
    sessionMs: 10_000,
  });
  const delay = (fromBrokerMs: number, toBrokerMs: number): void => {
    world.network.setDelay(broker, controller, { latencyMs: fromBrokerMs, jitterMs: 0 });
    world.network.setDelay(controller, broker, { latencyMs: toBrokerMs, jitterMs: 0 });
  };
  for (const node of cluster.nodes) node.start();
  await world.time.advance(2_000);

  delay(fromMs, toMs);
  await world.time.advance(4_000);
  delay(1, 1);
  await world.time.advance(10_000);
  expect(world.reached.has('broker-fenced')).toBe(false);
});
