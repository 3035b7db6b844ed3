/** The line of readers of events at a controller. */
import { expect, it } from 'vitest';
import { PageTurns } from '../../controller/page-turns.ts';
import { World } from '../sim/world.ts';

it('a page that would come too late is refused, and a short one passes the line', async () => {
  const { time } = new World(1);
  const turns = new PageTurns(time.clock);
  const pages = [...Array.from({ length: 100 }, () => turns.take(500, 200)), turns.take(1, 200)];
  const ends = await time.complete(Promise.allSettled(pages), 1_000);
  expect(ends.at(-2)).toMatchObject({ reason: { code: 'OVERLOADED' } });
  expect([ends.at(5)?.status, ends.at(-1)?.status]).toEqual(['fulfilled', 'fulfilled']);
  await time.complete(turns.take(500, 200), 1_000);
});
