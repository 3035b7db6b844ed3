import { expect, it } from 'vitest';
import { returnGraceMs } from '../../../broker/group/core/sessions.ts';
import { joining } from './group-builders.ts';
import { Line, world } from './shard-world.ts';

it('a member that was given up and comes back while the log is slow is not told what it has lost', async () => {
  const { time, log, shard } = await world();
  const [broken, again, other] = [new Line(), new Line(), new Line()];
  shard.join('g', joining('m1', ['a']), broken);
  shard.join('g', joining('m2', ['a']), other);
  shard.disconnected('g', 'm1', broken);
  await time.advance(returnGraceMs);
  shard.tick();
  shard.join('g', joining('m1', ['a']), again);
  await time.advance(1);
  log.acknowledge();
  expect(other.told).toContainEqual([3, 4]);
  expect(again.told).toEqual([[4, 0]]);
});
