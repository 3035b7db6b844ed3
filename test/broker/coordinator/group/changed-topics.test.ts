/** A change of topics costs a coordinator the groups that read them, and no others. */
import { expect, it } from 'vitest';
import { record } from '../../../../proto/metadata/records.ts';
import { after, state } from '../../../proto/metadata/metadata-builders.ts';
import { imageWithTopics, joining, topicNumber } from './group-builders.ts';
import { Line, world } from './shard-world.ts';

const before = imageWithTopics({ a: 1, z: 1 });
const otherA = { topicId: topicNumber('x'), name: 'a', isInternal: false, config: new Map() };
const madeAgain = record('topicCreated', { ...otherA, partitions: [state([1])] });

it.each([
  ['grew', imageWithTopics({ a: 2, z: 1 }), ['named', 'matched']],
  ['went', imageWithTopics({ z: 1 }), ['named', 'matched']],
  ['was made again', after(imageWithTopics({ z: 1 }), madeAgain), ['named', 'matched']],
  ['came', imageWithTopics({ a: 1, b: 1, z: 1 }), ['matched']],
  ['nobody reads came', imageWithTopics({ a: 1, c: 1, z: 1 }), []],
])('where a topic %s, only the groups that read it are spread anew', async (_, changed, groups) => {
  let image = before;
  const { time, log, shard } = await world([], () => image);
  const subscription = { topics: [], pattern: '[ab]' };
  shard.join('named', joining('m1', ['z']), new Line());
  shard.join('named', joining('m2', ['a']), new Line());
  shard.join('matched', joining('m1', [], { subscription }), new Line());
  shard.join('other', joining('m1', ['z']), new Line());
  const generations = async () => {
    const reading = shard.readAll(({ group, generation }) => [group, generation] as const);
    await time.advance(1);
    log.acknowledge();
    return new Map(await reading);
  };
  const first = await generations();
  image = changed;
  shard.topicsChanged(before);
  const spread = [...(await generations())].filter(([group, at]) => at !== first.get(group));
  expect(spread.map(([group]) => group)).toEqual(groups);
});

it('a group whose topics are the same in both images is not looked at', async () => {
  let image = before;
  const { time, log, shard } = await world([], () => image);
  shard.join('g', joining('m1', ['a']), new Line());
  await time.advance(1);
  // A spread would show: it would find the partition that the shard was never told of.
  image = imageWithTopics({ a: 2, b: 1 });
  shard.topicsChanged(imageWithTopics({ a: 2 }));
  await time.advance(1);
  expect(log.batches).toHaveLength(1);
});
