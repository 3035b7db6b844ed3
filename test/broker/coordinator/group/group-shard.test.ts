import { expect, it } from 'vitest';
import { partitionKey } from '../../../../broker/coordinator/group/core/group-state.ts';
import type { HighwaterError } from '../../../../proto/model/errors.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { imageWithTopics, joining, topicNumber } from './group-builders.ts';
import { commitOf, key, Line, world } from './shard-world.ts';

it('a member is told what it holds only once that is committed', async () => {
  const { time, log, shard } = await world();
  const line = new Line();
  shard.join('g', joining('m1', ['a']), line);
  await time.advance(1);
  expect(line.told).toEqual([]);
  log.acknowledge();
  expect(line.told).toEqual([[1, 4]]);
});

it('a failover loses nothing that was told, and the members keep what they hold', async () => {
  const before = await world();
  before.shard.join('g', joining('m1', ['a']), new Line());
  await before.time.advance(1);
  before.log.acknowledge();
  const committing = before.shard.commit('g', commitOf('m1', 1, 7));
  await before.time.advance(1);
  before.log.acknowledge();
  expect(await committing).toEqual([undefined]);

  const { time, log, shard } = await world(before.log.batches);
  const read = await shard.read('g', (state) => state?.offsets.get(key)?.offset);
  expect(read).toBe(7);
  const line = new Line();
  shard.join('g', joining('m1', ['a']), line);
  await time.advance(1);
  expect(line.told).toEqual([[1, 4]]);
  expect(log.batches).toHaveLength(before.log.batches.length);
});

it('offsets that wait for their commitment are not read', async () => {
  const { time, log, shard } = await world();
  const committing = shard.commit('g', commitOf('', 0, 7));
  const reading = shard.read('g', (state) => state?.offsets.get(key)?.offset);
  let isRead = false;
  void reading.then(() => (isRead = true));
  await time.advance(1);
  await Promise.resolve();
  expect(isRead).toBe(false);
  log.acknowledge();
  expect(await committing).toEqual([undefined]);
  expect(await reading).toBe(7);
});

it('a member has left once that is committed, and is sent to the next coordinator if it is not', async () => {
  const { time, log, shard } = await world();
  const [line, late] = [new Line(), new Line()];
  shard.join('g', joining('m1', ['a']), line);
  shard.join('g', joining('m2', ['a']), late);
  await time.advance(1);
  log.acknowledge();
  shard.leave('g', 'm1');
  await time.advance(1);
  expect(line.ended).toBeUndefined();
  log.acknowledge();
  expect(line.ended).toBe('orderly');
  shard.leave('g', 'm2');
  await time.advance(1);
  log.acknowledge('LEADERSHIP_LOST');
  expect(late.ended).toMatchObject({ code: 'NOT_COORDINATOR' });
});

it('an append that fails ends the shard, and nobody is told that it was done', async () => {
  const { time, log, shard, failures } = await world();
  const line = new Line();
  const committing = shard.commit('g', commitOf('', 0, 7));
  shard.join('g', joining('m1', ['a']), line);
  await time.advance(1);
  const outcome = committing.catch((error: HighwaterError) => error.code);
  log.acknowledge('LEADERSHIP_LOST');
  expect(failures).toEqual(['LEADERSHIP_LOST']);
  expect(await outcome).toBe('NOT_COORDINATOR');
  expect(line.told).toEqual([]);
  expect(line.ended).toMatchObject({ code: 'NOT_COORDINATOR' });
  expect(() => shard.join('g', joining('m1', ['a']), new Line())).toThrow(/does not lead/);
});

it.each([
  ['ends everything that was decided in the same turn', undefined],
  ['is answered though the log has just refused the one before', 'NOT_LEADER'],
] as const)('a change too long for the log %s', async (_, failure) => {
  const { time, log, shard, failures } = await world();
  log.failure = failure;
  const commit = commitOf('', 0, 7);
  const note = 'x'.repeat(9 * 1024 * 1024);
  const long = { ...commit, offsets: commit.offsets.map((one) => ({ ...one, note })) };
  const committing = [commit, long, commit].map((one, at) => shard.commit(`g${at}`, one));
  const outcomes = await time.complete(Promise.allSettled(committing), 1_000);
  const refused = { status: 'rejected', reason: { code: 'NOT_COORDINATOR' } };
  expect(outcomes).toMatchObject([refused, refused, refused]);
  expect(failures).toEqual([failure ?? 'RECORD_TOO_LARGE']);
});

