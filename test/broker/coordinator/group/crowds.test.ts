/** Many members of a large group come or go at once. */
import { expect, it } from 'vitest';
import { totalLength } from '../../../../proto/model/buffer-retention.ts';
import { imageWithTopics, joining } from './group-builders.ts';
import { Line, world } from './shard-world.ts';

const image = imageWithTopics({ a: 3_200 });
const names = Array.from({ length: 8 }, (_, at) => `m${at}`);
/** Of all members together, with each partition as held and as to be held. */
const groupBytes = 3_200 * 100;

type World = Awaited<ReturnType<typeof world>>;

async function crowded(): Promise<World> {
  const made = await world([], () => image);
  for (const name of names) made.shard.join('g', joining(name, ['a']), new Line());
  await made.time.advance(1);
  return made;
}

/** How many each member is to hold after the next tick. */
async function targets({ time, log, shard }: World): Promise<number[] | undefined> {
  shard.tick();
  const reading = shard.read('g', (state) => state && [...state.members.values()]);
  await time.advance(1);
  log.acknowledge();
  return (await reading)?.map(({ target }) => target.size);
}

it('members that come together share one spread of the partitions, and so do those that go', async () => {
  const made = await crowded();
  expect(await targets(made)).toEqual(names.map(() => 400));
  expect(totalLength(made.log.batches.splice(0))).toBeLessThan(3 * groupBytes);
  for (const name of names.slice(2)) made.shard.leave('g', name);
  expect(await targets(made)).toEqual([1_600, 1_600]);
  expect(totalLength(made.log.batches)).toBeLessThan(3 * groupBytes);
});

it('the next coordinator makes up for a spread that was put off, and gives away nothing that is held', async () => {
  const before = await crowded();
  const after = await world(before.log.batches, () => image);
  const line = new Line();
  after.shard.join('g', joining('m1', ['a']), line);
  expect(await targets(after)).toEqual(names.map(() => 400));
  expect(line.told.map(([, held]) => held)).toEqual([0]);
});

it('who comes in a crowd with more partitions than the group takes is refused all the same', async () => {
  const large = imageWithTopics({ a: 3_200, b: 37_000 });
  const { shard } = await world([], () => large);
  shard.join('g', joining('m0', ['a']), new Line());
  expect(() => shard.join('g', joining('m1', ['b']), new Line())).toThrow('at most 40000');
});

it.each([
  ['a static member that is started again', 'second'],
  ['a member that comes back', 'first'],
])('%s in a crowd, with other topics, is given nothing of its old ones', async (_, name) => {
  const both = imageWithTopics({ a: 4, b: 2 });
  const { time, log, shard } = await world([], () => both, 0);
  shard.join('g', joining('first', ['a'], { instance: 'one' }), new Line());
  const line = new Line();
  shard.join('g', joining(name, ['b'], { instance: 'one' }), line);
  await time.advance(1);
  log.acknowledge();
  expect(line.told.map(([, held]) => held)).toEqual([2]);
});
