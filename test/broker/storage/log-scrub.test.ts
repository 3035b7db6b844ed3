/** Segments that vanish below a running log are found by the search, wherever they were. */
import { expect, test } from 'vitest';
import { offset } from '../../../proto/model/offset.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import { keyOf, LogWorld } from './log-world.ts';

/** A log of six segments at rest, without one of them. */
async function without(remove: number | undefined): Promise<LogWorld> {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 1000 };
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  const log = await world.create();
  await world.appendSingly(log, 6, 600);
  await world.run(log.flush());
  const files = await world.files();
  expect(files.length).toBeGreaterThan(4);
  if (remove !== undefined) {
    const folder = `/data/logs/${keyOf(0).topicId}-0`;
    await world.run(world.disk.mount(world.clock).remove(`${folder}/${files[remove]}`));
  }
  return world;
}

async function searched(remove: number | undefined) {
  const world = await without(remove);
  const throttle = new TokenBucket(world.clock, 1e9);
  return (await world.run(world.directory.scrub(keyOf(0), throttle)))?.damage;
}

test('a log without damage is found to be whole', async () => {
  expect(await searched(undefined)).toBeUndefined();
});

test.each([
  ['the oldest segment', 0, 0],
  ['a segment in the middle', 2, 2],
])('%s that is missing is damage', async (_what, at, lostFrom) => {
  expect(await searched(at)).toMatchObject({ at: lostFrom });
});

test.each([0, 2])(
  'a reader is told that segment %i is missing, and not led past it',
  async (at) => {
    const world = await without(at);
    await world.settle(10_000);
    const read = async (from: number) =>
      world.log().read({ from: offset(from), maxBytes: 10_000, upTo: offset(6) });
    expect((await world.run(read(1))).endOffset).toBe(2);
    await expect(world.run(read(at))).rejects.toMatchObject({ code: 'DAMAGED_LOG' });
    expect((await world.run(read(at + 1))).endOffset).toBe(at + 2);
  },
);