it('a silent member is given up after its session, one that speaks is not', async () => {
  const { time, log, shard } = await world();
  const [silent, speaking] = [new Line(), new Line()];
  shard.join('g', joining('m1', ['a'], { sessionTimeoutMs: 2_000 }), silent);
  shard.join('g', joining('m2', ['a'], { sessionTimeoutMs: 2_000 }), speaking);
  for (let ms = 0; ms < 3_000; ms += 200) {
    shard.heard('g', 'm2');
    await time.advance(200);
    shard.tick();
    log.acknowledge();
  }
  expect(silent.ended).toMatchObject({ code: 'UNKNOWN_MEMBER' });
  expect(speaking.ended).toBeUndefined();
  expect(speaking.told.at(-1)).toEqual([3, 4]);
});

it('without the lease a member hears nothing before the log has taken something after its word', async () => {
  const { time, log, shard } = await world();
  const line = new Line();
  shard.join('g', joining('m1', ['a']), line);
  await time.advance(1);
  log.acknowledge();
  const answered: string[] = [];
  shard.heard('g', 'm1', () => answered.push('with the lease'));
  log.isLeaseHeld = false;
  shard.heard('g', 'm1', () => answered.push('without'));
  shard.join('g', joining('m1', ['a']), line);
  await time.advance(1);
  expect(answered).toEqual(['with the lease']);
  expect(line.told).toEqual([[1, 4]]);
  log.acknowledge();
  expect(answered).toEqual(['with the lease', 'without']);
  expect(line.told).toEqual([
    [1, 4],
    [1, 4],
  ]);
  const later = await world(log.batches);
  expect(await later.shard.readAll(({ group, members }) => [group, members.size])).toEqual([
    ['g', 1],
  ]);
});

it.each([
  ['where it was left', (left: Awaited<ReturnType<typeof world>>) => left],
  ['after a failover too', ({ log }: Awaited<ReturnType<typeof world>>) => world(log.batches)],
])('offsets of a group expire by the time at which it was left, %s', async (_, then) => {
  const before = await world();
  before.shard.join('g', joining('m1', ['a']), new Line());
  const committing = before.shard.commit('g', commitOf('m1', 1, 7));
  await before.time.advance(5_000);
  before.shard.leave('g', 'm1');
  await before.time.advance(1);
  before.log.acknowledge();
  expect(await committing).toEqual([undefined]);

  const { time, log, shard } = await then(before);
  const offsets = async () => {
    const reading = shard.read('g', (state) => state?.offsets.size);
    await time.advance(1);
    log.acknowledge();
    return reading;
  };
  await time.advance(5_500 - time.now());
  shard.expire({ nowMs: time.clock.wall(), retentionMs: 1_000 });
  expect(await offsets()).toBe(1);
  await time.advance(1_000);
  shard.expire({ nowMs: time.clock.wall(), retentionMs: 1_000 });
  expect(await offsets()).toBeUndefined();
});

it('a member that spoke in time has its whole session though the coordinator stood still', async () => {
  const { time, log, shard } = await world();
  const line = new Line();
  shard.join('g', joining('m1', ['a']), line);
  const tickAfter = async (ms: number): Promise<void> => {
    await time.advance(ms);
    shard.tick();
    log.acknowledge();
  };
  await tickAfter(100);
  await tickAfter(60_000);
  expect(line.ended).toBeUndefined();
  for (let at = 0; at < 11; at++) await tickAfter(1_000);
  expect(line.ended).toMatchObject({ code: 'UNKNOWN_MEMBER' });
});

it('a subscription too long for the log is refused and harms no other group', async () => {
  const { time, log, shard, failures } = await world();
  const [line, other] = [new Line(), new Line()];
  shard.join('h', joining('m9', ['a']), other);
  const long = 'x'.repeat(9 * 1024 * 1024);
  expect(() => shard.join('g', joining('m0', [long]), line)).toThrow(/topic/);
  await time.advance(1);
  log.acknowledge();
  expect(failures).toEqual([]);
  expect(other.ended).toBeUndefined();
  expect(other.told).toEqual([[1, 4]]);
});

