import { expect, it } from 'vitest';
import { limits } from '../../../../proto/model/limits.ts';
import { imageWithTopics, joining } from './group-builders.ts';
import { commitOf, Line, world } from './shard-world.ts';

it('what one turn decides counts against the bound before it is appended', async () => {
  const { time, log, shard } = await world();
  const names = Array.from({ length: 1_000 }, (_, at) => `${at}-${'x'.repeat(240)}`);
  const line = new Line();
  // A stream hands over all hellos that have come in one turn, and each has the whole member written anew.
  const hellos = (): void => {
    for (let at = 0; at < 200; at++)
      shard.join('g', joining('m1', names, { clientHost: `${at}` }), line);
  };
  expect(hellos).toThrow(expect.objectContaining({ code: 'OVERLOADED' }));
  await time.advance(1);
  log.acknowledge();
  expect(await shard.read('g', (state) => state?.members.size)).toBe(1);
});

it('a group whose names take three bytes a letter is still changed in one batch', async () => {
  let image = imageWithTopics({});
  const { time, shard, failures } = await world([], () => image);
  const names = Array.from({ length: 999 }, (_, at) => `${at}-${'€'.repeat(245)}`);
  const join = async (): Promise<void> => {
    for (let at = 0; at < 8; at++) shard.join('g', joining(`m${at}`, ['a', ...names]), new Line());
  };
  const refusal: unknown = await join().catch((error: unknown) => error);
  image = imageWithTopics({ a: 30_000 });
  shard.topicsChanged();
  await time.advance(1);
  expect(failures).toEqual([]);
  expect(refusal).toMatchObject({ code: 'INVALID_REQUEST' });
});

/** A shard with as many groups as it takes, each with one offset. */
async function fullOfGroups() {
  const full = await world();
  const settled = async <Result>(asked: Promise<Result>): Promise<Result> => {
    await full.time.advance(1);
    full.log.acknowledge();
    return asked;
  };
  const names = Array.from({ length: limits.maxShardGroups }, (_, at) => `g${at}`);
  await settled(Promise.all(names.map((name) => full.shard.commit(name, commitOf('', 0, 1)))));
  return { ...full, settled };
}

it('one group too many is refused, by a member and by a commit, until another is deleted', async () => {
  const { shard, settled } = await fullOfGroups();
  const join = (): void => shard.join('more', joining('m1', ['a']), new Line());
  expect(join).toThrow(`expected at most ${limits.maxShardGroups}`);
  await expect(shard.commit('more', commitOf('', 0, 1))).rejects.toMatchObject({
    code: 'INVALID_REQUEST',
  });
  await settled(shard.delete('g0'));
  expect(join).not.toThrow();
});

it('a log with more groups than are taken is read whole, and they go on', async () => {
  const [{ log }, other] = [await fullOfGroups(), await world()];
  other.shard.join('more', joining('m1', ['a']), new Line());
  await other.time.advance(1);
  const { time, log: read, shard } = await world([...log.batches, ...other.log.batches]);
  expect(await shard.readAll(({ group }) => group)).toHaveLength(limits.maxShardGroups + 1);
  shard.join('more', joining('m2', ['a']), new Line());
  const committed = shard.commit('g0', commitOf('', 0, 2));
  await time.advance(1);
  read.acknowledge();
  expect(await committed).toEqual([undefined]);
});
