/** What a node has accepted from its leaders and not stored is bounded over all partitions. */
import { expect, test } from 'vitest';
import { ReplicaLog } from '../../../broker/replication/replica-log.ts';
import { allOf, failWith, hang, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import { keyOf, LogWorld } from '../storage/log-world.ts';

test('the leaders of all partitions wait before one of their batches would be refused', async () => {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, maxUnstoredBytes: 10_000 };
  await world.start();
  const logs = [];
  for (let partition = 0; partition < 6; partition++) {
    await world.create(partition);
    logs.push(new ReplicaLog(world.log(partition)));
  }
  const stuck = world.disk.faults.add(onOperation('sync'), hang);
  for (const log of logs.slice(0, 5)) log.append([batch({ baseOffset: 0, payload: 1_200 })]);
  await world.settle();
  const [, , , , , idle] = logs;
  expect(idle?.isBacklogged).toBe(true);
  let isDrained = false;
  const drained = idle?.drained().then(() => {
    isDrained = true;
  });
  await world.settle(100);
  expect(isDrained).toBe(false);
  expect(idle?.checkAppend(1_200)).toBeUndefined();
  stuck.remove();
  await world.run(Promise.resolve(drained));
  expect(idle?.isBacklogged).toBe(false);
});

test('who waits for a replica that is behind goes on once it is deleted', async () => {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0 };
  world.disk.latency = () => 5;
  await world.start();
  const log = new ReplicaLog(await world.create());
  log.listen({ stored() {}, failed() {}, troubled() {} });
  const payload = 1024 * 1024;
  for (let at = 0; at < 24; at++) log.append([batch({ baseOffset: at, payload })]);
  await world.settle(4);
  expect(log.isBacklogged).toBe(true);
  const drained = log.drained();
  await world.run(world.directory.delete([keyOf(0)]));
  await world.run(drained);
  expect(log.isBacklogged).toBe(false);
});

test.each([
  ['write', 'EIO'],
  ['sync', 'EIO'],
  ['write', 'ENOSPC'],
] as const)(
  'who waits for a replica goes on after a %s has failed with %s',
  async (kind, errno) => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0 };
    await world.start();
    const log = new ReplicaLog(await world.create());
    log.listen({ stored() {}, failed() {}, troubled() {} });
    world.disk.faults.add(allOf(onOperation(kind), onPath(/\.log$/)), failWith(errno));
    for (let at = 0; at < 17; at++) log.append([batch({ baseOffset: at, payload: 1024 * 1024 })]);
    expect(log.isBacklogged).toBe(true);
    await world.run(log.drained());
    expect(world.fatal !== undefined).toBe(errno === 'EIO');
    await world.run(log.drained());
  },
);

test('who waits for the other logs of the node goes on once storage has failed', async () => {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, maxUnstoredBytes: 10_000 };
  await world.start();
  const busy = new ReplicaLog(await world.create(0));
  const idle = new ReplicaLog(await world.create(1));
  world.disk.faults.add(onOperation('write'), failWith('EIO'));
  busy.append([batch({ baseOffset: 0, payload: 6_000 })]);
  expect(idle.isBacklogged).toBe(true);
  await world.run(idle.drained());
  expect(world.fatal).toBeDefined();
});
