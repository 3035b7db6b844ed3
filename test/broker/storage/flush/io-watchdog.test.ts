import { describe, expect, it } from 'vitest';
import type { LogFailure } from '../../../../broker/storage/log/log-truncation.ts';
import type { PartitionLog } from '../../../../broker/storage/log/partition-log.ts';
import { defaultLogConfig } from '../../../../broker/storage/log-config.ts';
import { hang, onOperation, slowBy } from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { LogWorld } from '../log-world.ts';

interface Fixture {
  readonly world: LogWorld;
  readonly log: PartitionLog;
  readonly failures: LogFailure[];
}

async function logWithFiveRecords(): Promise<Fixture> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0 };
  await world.start();
  const log = await world.create();
  const failures: LogFailure[] = [];
  log.listener = { onStored() {}, onFailure: (failure) => failures.push(failure) };
  log.append([batch({ baseOffset: 0, count: 5, payload: 500 })]);
  await world.settle();
  expect(log.storedEnd).toBe(5);
  return { world, log, failures };
}

async function createWorld(segmentBytes: number): Promise<LogWorld> {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, checkpointMs: 1_000_000 };
  world.config = { ...defaultLogConfig, segmentBytes };
  await world.start();
  await world.create();
  return world;
}

describe('IoWatchdog', () => {
  it('reports a hung flush after stalledMs and fails the node after twice that', async () => {
    const { world, log } = await logWithFiveRecords();
    const rule = world.disk.faults.add(onOperation('sync'), { kind: 'hang' });
    log.append([batch({ baseOffset: 5 })]);
    await world.settle(13_000);
    expect(world.stalledMs).toBeGreaterThanOrEqual(10_000);
    expect(world.fatal).toBeUndefined();
    await world.settle(10_000);
    expect(world.fatal).toMatchObject({ code: 'STORAGE_ERROR' });
    rule.remove();
  });

  it('does not count time during which the process was paused', async () => {
    const { world, log } = await logWithFiveRecords();
    world.disk.faults.add(onOperation('sync'), slowBy(3_000));
    log.append([batch({ baseOffset: 5 })]);
    await world.settle();
    world.clock.pause();
    await world.settle(60_000);
    world.clock.resume();
    await world.settle(5_000);
    expect([world.fatal, world.stalledMs, log.storedEnd]).toEqual([undefined, 0, 6]);
  });

  it('fails the node when a checkpoint flush hangs, even if no append waits for it', async () => {
    const world = await createWorld(10_000);
    world.log().metadata.configure({ ...world.config, flush: 'os' });
    world.log().append([batch({ baseOffset: 0 })]);
    await world.settle();
    const rule = world.disk.faults.add(onOperation('sync'), hang);
    world
      .log()
      .checkpoints.flush()
      .catch(() => undefined);
    await world.settle(25_000);
    expect(world.stalledMs).toBeGreaterThanOrEqual(10_000);
    expect(world.fatal).toMatchObject({ code: 'STORAGE_ERROR' });
    rule.remove();
  });
});
