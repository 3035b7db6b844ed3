import { expect, it } from 'vitest';
import { joining } from './group-builders.ts';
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
