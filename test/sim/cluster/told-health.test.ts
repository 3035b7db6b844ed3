/** What nodes tell their watchers during an incident. */
import { expect, it } from 'vitest';
import { metricsSource, nodeMetrics } from '../../../broker/main/node-metrics.ts';
import { calmCluster, clientOf } from './calm-cluster.ts';
import type { SimNode } from './sim-node.ts';

/** The value of a sample, with its labels, as a scrape finds it. */
function metric(node: SimNode, name: string): number | undefined {
  const { broker, controller } = node.running ?? {};
  const lines = nodeMetrics(metricsSource(node.id, broker, controller, undefined)).text();
  const line = lines.split('\n').find((one) => one.startsWith(`highwater_${name} `));
  return line === undefined ? undefined : Number(line.split(' ')[1]);
}

it('with every broker down, a node that is a controller only tells of partitions without a leader', async () => {
  const { world, cluster } = calmCluster(['controller', 'broker']);
  const [controller, broker] = cluster.nodes as [SimNode, SimNode];
  for (const node of cluster.nodes) node.start();
  await world.time.advance(2_000);
  const { admin } = await world.time.complete(clientOf(cluster), 30_000);
  await world.time.complete(admin.createTopic({ name: 't', assignment: [[2], [2]] }), 30_000);
  expect(metric(controller, 'partitions_offline')).toBe(0);
  broker.kill();
  await world.time.advance(2_000);
  expect(metric(controller, 'partitions_offline')).toBe(2);
});

it('a node that is a controller only is ready once it takes part in the quorum, until it stops', async () => {
  const { world, cluster } = calmCluster(['controller', 'controller', 'controller']);
  const [first, second] = cluster.nodes as [SimNode, SimNode];
  for (const node of cluster.nodes) node.start();
  await world.time.advance(2_000);
  expect(cluster.nodes.map((node) => metric(node, 'ready'))).toEqual([1, 1, 1]);
  for (const node of cluster.nodes) node.kill();
  first.start();
  await world.time.advance(2_000);
  expect(metric(first, 'ready')).toBe(0);
  second.start();
  await world.time.advance(2_000);
  expect([metric(first, 'ready'), metric(second, 'ready')]).toEqual([1, 1]);
  second.kill();
  await world.time.advance(2_000);
  expect(metric(first, 'ready')).toBe(1);
  void first.running?.controller?.stop();
  expect(metric(first, 'ready')).toBe(0);
});

it('a leader that died is told as a follower that lags, until it is back', async () => {
  const { world, cluster } = calmCluster(['controller', 'broker', 'broker']);
  const [, dead, successor] = cluster.nodes as [SimNode, SimNode, SimNode];
  const { time } = world;
  const lag = (unit: string) =>
    metric(successor, `follower_lag_${unit}{topic="t",partition="0",follower="2"}`);
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const client = await time.complete(clientOf(cluster), 30_000);
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3]] }), 30_000);
  const producer = client.producer({ acks: 'leader' });
  const send = () => time.complete(producer.send({ topic: 't', value: 'v' }), 30_000);
  for (let count = 0; count < 5; count++) await send();
  await time.advance(100);
  dead.kill();
  await time.advance(3_000);
  await send();
  expect(lag('records')).toBe(1);
  expect(lag('ms')).toBeGreaterThan(1_000);
  expect(lag('ms')).toBeLessThan(4_000);
  dead.start();
  await time.advance(2_000);
  expect([lag('records'), lag('ms')]).toEqual([0, 0]);
});
