import { expect, it } from 'vitest';
import { returnGraceMs } from '../../../../broker/coordinator/group/core/sessions.ts';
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

it('a stream that closes late does not take the member from the one that it has opened since', async () => {
  const { time, log, shard } = await world();
  const [old, fresh] = [new Line(), new Line()];
  for (const line of [old, fresh]) shard.join('g', joining('m1', ['a']), line);
  shard.disconnected('g', 'm1', old);
  await time.advance(returnGraceMs);
  log.acknowledge();
  shard.tick();
  expect(old).toMatchObject({ told: [], ended: { code: 'CANCELLED' } });
  expect(fresh).toMatchObject({ told: [[1, 4]], ended: undefined });
});

it('a member that does not come back after a failover is given up, and others get what it held', async () => {
  const before = await world();
  before.shard.join('g', joining('m1', ['a'], { sessionTimeoutMs: 1_000 }), new Line());
  await before.time.advance(1);
  const { time, log, shard } = await world(before.log.batches);
  const line = new Line();
  shard.join('g', joining('m2', ['a']), line);
  await time.advance(1_001);
  shard.tick();
  await time.advance(1);
  log.acknowledge();
  expect(line.told.map(([, held]) => held)).toEqual([0, 4]);
});
