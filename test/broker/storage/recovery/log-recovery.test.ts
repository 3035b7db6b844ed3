import { describe, expect, it } from 'vitest';
import type { LogFailure } from '../../../../broker/storage/log/log-truncation.ts';
import type { PartitionLog } from '../../../../broker/storage/log/partition-log.ts';
import { defaultLogConfig } from '../../../../broker/storage/log-config.ts';
import { LogChanges } from '../../../../broker/storage/log-store.ts';
import { leaderEpoch } from '../../../../proto/model/offset.ts';
import { flipBit } from '../../../support/runtime/disk-damage.ts';
import { allOf, failWith, nth, onOperation, onPath } from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { expectDamageToOutlastCrashes } from '../interrupted-recovery.ts';
import { LogWorld } from '../log-world.ts';
import { recoverBelowVerifiedEnd } from '../verified-end.ts';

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

describe('log recovery', () => {
  it('still recognizes a retry of a batch whose records are corrupt', async () => {
    const world = await createWorld(1_000_000);
    const producer = { producerId: 7, producerEpoch: 0 };
    world.log().append([batch({ baseOffset: 0, payload: 300, ...producer, baseSequence: 0 })]);
    await world.run(world.log().checkpoints.flush());
    const {
      files: { folder },
      key,
    } = world.log();
    await world.run(world.log().metadata.save(new LogChanges().truncateProducers(key, 0)));
    world.kill();
    flipBit(world.disk, `${folder}/00000000000000000000.log`, 8 * 300);
    await world.start();
    const retry = {
      ...producer,
      baseSequence: 0,
      lastOffsetDelta: 0,
      baseOffset: 0,
      maxTimestamp: 1,
    };
    expect(world.log().producers.check(retry)).toMatchObject({ kind: 'duplicate' });
  });

  it('backs up and truncates a corrupt tail above the checkpoint end, marking the log as damaged', async () => {
    const { world, log } = await logWithFiveRecords();
    await world.run(log.metadata.setVerifiedEpoch(leaderEpoch(1), log.storedEnd));
    const path = `/data/logs/${log.key.topicId}-0/00000000000000000000.log`;
    world.kill();
    flipBit(world.disk, path, 8 * 300);
    await world.start();
    expect(world.directory.recovered).toMatchObject([
      { verdict: 'damaged', logEndOffset: 0, reason: 'checksum mismatch' },
    ]);
    expect(world.directory.recovered[0]?.keptPaths).toHaveLength(1);
    expect(world.log().integrity.damage).toMatchObject({ at: 0 });
    await world.stop();
    await world.start();
    expect(world.log().integrity.damage).toMatchObject({ at: 0 });
    await world.run(world.log().integrity.clearDamage());
    expect(world.log().integrity.damage).toBeUndefined();
  });

  it('rebuilds an idle log with corrupt metadata from its files and marks it as damaged', async () => {
    const world = new LogWorld();
    await world.start();
    const log = await world.create();
    log.append([0, 1, 2].map((baseOffset) => batch({ baseOffset, payload: 100 })));
    await world.settle();
    await world.stop();
    await world.corruptMetadata();

    await world.start();
    expect(world.log().logEndOffset).toBe(3);
    expect(world.log().integrity.damage).toMatchObject({ at: 3 });
    expect(world.directory.damagedLogs()).toHaveLength(1);
  });

  it(
    'records the damage before it truncates corrupt bytes',
    { tags: 'slow' },
    expectDamageToOutlastCrashes,
  );

  it('does not raise the log start offset when the first and last segments are missing', async () => {
    const world = new LogWorld();
    world.config = { ...world.config, segmentBytes: 300 };
    await world.start();
    const log = await world.create();
    await world.appendSingly(log, 6, 200);
    await world.run(log.checkpoints.flush());
    world.kill();
    const names = await world.files();
    expect(names).toHaveLength(6);
    const fs = world.disk.mount(world.time.clockFor('test'));
    for (const name of [names[0], names[5]]) {
      await world.run(fs.remove(`/data/logs/${log.key.topicId}-0/${name}`));
    }
    await world.start();
    expect(world.log()).toMatchObject({ logStartOffset: 0, logEndOffset: 5 });
    expect(world.log().integrity.damage?.at).toBe(0);
    expect(await world.files()).toEqual(names.slice(1, 5));
  });

  it('fails if an intermediate flush of a long tail fails, and loses nothing on retry', {
    tags: 'slow',
  }, async () => {
    const world = new LogWorld();
    await world.start();
    const log = await world.create();
    const count = 36;
    log.append(Array.from({ length: count }, (_, at) => batch({ baseOffset: at, payload: 1e6 })));
    await world.settle(100);
    const firstFlush = allOf(onOperation('sync'), onPath(/\.log$/), nth(1));
    world.disk.faults.add(firstFlush, failWith('EIO'));
    await expect(world.crash()).rejects.toMatchObject({ errno: 'EIO' });
    await world.crash();
    expect(world.directory.recovered).toMatchObject([{ verdict: 'whole', logEndOffset: count }]);
  });

  it('marks a log as damaged when it is shorter than when it last matched the leader', async () => {
    const log = await recoverBelowVerifiedEnd();
    expect(log.integrity.damage?.at).toBe(2);
    expect(log.metadata.verifiedEpoch).toBeLessThan(7);
  });

  it('still reports damage after a crash in the middle of truncating it', async () => {
    // Some of these crash points fall between the file truncation and the final commit.
    for (let events = 34; events < 56; events += 2) {
      const world = await createWorld(10_000);
      const log = world.log();
      log.append([batch({ baseOffset: 0, payload: 300 }), batch({ baseOffset: 1, payload: 300 })]);
      await world.settle();
      world.kill();
      flipBit(world.disk, `/data/logs/${log.key.topicId}-0/00000000000000000000.log`, 8 * 300);
      world.disk.latency = () => 1;
      await world.startAndDie(events);
      await world.crash();
      expect(world.log().integrity.damage).toMatchObject({ at: 0 });
    }
  });
});
