/** What a member does not release stays in its record, also where it has gone on to other topics. */
import { expect, it } from 'vitest';
import { imageWithTopics, joining } from './group-builders.ts';
import { Line, world } from './shard-world.ts';

const image = imageWithTopics({ a: 34_000, b: 34_000, c: 34_000 });

async function afterHellos(topics: readonly string[]) {
  const made = await world([], () => image);
  const line = new Line();
  for (const topic of topics) {
    made.shard.join('g', joining('m', [topic]), line);
    await made.time.advance(1);
    made.log.acknowledge();
  }
  return { ...made, line };
}

it('a member that goes from topic to topic and releases nothing leaves a log that can be read', async () => {
  const { log, failures } = await afterHellos(['a', 'b', 'c']);
  expect(failures).toEqual([]);
  const next = await world(log.batches, () => image);
  expect(next.shard.isReady).toBe(true);
});

it('what a group had no room for is given once others are released', async () => {
  const { time, log, shard, line } = await afterHellos(['a', 'b']);
  shard.owned('g', { member: 'm', generation: 2, partitions: new Set() });
  await time.advance(1);
  log.acknowledge();
  expect(line.told.map(([, count]) => count)).toEqual([34_000, 6_000, 34_000]);
});
