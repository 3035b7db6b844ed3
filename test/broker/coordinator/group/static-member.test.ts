/** Two processes of one instance name, of which the one that comes back is not in the group. */
import { expect, it } from 'vitest';
import { joining } from './group-builders.ts';
import { Line, world } from './shard-world.ts';

const sessionTimeoutMs = 1_000;
const of = (member: string, generation = 0, instance = 'one') =>
  joining(member, ['a'], { instance, generation, sessionTimeoutMs });
const taken = 'another process took the place';
const later = 'has its session to come back';

it('one of a group that was deleted since does not displace the one that runs', async () => {
  const { shard } = await world();
  const line = new Line();
  shard.join('g', of('new'), line);
  expect(() => shard.join('g', of('old', 7), new Line())).toThrow(taken);
  expect(line.ended).toBeUndefined();
});

it('nor where it is the first to find the next coordinator', async () => {
  const before = await world();
  before.shard.join('g', of('new'), new Line());
  await before.time.advance(1);
  const { shard } = await world(before.log.batches);
  const comeBack = () => shard.join('g', of('old', 7), new Line());
  expect(comeBack).toThrow(later);
  const line = new Line();
  shard.join('g', of('new', 1), line);
  shard.disconnected('g', 'new', line);
  expect(comeBack).toThrow(taken);
});

it('one that runs is not ended for a predecessor without partitions that a loss has brought back', async () => {
  const before = await world();
  const others = ['a', 'b', 'c', 'd'];
  for (const name of others) before.shard.join('g', of(name, 0, name), new Line());
  before.shard.join('g', of('old'), new Line());
  await before.time.advance(1);
  const { time, shard } = await world(before.log.batches);
  shard.join('g', of('a', 6, 'a'), new Line());
  const comeBack = () => shard.join('g', of('new', 6), new Line());
  expect(comeBack).toThrow(later);
  await time.advance(sessionTimeoutMs);
  shard.tick();
  expect(comeBack).not.toThrow();
});