it('a group whose members subscribe to more than one change could hold takes no further ones', async () => {
  const { time, shard, failures } = await world();
  const names = Array.from({ length: 1_000 }, (_, at) => `${at}-${'x'.repeat(200)}`);
  const join = (): void => {
    for (let at = 0; at < 60; at++) shard.join('g', joining(`m${at}`, names), new Line());
  };
  expect(join).toThrow(/subscribe/);
  await time.advance(1);
  expect(failures).toEqual([]);
});

it('offsets that fill more than one batch are committed, and deleted, in several', async () => {
  const { time, log, shard, failures } = await world();
  const group = 'g'.repeat(255);
  const note = 'n'.repeat(4_096);
  const offsets = Array.from({ length: 24_000 }, (_, at) => ({
    partition: partitionKey(topicNumber('a'), at),
    offset: offset(at),
    leaderEpoch: leaderEpoch(1),
    note: at < 2_500 ? note : '',
    committedAtMs: 0,
  }));
  const committed = shard.commit(group, { member: '', generation: 0, offsets });
  await time.advance(1);
  log.acknowledge();
  await committed;
  const deleted = shard.delete(group);
  await time.advance(1);
  log.acknowledge();
  await deleted;
  expect(failures).toEqual([]);
  const later = await world(log.batches);
  expect(await later.shard.readAll((state) => state.group)).toEqual([]);
});

it('topics that outgrow the group end it for nobody: what it takes of them is served', async () => {
  let grown = imageWithTopics({ a: 10, b: 10 });
  const { time, log, shard, failures } = await world([], () => grown);
  const [line, later, other] = [new Line(), new Line(), new Line()];
  shard.join('g', joining('m1', ['a', 'b']), line);
  shard.join('h', joining('m9', ['b']), other);
  const settled = async (): Promise<void> => {
    await time.advance(1);
    log.acknowledge();
  };
  await settled();
  grown = imageWithTopics({ a: 100_000, b: 10 });
  shard.topicsChanged();
  await settled();
  expect(failures).toEqual([]);
  expect(line.told.at(-1)).toEqual([2, 40_000]);
  expect(other.told.at(-1)).toEqual([1, 10]);
  shard.join('g', joining('m2', ['a', 'b']), later);
  await settled();
  expect(later.ended).toBeUndefined();
  expect(() => shard.join('i', joining('m3', ['a']), new Line())).toThrow(/at most 40000/);
});

it('a read waits for all that is on its way to the log, and fails with it', async () => {
  const { time, log, shard } = await world();
  const committing = shard.commit('g', commitOf('', 0, 7));
  await time.advance(1);
  const outcomes = Promise.allSettled([
    committing,
    shard.read('g', (state) => state?.offsets.size),
  ]);
  log.acknowledge('LEADERSHIP_LOST');
  expect(await outcomes).toMatchObject([{ status: 'rejected' }, { status: 'rejected' }]);
});

it('what was decided in the turn in which the shard is closed fails, and is not appended', async () => {
  const { time, log, shard } = await world();
  const committing = shard.commit('g', commitOf('', 0, 7));
  shard.close();
  await expect(committing).rejects.toMatchObject({ code: 'NOT_COORDINATOR' });
  await time.advance(1);
  expect(log.batches).toEqual([]);
});

it('a topic that comes while the log takes nothing is given out once it does', async () => {
  let image = imageWithTopics({});
  const { time, log, shard } = await world([], () => image);
  const line = new Line();
  shard.join('g', joining('m1', ['a']), line);
  await time.advance(1);
  image = imageWithTopics({ a: 2 });
  log.isTaking = false;
  shard.topicsChanged();
  await time.advance(1);
  expect(log.batches).toHaveLength(1);
  log.isTaking = true;
  shard.tick();
  await time.advance(1);
  log.acknowledge();
  expect(line.told.at(-1)).toEqual([2, 2]);
});
