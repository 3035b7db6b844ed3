import { describe, expect, it } from 'vitest';
import {
  allOf,
  failWith,
  hang,
  onOperation,
  onPath,
} from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld } from '../log-world.ts';

describe('backpressure from a log', () => {
  it('reports an idle log as backlogged before the node-wide limit would reject its appends', async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0, maxUnstoredBytes: 10_000 };
    await world.start();
    const logs = [];
    for (let partition = 0; partition < 6; partition++) {
      await world.create(partition);
      logs.push(world.log(partition));
    }
    const stuck = world.disk.faults.add(onOperation('sync'), hang);
    for (const log of logs.slice(0, 5)) log.append([batch({ baseOffset: 0, payload: 1_200 })]);
    await world.settle();
    const [, , , , , idle] = logs;
    expect(idle?.capacity.isBacklogged).toBe(true);
    let isDrained = false;
    const drained = idle?.capacity.drained().then(() => {
      isDrained = true;
    });
    await world.settle(100);
    expect(isDrained).toBe(false);
    expect(idle?.capacity.checkAppend(1_200)).toBeUndefined();
    stuck.remove();
    await world.run(Promise.resolve(drained));
    expect(idle?.capacity.isBacklogged).toBe(false);
  });

  it('resolves drained() when a backlogged log is deleted', async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0 };
    world.disk.latency = () => 5;
    await world.start();
    const log = await world.create();
    const payload = 1024 * 1024;
    for (let at = 0; at < 24; at++) log.append([batch({ baseOffset: at, payload })]);
    await world.settle(4);
    expect(log.capacity.isBacklogged).toBe(true);
    const drained = log.capacity.drained();
    await world.run(world.directory.delete([keyOf(0)]));
    await world.run(drained);
    expect(log.capacity.isBacklogged).toBe(false);
  });

  it.each([
    ['write', 'EIO'],
    ['sync', 'EIO'],
    ['write', 'ENOSPC'],
  ] as const)('resolves drained() after a %s fails with %s', async (kind, errno) => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0 };
    await world.start();
    const log = await world.create();
    world.disk.faults.add(allOf(onOperation(kind), onPath(/\.log$/)), failWith(errno));
    for (let at = 0; at < 17; at++) log.append([batch({ baseOffset: at, payload: 1024 * 1024 })]);
    expect(log.capacity.isBacklogged).toBe(true);
    await world.run(log.capacity.drained());
    expect(world.fatal !== undefined).toBe(errno === 'EIO');
    await world.run(log.capacity.drained());
  });

  it('resolves drained() on an idle log when storage fails for the whole node', async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0, maxUnstoredBytes: 10_000 };
    await world.start();
    const busy = await world.create(0);
    const idle = await world.create(1);
    world.disk.faults.add(onOperation('write'), failWith('EIO'));
    busy.append([batch({ baseOffset: 0, payload: 6_000 })]);
    expect(idle.capacity.isBacklogged).toBe(true);
    await world.run(idle.capacity.drained());
    expect(world.fatal).toBeDefined();
  });
});
