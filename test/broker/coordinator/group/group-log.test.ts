/** A shard over the log of a real replica. */

import { expect, it } from 'vitest';
import { replicaGroupLog } from '../../../../broker/coordinator/group/group-log.ts';
import { GroupShard } from '../../../../broker/coordinator/group/group-shard.ts';
import type { LogLimits } from '../../../../broker/storage/log-config.ts';
import { retainedBytes, totalLength } from '../../../../proto/model/buffer-retention.ts';
import type { ErrorCode } from '../../../../proto/model/errors.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../../proto/model/offset.ts';
import { metadata } from '../../replication/core/builders.ts';
import { loneReplica } from '../../replication/lone-replica.ts';
import { scriptedLeader } from '../../replication/scripted-leader.ts';
import { batch } from '../../storage/batches.ts';
import { imageWithTopics, joining } from './group-builders.ts';
import { commitOf, key, Line } from './shard-world.ts';

const image = imageWithTopics({ a: 4 });

/** The replica of node 1; the others that are in sync never report. */
async function replica(limits: Partial<LogLimits> = {}) {
  const endpoint = scriptedLeader(() => {});
  const { world, driver } = await loneReplica(1, endpoint, limits);
  const { clock } = world;
  const failures: ErrorCode[] = [];
  const lead = (leader: number, epoch: number, isr: readonly number[]): void => {
    const at = { leaderEpoch: leaderEpoch(epoch), partitionEpoch: partitionEpoch(epoch) };
    const led = { ...at, leader: nodeId(leader), isr: isr.map(nodeId) };
    driver.step({ kind: 'metadata', metadata: metadata(led, { minInsyncReplicas: 1 }) });
  };
  const coordinate = async (epoch: number, isr: readonly number[]): Promise<GroupShard> => {
    lead(1, epoch, isr);
    while (driver.state.role.kind !== 'leader')
      await world.run(new Promise<void>((moved) => void driver.onceChanged(moved)));
    const shard = new GroupShard({
      log: replicaGroupLog(driver, leaderEpoch(epoch), clock),
      clock,
      image: () => image,
      onEvent: () => undefined,
      onFailed: (code) => failures.push(code),
    });
    await world.run(shard.load());
    return shard;
  };
  return { world, driver, failures, lead, coordinate };
}

it('a replica that is elected while its log is being cut reads the groups of what stays', async () => {
  const { world, driver, lead, coordinate } = await replica();
  const before = await coordinate(1, [1, 2]);
  for (const at of [7, 8]) {
    before.commit('g', commitOf('', 0, at)).catch(() => undefined);
    await world.settle();
  }
  lead(2, 2, [1, 2]);
  const answer = { kind: 'diverged', epoch: leaderEpoch(1), endOffset: offset(1) } as const;
  const { streams: stream } = driver.state;
  driver.step({ kind: 'stream-answered', stream, leaderEpoch: leaderEpoch(2), answer });
  const shard = await coordinate(3, [1]);
  expect(await world.run(shard.read('g', (state) => state?.offsets.get(key)?.offset))).toBe(7);
});

it('a commit that has waited for replicas in vain is not told as done when the leadership ends', async () => {
  const { world, driver, lead, coordinate } = await replica();
  const shard = await coordinate(1, [1, 2]);
  const told = shard.commit('g', commitOf('', 0, 7)).catch((error: unknown) => error);
  await world.settle();
  const alone = {
    leaderEpoch: leaderEpoch(1),
    partitionEpoch: partitionEpoch(2),
    isr: [nodeId(1)],
  };
  driver.step({ kind: 'metadata', metadata: metadata({ ...alone, leader: nodeId(1) }) });
  await world.settle();
  expect(shard.isReady).toBe(true);
  lead(2, 3, [2]);
  expect(await world.run(told)).toMatchObject({ outcome: 'maybe-written' });
});

