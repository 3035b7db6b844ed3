/** A disk that fails once in a first start, where the write is part of a call between nodes. */
import { expect, it } from 'vitest';
import { allOf, failWith, nth, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { createCluster } from '../scenarios/setup.ts';

it.each([
  // Its storage id is written first.
  ['formation', 2],
  ['identity', 1],
])('a founder that cannot write its %s ends, and its next start founds', async (file, count) => {
  const { world, cluster } = createCluster(['broker,controller', 'broker,controller']);
  const write = allOf(onOperation('write'), onPath(new RegExp(file)), nth(count));
  cluster.node(2)?.disk.faults.add(write, failWith('ENOSPC'));
  for (const node of cluster.nodes) node.start();
  await world.time.advance(3_000);
  expect(cluster.node(2)?.starts).toBe(2);
  for (const { running } of cluster.nodes) expect(running?.broker?.readiness()).toEqual([]);
});

it('a broker that cannot store its registration ends, and its next start registers', async () => {
  const { world, cluster } = createCluster(['controller', 'broker']);
  const [broker] = cluster.brokers;
  const onceListening = allOf(() => broker?.running !== undefined, nth(1));
  broker?.storage.faults.add(onceListening, failWith('EIO'));
  for (const node of cluster.nodes) node.start();
  await world.time.advance(5_000);
  expect(broker?.starts).toBe(2);
  expect(broker?.running?.broker?.readiness()).toEqual([]);
});
