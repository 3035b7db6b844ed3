import { expect, it } from 'vitest';
import { imageWithTopics, joining } from './group-builders.ts';
import { Line, world } from './shard-world.ts';

it('what one turn decides counts against the bound before it is appended', async () => {
  const { time, log, shard } = await world();
  const names = Array.from({ length: 1_000 }, (_, at) => `${at}-${'x'.repeat(240)}`);
  const line = new Line();
  // A stream hands over all hellos that have come in one turn, and each has the whole member written anew.
  const hellos = (): void => {
    for (let at = 0; at < 200; at++) shard.join('g', joining('m1', names, { rack: `${at}` }), line);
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
