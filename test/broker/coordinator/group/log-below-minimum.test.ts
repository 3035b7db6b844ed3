import { expect, it } from 'vitest';
import type { PartitionKey } from '../../../../broker/coordinator/group/core/group-state.ts';
import { liveHeapBytes } from '../../../support/live-heap.ts';
import { imageWithTopics, joining } from './group-builders.ts';
import { commitOf, Line, world } from './shard-world.ts';

it('while its log takes nothing a shard refuses changes, keeps its members and goes on by itself', async () => {
  const { time, log, shard } = await world();
  const line = new Line();
  shard.join('g', joining('m1', ['a'], { sessionTimeoutMs: 2_000 }), line);
  await time.advance(1);
  log.acknowledge();
  log.isTaking = false;
  await expect(shard.commit('g', commitOf('m1', 1, 7))).rejects.toMatchObject({
    code: 'NOT_ENOUGH_REPLICAS',
    outcome: 'not-written',
  });
  expect(() => shard.join('g', joining('m2', ['a']), new Line())).toThrow('too few replicas');
  shard.topicsChanged();
  for (let ms = 0; ms < 3_000; ms += 200) {
    shard.heard('g', 'm1');
    await time.advance(200);
    shard.tick();
  }
  expect(log.batches.length).toBe(1);
  expect(line.ended).toBeUndefined();
  log.isTaking = true;
  shard.tick();
  const committing = shard.commit('g', commitOf('m1', 1, 7));
  await time.advance(1);
  log.acknowledge();
  expect(await committing).toEqual([undefined]);
});

it('who leaves or lets go of a partition while the log takes nothing disturbs nobody, and does so once it does', async () => {
  const { time, log, shard, failures } = await world();
  const [leaving, staying] = [new Line(), new Line()];
  const settled = async (): Promise<void> => {
    await time.advance(1);
    log.acknowledge();
  };
  shard.join('g', joining('m1', ['a']), staying);
  await settled();
  shard.join('g', joining('m2', ['a']), leaving);
  await settled();
  log.isTaking = false;
  const owned = { member: 'm1', generation: 2, partitions: new Set<PartitionKey>() };
  expect(shard.owned('g', owned)).toBe(false);
  shard.leave('g', 'm2');
  shard.tick();
  await time.advance(1);
  expect([log.batches.length, leaving.ended, staying.ended]).toEqual([2, undefined, undefined]);
  log.isTaking = true;
  expect(shard.owned('g', owned)).toBe(true);
  await settled();
  expect(leaving.told.at(-1)?.[1]).toBe(2);
  shard.tick();
  await settled();
  expect(leaving.ended).toMatchObject({ code: 'UNKNOWN_MEMBER' });
  expect(staying.told.at(-1)?.[1]).toBe(4);
  expect(failures).toEqual([]);
});

it('without its lease too a shard whose log takes nothing stays as it is, and proves nothing to anybody', async () => {
  const { time, log, shard } = await world();
  const line = new Line();
  shard.join('g', joining('m1', ['a']), line);
  await time.advance(1);
  log.acknowledge();
  log.isTaking = false;
  log.isLeaseHeld = false;
  let isAnswered = false;
  shard.heard('g', 'm1', () => (isAnswered = true));
  await expect(shard.read('g', () => 0)).rejects.toMatchObject({ code: 'NOT_ENOUGH_REPLICAS' });
  await time.advance(1);
  expect([log.batches.length, isAnswered, line.ended]).toEqual([1, false, undefined]);
});

it('a member that comes back is refused until it can be told what it holds', async () => {
  const { time, log, shard } = await world();
  shard.join('g', joining('m1', ['a']), new Line());
  await time.advance(1);
  log.acknowledge();
  log.isTaking = false;
  log.isLeaseHeld = false;
  const line = new Line();
  expect(() => shard.join('g', joining('m1', ['a']), line)).toThrow('too few replicas');
  log.isLeaseHeld = true;
  shard.join('g', joining('m1', ['a']), line);
  expect(line.told).toEqual([[1, 4]]);
});

it('behind a change that waits for replicas nothing is read, and only so many members come back', async () => {
  const { time, log, shard } = await world();
  const join = (line = new Line()): void => shard.join('g', joining('m1', ['a']), line);
  join();
  await time.advance(1);
  log.isTaking = false;
  await expect(shard.read('g', () => 0)).rejects.toMatchObject({ code: 'NOT_ENOUGH_REPLICAS' });
  const line = new Line();
  expect(() => {
    for (let count = 0; count < 20_000; count++) join(line);
  }).toThrow(expect.objectContaining({ code: 'OVERLOADED' }));
  expect(line.told).toEqual([]);
  log.acknowledge();
  expect(line.told.at(-1)).toEqual([1, 4]);
});

it('a member that comes back again and again behind such a change has its partitions kept once', async () => {
  const image = imageWithTopics({ a: 2_000 });
  const { time, log, shard } = await world([], () => image);
  const line = new Line();
  const join = (): void => shard.join('g', joining('m1', ['a']), line);
  join();
  await time.advance(1);
  log.isTaking = false;
  const before = liveHeapBytes();
  for (let count = 0; count < 200; count++) join();
  expect(liveHeapBytes() - before).toBeLessThan(2_000_000);
  log.acknowledge();
  expect(line.told.at(-1)).toEqual([1, 2_000]);
});

it('who leaves while the log takes nothing goes once it does, though it sends heartbeats until its stream ends', async () => {
  const { time, log, shard } = await world();
  const [leaving, staying] = [new Line(), new Line()];
  shard.join('g', joining('m1', ['a']), leaving);
  shard.join('g', joining('m2', ['a']), staying);
  await time.advance(1);
  log.acknowledge();
  log.isTaking = false;
  shard.leave('g', 'm1');
  shard.heard('g', 'm1');
  log.isTaking = true;
  shard.tick();
  await time.advance(1);
  log.acknowledge();
  expect(staying.told.at(-1)?.[1]).toBe(4);
  expect(leaving.ended).toMatchObject({ code: 'UNKNOWN_MEMBER' });
});
