import { expect, it } from 'vitest';
import { maxConcurrentLoads } from '../../../broker/storage/log-context.ts';
import { record } from '../../../proto/metadata/records.ts';
import { partitionNumber, topicId } from '../../../proto/model/ids.ts';
import {
  after,
  clusterOf,
  state,
  theTopic,
  topicWith,
  uuid,
} from '../../proto/metadata/metadata-builders.ts';
import { hang, onOperation } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import { tableOfNode2 } from './table-of-node2.ts';

it('while very many replicas are opened everything else has its turn', async () => {
  const { world, table } = await tableOfNode2();
  const partitions = Array.from({ length: 1_000 }, (_, at) =>
    state([1, 2, 3], { partition: partitionNumber(at) }),
  );
  const opened = (): number => [...table.replicas()].length;
  const seen = new Set<number>();
  const look = (): void => {
    seen.add(opened());
    if (opened() < partitions.length) world.clock.soon(look);
  };
  look();
  await world.run(table.start(after(clusterOf(1, 2, 3), topicWith(...partitions))));
  expect(opened()).toBe(1_000);
  expect(seen.size).toBeGreaterThan(5);
  table.stop();
});

it('the start is over only when no log waits to be opened for what it has missed', async () => {
  const { world, table } = await tableOfNode2();
  const keys = Array.from({ length: 2 * maxConcurrentLoads }, (_, at) => ({
    topicId: theTopic,
    partition: partitionNumber(at),
  }));
  const logs = await world.run(world.directory.create(keys));
  const lists = world.disk.faults.add(onOperation('list'), hang);
  for (const log of logs) log.append([batch({ baseOffset: 0 })]);
  await world.settle();
  const partitions = keys.map(({ partition }) => state([1, 2, 3], { partition }));
  let isStarted = false;
  const started = table.start(after(clusterOf(1, 2, 3), topicWith(...partitions)));
  void started.then(() => (isStarted = true));
  await world.settle(1_000);
  expect([...table.replicas()]).toHaveLength(keys.length);
  expect(isStarted).toBe(false);
  lists.remove();
  await world.run(started);
  table.stop();
});

it('a stop while they are opened opens no more of them, and lets their logs be closed', async () => {
  const { world, table } = await tableOfNode2();
  const partitions = Array.from({ length: 1_000 }, (_, at) =>
    state([1, 2, 3], { partition: partitionNumber(at) }),
  );
  const opened = (): number => [...table.replicas()].length;
  const started = table.start(after(clusterOf(1, 2, 3), topicWith(...partitions)));
  await world.time.runUntil(() => opened() > 0, 1_000);
  table.stop();
  const before = opened();
  await world.run(world.directory.close({ brokerEpoch: undefined }));
  await world.run(started);
  expect(before).toBeLessThan(1_000);
  expect(opened()).toBe(before);
});

it('a new replica does not wait for a flush of each topic that was deleted before it', async () => {
  const { world, table } = await tableOfNode2();
  const create = (number: number) =>
    record('topicCreated', {
      topicId: topicId(uuid(number)),
      name: `topic-${number}`,
      isInternal: false,
      config: new Map(),
      partitions: [state([1, 2, 3])],
    });
  const old = Array.from({ length: 200 }, (_, at) => create(1_000 + at));
  let image = after(clusterOf(1, 2, 3), ...old);
  await world.run(table.start(image));
  world.disk.latency = () => 10;
  for (let at = 0; at < old.length; at++) {
    image = after(image, record('topicDeleted', { topicId: topicId(uuid(1_000 + at)) }));
    table.apply(image);
  }
  table.apply(after(image, create(2_000)));
  const beganMs = world.clock.now();
  await world.run(table.settled());
  expect([...table.replicas()]).toHaveLength(1);
  expect([...world.directory.keys()]).toHaveLength(1);
  expect(world.clock.now() - beganMs).toBeLessThan(1_000);
  table.stop();
});