it('a full disk refuses commits and disturbs no member, and they are taken once there is room', async () => {
  const { world, failures, coordinate } = await replica();
  const shard = await coordinate(1, [1]);
  const line = new Line();
  shard.join('g', joining('m1', ['a']), line);
  const commitWith = async (capacityBytes: number) => {
    world.disk.capacityBytes = capacityBytes;
    await world.settle(1_000);
    // The disk is asked anew when somebody wants to know, and answers a moment later.
    void world.directory.space.freeBytes;
    await world.settle();
    return world.run(shard.commit('g', commitOf('m1', 1, 7)));
  };
  const { capacityBytes, usedBytes } = world.disk;
  const { reserveBytes } = world.directory.limits;
  const refused = { code: 'DISK_FULL', outcome: 'not-written' };
  await expect(commitWith(usedBytes + reserveBytes / 2)).rejects.toMatchObject(refused);
  // Writers stop at the brink: a few bytes would fit, and no commit.
  const brink = world.disk.usedBytes + reserveBytes + 10;
  await expect(commitWith(brink)).rejects.toMatchObject(refused);
  expect(await commitWith(capacityBytes)).toEqual([undefined]);
  expect([failures, line.ended]).toEqual([[], undefined]);
});

it('writes to other topics that the disk is behind with put a commit off, and disturb no member', async () => {
  const large = batch({ baseOffset: 0, payload: 200_000 });
  const { world, failures, coordinate } = await replica({ maxUnstoredBytes: large.length });
  const shard = await coordinate(1, [1]);
  const line = new Line();
  shard.join('g', joining('m1', ['a']), line);
  const other = await world.create(1);
  await world.settle();
  world.stores.flushMs = 1_000;
  other.append([large]);
  const commit = () => world.run(shard.commit('g', commitOf('m1', 1, 7)));
  await expect(commit()).rejects.toMatchObject({ code: 'OVERLOADED', outcome: 'not-written' });
  await world.settle(5_000);
  expect(await commit()).toEqual([undefined]);
  expect([failures, line.ended]).toEqual([[], undefined]);
});

it('more commits at once than the log keeps unstored are put off, and disturb no member', async () => {
  const { world, failures, coordinate } = await replica();
  const shard = await coordinate(1, [1]);
  const line = new Line();
  shard.join('g', joining('m1', ['a']), line);
  const commit = commitOf('m1', 1, 7);
  const note = 'x'.repeat(7 * 2 ** 20);
  const long = { ...commit, offsets: commit.offsets.map((one) => ({ ...one, note })) };
  const commits = Array.from({ length: 5 }, () => shard.commit('g', long));
  const outcomes = await world.run(Promise.allSettled(commits));
  expect([failures, line.ended]).toEqual([[], undefined]);
  expect(outcomes.at(-1)).toMatchObject({ reason: { code: 'OVERLOADED' } });
});

it('commits at the tail of the log keep little more memory than their bytes', async () => {
  const { world, driver, coordinate } = await replica();
  const shard = await coordinate(1, [1]);
  for (let at = 0; at < 20; at++) await world.run(shard.commit('g', commitOf('', 0, at)));
  const batches = await driver.log.read(offset(0), { maxBytes: 1e6, below: driver.log.endOffset });
  expect(batches).toHaveLength(20);
  expect(retainedBytes(batches)).toBeLessThanOrEqual(2 * totalLength(batches));
});

it('a long log that is in memory is read over several turns: the node has a lease to keep', async () => {
  const { world, driver, coordinate } = await replica();
  const shard = await coordinate(1, [1]);
  const commit = commitOf('', 0, 7);
  const offsets = commit.offsets.map((one) => ({ ...one, note: 'x'.repeat(200_000) }));
  for (const _ of 'ab') await world.run(shard.commit('g', { ...commit, offsets }));
  expect(driver.log.isInMemory(offset(0))).toBe(true);
  const order: string[] = [];
  const loaded = replicaGroupLog(driver, leaderEpoch(1), world.clock).load(() => {
    order.push('record');
    world.clock.soon(() => order.push('other work'));
  });
  await world.run(loaded);
  expect(order.slice(0, 3)).toEqual(['record', 'other work', 'record']);
});
